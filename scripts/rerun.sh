#!/usr/bin/env bash
# Runs a `go test` command. If one or two tests fail, it runs each three more times, alone. The command
# passes only if all those runs pass, and it then reports the tests as UNSTEADY.
#
#   rerun.sh go test -tags cases -count 1 -- ./integration/cases/...
#
# Nothing runs again after a panic, a data race, the timeout of `go test` or a broken invariant. Those
# faults are rare by nature, so a later pass proves nothing. For the same reason, never use this script
# for the torture, the pipeline or seeds.
set -euo pipefail
trap 'exit 130' INT

tests_max=2 # more failures at once are hardly chance
passes=3

command=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do
  command+=("$1")
  shift
done
if [ ${#command[@]} = 0 ] || [ $# -lt 2 ]; then
  echo "usage: rerun.sh go test [FLAG…] -- PACKAGE…" >&2
  exit 2
fi
packages=("${@:2}")

# A test quotes the output of its nodes and commands, so a crash need not begin a line. The timeout is a panic too.
crash='panic: |panic serving |fatal error: |DATA RACE|goroutine [0-9]+ .*\[running'
invariants=$(sed -nE 's/^\| ([A-Z][0-9]+) \|.*/\1/p' "$(dirname "$0")/../integration/INVARIANTS.md" | paste -sd '|' -)
violation="(^|[^[:alnum:]_/.-]|\\\\n)($invariants): "

output=$(mktemp)
trap 'rm -f "$output"' EXIT

give_up() { # reason
  echo "rerun.sh: the failure is final: $1"
  exit 1
}

# failed_tests prints a package and a test on each line. It fails unless these tests explain every failed
# package. A test binary that has run all its tests ends with a bare FAIL; one that was killed or
# called os.Exit does not, and its remaining tests never ran.
failed_tests() {
  awk '/^--- FAIL: / { tests[++count] = $3 }
    /^FAIL$/ { complete = 1 }
    /^FAIL\t/ {
      if (!count || !complete) unexplained = 1
      for (i = 1; i <= count; i++) print $2, tests[i]
      total += count
      count = complete = 0
    }
    END { exit unexplained || count || !total }' "$output"
}

"${command[@]}" "${packages[@]}" 2>&1 | tee "$output" && exit 0
status=${PIPESTATUS[*]}
[ "$status" = '1 0' ] || give_up "go test did not finish"
if line=$(LC_ALL=C grep -aE -m 1 "$crash|$violation" "$output"); then
  give_up "a crash or a broken invariant: ${line:0:400}"
fi
failed=$(failed_tests) || give_up "a package did not build, or did not run all its tests"
[ "$(wc -l <<<"$failed")" -le $tests_max ] || give_up "more than $tests_max tests failed"

while read -r package name; do
  echo "rerun.sh: $name must pass $passes times alone"
  "${command[@]}" -v -failfast -count $passes -parallel 1 -run "^$name\$" "$package" 2>&1 </dev/null | tee "$output" ||
    give_up "$name failed again"
  # A skipped test also ends with exit code 0, so count the passes.
  [ "$(grep -ac "^--- PASS: $name " "$output")" = $passes ] || give_up "$name was skipped"
  echo "FIGURE UNSTEADY $package $name failed, and then passed $passes times alone"
done <<<"$failed"
