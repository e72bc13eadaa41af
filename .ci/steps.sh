# shellcheck shell=bash
# Runs the steps of .ci/run and reports their results. A failed step stops no other one.

logs=build/ci
steps=() # all names, in the order of their definitions
chosen=()
declare -A commands lanes
trap 'exit 130' INT

step() { # name command…
  steps+=("$1")
  commands[$1]=$(printf '%q ' "${@:2}")
}

is_step() { [[ -n $1 && -n ${commands[$1]:-} ]]; }

# lock_checkout refuses a second run, which would replace the binary and the results of the first.
# The steps close the lock's descriptor, so that a process that a test leaves behind blocks no later run.
lock_checkout() {
  mkdir -p "$logs"
  exec 9>"$logs/lock"
  flock -n 9 && return
  echo "Another .ci/run is using this checkout. Wait for it, or use a second worktree." >&2
  exit 2
}

# choose sets the steps that run, and deletes their earlier results.
choose() { # name…
  local name
  for name; do
    is_chosen "$name" || chosen+=("$name")
    rm -f "$logs/$name".{log,time,passed}
  done
}

is_chosen() { # name…: any of them
  local name
  for name; do
    [[ " ${chosen[*]} " != *" $name "* ]] || return 0
  done
  return 1
}

# A step records that it passed, so one that was killed or never started counts as failed.
has_passed() { [ -e "$logs/$1.passed" ]; }

# run runs steps in turn, and leaves out those that are not chosen.
run() { # name…
  local name TIMEFORMAT='%0R s; CPU %0U s user, %0S s system'
  for name; do
    is_chosen "$name" || continue
    echo "=== $name: ${commands[$name]}"
    # The subshell keeps the CPU time of a lane that ends meanwhile out of this step's.
    if (time (eval "${commands[$name]}") 2>&1 9>&- | tee "$logs/$name.log") 2>"$logs/$name.time"; then
      touch "$logs/$name.passed"
    fi
    echo "--- $name: $(result "$name")"
  done
}

# start runs steps in turn in the background, as a lane that has the name of its first step.
start() { # name…
  (
    trap 'exit 130' INT # without a trap of its own, a background job ignores Ctrl-C
    run "$@"
  ) >"$logs/$1.lane" 2>&1 &
  lanes[$1]=$!
}

# finish waits for lanes, and prints their output.
finish() { # lane…
  local lane
  for lane; do
    wait "${lanes[$lane]}" || true # report names the steps of a killed lane
    cat "$logs/$lane.lane"
    rm "$logs/$lane.lane"
  done
}

result() { # name
  if has_passed "$1"; then
    echo "passed in $(cat "$logs/$1.time")"
  elif [ -s "$logs/$1.time" ]; then
    echo "FAILED after $(cat "$logs/$1.time")"
  else
    echo "FAILED: it did not finish"
  fi
}

# report prints the figures, the results and the messages of failed tests. It fails if a step has failed.
report() {
  local name failed=()
  echo "=== figures"
  for name in "${chosen[@]}"; do
    grep -saoE 'FIGURE .*' "$logs/$name.log" || true
  done | sort -u
  echo "FIGURE .ci/run: $SECONDS s"
  echo "=== results"
  for name in "${chosen[@]}"; do
    printf '%-15s %s\n' "$name" "$(result "$name")"
    sed -n 's/^FIGURE UNSTEADY/  UNSTEADY/p' "$logs/$name.log" 2>/dev/null | tee -a "$logs/unsteady.log" || true
    has_passed "$name" || failed+=("$name")
  done
  for name in "${failed[@]}"; do
    [ -e "$logs/$name.log" ] || continue
    echo "=== $name failed; its whole output is in $logs/$name.log"
    scripts/failures.sh "$logs/$name.log" || true
  done
  echo "steps: $((${#chosen[@]} - ${#failed[@]})) passed, ${#failed[@]} failed"
  [ ${#failed[@]} = 0 ]
}
