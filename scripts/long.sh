#!/usr/bin/env bash
# Runs the tests that take too long for every change, and prints their figures at the
# end. A step that passed is noted in build/long with its commit, and later runs skip it. With a
# step's name as its argument, the script runs that step only.
set -euo pipefail
cd "$(dirname "$0")/.."

notes=build/long
mkdir -p "$notes"
only=${1:-}
names=

step() { # name command…
  local name=$1 begin=$SECONDS commit
  shift
  names+=" $name"
  if [ -n "$only" ]; then
    [ "$only" = "$name" ] || return 0
  elif [ -e "$notes/$name.passed" ]; then
    echo "=== $name: passed $(cat "$notes/$name.passed")"
    return
  fi
  echo "=== $name: $*"
  commit=$(git describe --always --dirty --exclude '*')
  rm -f "$notes/$name.passed"
  "$@" 2>&1 | tee "$notes/$name.log"
  echo "on $commit, $(date +%F)" >"$notes/$name.passed"
  rm -f "$notes/$name.results" # only an unfinished step resumes
  echo "--- $name: $((SECONDS - begin)) s"
}

integration() { # folder pattern variable=value…
  env "${@:3}" go test -tags cases "./integration/$1" -run "$2" -count 1 -timeout 60m -v
}

mirrors() { # RabbitMQ's folder, pattern, variable=value…
  env RABBITMQ="$1" "${@:3}" go -C integration/goclient test -run "$2" -count 1 -timeout 60m -v
}

debian_mirrors() {
  scripts/rabbitmq-debian.sh "$PWD/build/rabbitmq-debian" && mirrors "$PWD/build/rabbitmq-debian" '^TestMirror_'
}

# The steps that measure times come first. They need a quiet machine.
step thousand integration cases/limits '^TestThousand_' THOUSAND=1000 STARVED=20
step bench make bench
step bench-peers make bench-peers
step bench-release make bench-peers ROWS=release ROUNDS=15 TIME=3s
step bench-cluster make bench-peers ROWS=cluster ROUNDS=1
step bench-amqp env RABBITMQ="${RABBITMQ:-$PWD/build/rabbitmq}" AMQP_ROUNDS=5 go -C integration/goclient test -run '^TestAMQPSpeed$' -count 1 -v # needs micromamba
step bench-client go test ./client -run '^$' -bench '^BenchmarkClient_Send$' -benchtime 5s
step mirror-speed mirrors "${RABBITMQ:-$PWD/build/rabbitmq}" '^TestMirrorSpeed_' MIRROR_MB="${MIRROR_MB:-1000,10000}" MIRROR_STREAMS="${MIRROR_STREAMS:-1000}"
step bench-tls make bench OF=tls
step bench-tracking make bench OF=tracking
step start make bench OF=start
step power-loss env POWER_LOSS=10000 go -C integration/goclient test ./torture/faults -run '^TestPowerLoss_' -count 1 -timeout 30m -v
step install integration cases/operations '^TestInstall_' INSTALL=1
step limits integration cases/limits '^TestLimits_manyTimes$' LIMITS=10
step pairs integration cases/limits '^TestPairs_' PAIRS=full
step console env CONSOLE=1 CONSOLE_STREAMS=5000 go test ./integration/console -run manyStreams -count 1 -timeout 30m -v
step overtake-wire integration . '^TestOvertakeWire$' OVERTAKE_WIRE=60s
step cases make cases CASES=all
step restore integration cases/backups '^TestRestore_whateverTheClusterAccepted$' RESTORE_SEEDS=60
step overtake env OVERTAKE_HOURS=24 OVERTAKE_MANY_HOURS=3 go test ./integration/overtake -count 1 -timeout 30m -v
step clients make clients
step newest-modules scripts/newest-modules.sh
step rabbit-hole go -C integration/goclient test -run '^TestRabbitHole_' -count 1 -v
step rabbitmq env RABBITMQ="${RABBITMQ:-$PWD/build/rabbitmq}" go -C integration/goclient test -run '^TestRabbitMQ_' -count 1 -timeout 30m -v # needs micromamba
step differential env RABBITMQ="${RABBITMQ:-$PWD/build/rabbitmq}" go -C integration/goclient test -run '^TestDifferential$' -count 1 -timeout 0 -v # the step defects shows that it can fail
step mirror-rabbitmq mirrors "${RABBITMQ:-$PWD/build/rabbitmq}" '^TestMirror_'
step move-rabbitmq mirrors "${RABBITMQ:-$PWD/build/rabbitmq}" '^TestMove_'
step mirror-rabbitmq-3.10 debian_mirrors # needs Debian 12, and root for Erlang
for seed in {1..10}; do # odd seeds have three nodes, and even seeds five
  step "torture-$seed" make torture SEED="$seed" TIME=4m
done
step torture-11 make torture SEED=11 TIME=4m STREAMS=200 FAULTS=power-loss,power-loss-all
step torture-12 make torture SEED=12 TIME=4m STREAMS=200 NODES=1 FAULTS=power-loss-all
step torture-long make torture SEED=13 TIME=40m
for run in {1..6}; do # three nodes and five take turns
  step "operator-$run" make torture SEED=$((20 + run)) TIME=5m OPERATOR=1
done
step torture-single make torture SEED=14 TIME=2m NODES=1
step torture-upgrade make torture SEED=15 OLD=de96cd3
step torture-upgrade-0.2 make torture SEED=16 OLD=70a901c
step torture-upgrade-0.3 make torture SEED=18 OLD=e69d44f7
step torture-stall make torture SEED=17 FAULTS=hung-disk-all
step full-load integration cases/limits '^TestFullLoad_' FULL_LOAD=10m
step torture-broken make torture BROKEN=1
step sim make sim SEEDS=1..20000 RESULTS="$notes/sim.results"
step crash-states go test ./segstore -run '^TestCrash_everyState$' -count 1 -timeout 0 -v -crash.long -crash.states "${STATES:-500000}"
step crash-states-shared go test ./segstore -run '_sharedLog$' -count 1 -timeout 0 -v -crash.long
step race scripts/race.sh -short=false -count 1
step readers go test -race ./segstore -run '^TestReaders_' -count 1 -timeout 60m -v -crowd.readers 500 -crowd.rounds 40
step release scripts/reproduce.sh
step helm scripts/helm.sh
step alerts scripts/alerts.sh
step fuzz env FUZZTIME="${FUZZTIME:-5s}" scripts/fuzz.sh
step defects make defects QUICK=1 RESULTS="$notes/defects.results"

if [[ -n $only && "$names " != *" $only "* ]]; then
  echo "There is no step $only. The steps are:$names" >&2
  exit 2
fi
echo "=== figures"
grep -hoE 'FIGURE .*' "$notes"/*.log || true
