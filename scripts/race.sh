#!/usr/bin/env bash
# Runs the unit tests under the race detector, which needs a C compiler. It takes every package
# of the product whose code or tests start a goroutine. Arguments go to `go test`.
# With -short, tests that only compute do fewer rounds; -short=false runs them in full.
# CORE=1 takes only the packages that messages pass through, and the node that starts all others.
# OF=broker,client takes only the packages in those folders.
# `race.sh compile` only fills the build cache, so that a later run starts its tests sooner.
set -euo pipefail
trap 'exit 130' INT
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
[ -n "$packages" ] || { echo "race.sh: OF names no folder" >&2 && exit 2; }
# The detector's reports need no debug information.
flags=(-race -gcflags=all=-dwarf=false)
if [ "${1:-}" = compile ]; then
  # shellcheck disable=SC2086 # one word for each package
  exec go list "${flags[@]}" -test -deps -export -f '{{""}}' $packages
fi

run() { GORACE="atexit_sleep_ms=0 ${GORACE:-}" go test "${flags[@]}" -short -vet=off -timeout 30m "$@"; }

# All timers of a testing/synctest bubble share one context of the detector (golang/go#78156). Two threads
# that fire timers at once corrupt it, and the test crashes later with one of several messages. With -cpu 1
# only one thread runs Go code at a time, so every package whose tests link synctest gets that flag.
virtual_time=()
real_time=()
for package in $packages; do
  dependencies=$(go list -race -test -deps "$package")
  if grep -qx testing/synctest <<<"$dependencies"; then
    virtual_time+=("$package")
  else
    real_time+=("$package")
  fi
done

status=0
[ ${#virtual_time[@]} = 0 ] || run -cpu 1 "${virtual_time[@]}" "$@" || status=$?
[ ${#real_time[@]} = 0 ] || run "${real_time[@]}" "$@" || status=$?
exit $status
