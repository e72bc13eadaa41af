#!/usr/bin/env bash
# Runs the unit tests under the race detector, which needs a C compiler. It takes every package
# of the product whose code or tests start a goroutine. Arguments go to `go test`.
# With -short, tests that only compute do fewer rounds; -short=false runs them in full.
# CORE=1 takes only the packages that messages pass through, and the node that starts all others.
# OF=broker,client takes only the packages in those folders.
# `race.sh compile` only fills the build cache, so that a later run starts its tests sooner.
set -euo pipefail
cd "$(dirname "$0")/.."

packages=$(git grep -lE '^\s*go [[:alpha:](]|\.Go\(|\.AfterFunc\(' -- '*.go' ':!integration' ':!packaging' |
  xargs -n 1 dirname | sort -u | sed 's|^|./|')
if [ -n "${CORE:-}" ]; then
  packages=$(grep -E '^\./(segstore$|(broker|bucket|client|mirror|node|replication)(/|$))' <<<"$packages")
fi
if [ -n "${OF:-}" ]; then
  packages=$(for folder in ${OF//,/ }; do
    grep -E "^\./$folder(/|\$)" <<<"$packages" || { echo "race.sh: no package in $folder starts a goroutine" >&2 && exit 2; }
  done)
fi
# The detector's reports need no debug information.
flags=(-race -gcflags=all=-dwarf=false)
if [ "${1:-}" = compile ]; then
  # shellcheck disable=SC2086 # one word for each package
  exec go list "${flags[@]}" -test -deps -export -f '{{""}}' $packages
fi

output=$(mktemp)
trap 'rm -f "$output"' EXIT
run() { GORACE="atexit_sleep_ms=0 ${GORACE:-}" go test "${flags[@]}" -short -vet=off -timeout 30m "$@"; }

# The detector itself can crash under testing/synctest (golang/go#78156): all timers of a bubble share one
# of its contexts, and two threads may fire timers at once. With -cpu 1 they can't.
# only_crashed prints the failed packages, and fails unless each one had that crash and no other failure.
only_crashed() {
  awk '/ThreadSanitizer: CHECK failed/ { crashed = 1 }
    /^ *--- FAIL|DATA RACE/ { other = 1 }
    /^FAIL\t/ { print $2; count++; if (!crashed) other = 1; crashed = 0 }
    END { exit other || !count }' "$output"
}

# shellcheck disable=SC2086 # one word for each package
if ! run $packages "$@" | tee "$output"; then
  crashed=$(only_crashed)
  echo "The race detector crashed. These packages run again with -cpu 1:" $crashed
  run -cpu 1 $crashed "$@"
fi
