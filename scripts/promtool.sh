#!/usr/bin/env bash
# Unpacks promtool from the distribution's package to the given path, unless it is there. An
# installation would start a Prometheus server.
set -euo pipefail
command -v "$1" >/dev/null && exit

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Newer distributions have a package for promtool alone.
download() (cd "$work" && { apt-get -qq download promtool 2>/dev/null || apt-get -qq download prometheus; })
download || { apt-get -qq update && download; }
dpkg --extract "$work"/*.deb "$work"
install -D "$work/usr/bin/promtool" "$1"
