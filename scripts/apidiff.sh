#!/usr/bin/env bash
# Fails if a Go program that compiles against the last release could stop compiling. It compares every
# importable package outside integration. Only the value of a version constant may change.
set -euo pipefail
cd "$(dirname "$0")/.."

commit=$(sed -n 's/.*= newRelease(".*", "\(.*\)").*/\1/p' integration/harness/released.go | tail -n 1)
module=$(go list -m)
apidiff=$(go tool -modfile=tools/go.mod -n apidiff)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

git archive "$commit" -- . ':!integration' | tar -x -C "$work"
(cd "$work" && "$apidiff" -m -w released.api "$module")
"$apidiff" -m -incompatible "$work/released.api" "$module" >"$work/changes" 2> >(grep -v '^Ignoring internal package' >&2)
if grep -vE '\.Version: value changed from ' "$work/changes"; then
  echo "apidiff: these changes break programs that use the release $commit"
  exit 1
fi
echo "apidiff: compatible with $commit"
