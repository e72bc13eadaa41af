#!/usr/bin/env bash
# Runs the tests of an earlier release's example services, such as 0.6, with today's client and node.
set -euo pipefail
cd "$(dirname "$0")/.."

commit=$(sed -n "s/.*newRelease(\"$1\", \"\(.*\)\").*/\1/p" integration/harness/released.go)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git archive "${commit:?no release has that name}" examples | tar -x -C "$work"
cp examples/go.{mod,sum} "$work/examples"
go -C "$work/examples" mod edit -replace "github.com/millrace/millrace=$PWD"
go -C "$work/examples" test -count 1 -v ./...
