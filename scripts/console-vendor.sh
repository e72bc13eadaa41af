#!/bin/sh
# Copies the console's libraries from npm into the tree, after checking their hashes.
# After changing a version, run it with --accept to record the new hashes, and update NOTICE.
set -eu
page=$(cd "$(dirname "$0")/../admin/console/assets" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
npm install --silent --ignore-scripts --prefix "$work" htm@3.1.1 uplot@1.6.32
mkdir "$work/out"
cd "$work/out"
cp ../node_modules/htm/preact/standalone.module.js preact.js
cp ../node_modules/htm/dist/htm.module.js htm.js
cp ../node_modules/uplot/dist/uPlot.iife.min.js uplot.js
cp ../node_modules/uplot/dist/uPlot.min.css uplot.css
if [ "${1:-}" = --accept ]; then
	sha256sum -- * >"$page/vendor.sha256"
fi
sha256sum --check --quiet "$page/vendor.sha256"
cp -- * "$page/files/thirdparty/"
