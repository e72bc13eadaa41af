#!/usr/bin/env bash
# Looks for new faults for HOURS (8) hours: kills, new seeds, fuzzing and deliberate
# defects, in turn. It ends at the first failure. It notes its progress in build/soak,
# and the next run continues there.
set -euo pipefail
cd "$(dirname "$0")/.."
mkdir -p build/soak
end=$((SECONDS + ${HOURS:-8} * 3600))

reached() { cat "build/soak/$1" 2>/dev/null || echo "$2"; } # what, where it begins

run() { # command…: unless the time is over
  [ $SECONDS -lt $end ] || { echo "soak: ${HOURS:-8} h are over"; exit 0; }
  echo "=== soak: $*"
  "$@"
}

integration() { # folder pattern variable=value…
  env "${@:3}" go test -tags cases "./integration/$1" -run "$2" -count 1 -timeout 60m -v
}

run make long STEP=crash-states STATES=2000000
run env OVERTAKE_MANY_HOURS=24 go test ./integration/overtake -run '^TestOvertake_manyReferences$' -count 1 -timeout 60m -v
while :; do
  seed=$(reached torture $((101 + RANDOM))) # every clone tries other seeds
  run make torture SEED="$seed" TIME=40m
  run make torture SEED="$seed" TIME=4m NODES=1
  echo $((seed + 1)) >build/soak/torture
  seed=$(reached seeds 20001)
  run make sim SEEDS="$seed..$((seed + 4999))"
  echo $((seed + 5000)) >build/soak/seeds
  run make defects RESULTS="build/soak/defects-$(git rev-parse --short=12 HEAD)"
  run make cases CASES=all HOSTILE_PACKETS=1000000
  run integration cases/limits '^TestThousand_' THOUSAND=5000
  run integration cases/limits '^TestThousand_rolling$' ROLLING=500
  run env SNAPSHOT_KILLS=200 go test ./cluster/... -run '^TestSnapshots_killed$' -count 1 -timeout 60m -v
  run integration . '^TestOvertakeWire$' OVERTAKE_WIRE=600s
  run env FUZZTIME=60s scripts/fuzz.sh
done
