#!/usr/bin/env bash
# Runs the unit tests under the race detector, which needs a C compiler. It takes every package
# of the product whose code or tests start a goroutine. Arguments go to `go test`.
# With -short, tests that only compute do fewer rounds; -short=false runs them in full.
# CORE=1 takes only the packages that messages pass through, and the node that starts all others.
# `race.sh compile` only fills the build cache, so that a later run starts its tests sooner.
set -euo pipefail
cd "$(dirname "$0")/.."

packages=$(git grep -lE '^\s*go [[:alpha:](]|\.Go\(|\.AfterFunc\(' -- '*.go' ':!integration' ':!packaging' |
  xargs -n 1 dirname | sort -u | sed 's|^|./|')
if [ -n "${CORE:-}" ]; then
  packages=$(grep -E '^\./(segstore$|(broker|bucket|client|mirror|node|replication)(/|$))' <<<"$packages")
fi
# The detector's reports need no debug information.
flags=(-race -gcflags=all=-dwarf=false)
if [ "${1:-}" = compile ]; then
  # shellcheck disable=SC2086 # one word for each package
  exec go list "${flags[@]}" -test -deps -export -f '{{""}}' $packages
fi
# shellcheck disable=SC2086 # one word for each package
GORACE="atexit_sleep_ms=0 ${GORACE:-}" go test "${flags[@]}" -short -vet=off -timeout 30m $packages "$@"
