#!/usr/bin/env bash
# Measures bin/millrace on this machine. The argument chooses what:
#
#   node      publish, consume and end to end on one node, beside the disk's own speed
#   peers     one and three nodes beside RabbitMQ and NATS; docs/internals/benchmarks.md has the options
#   guard     fails if a path has lost a quarter of its speed; RECORD=1 writes new baselines
#   tls       the node's CPU time for small and large batches over TLS, on each port and between nodes, in ROUNDS (21)
#   tlsrate   stream clients' rates over TLS beside the plain port, ROUNDS (3) times in turn
#   tracking  a publisher with and without 50,000 stored offsets a second
#   start     the start of a node that holds 100 GB (in sparse files)
#   powerloss the start of 10,000 streams after a power loss, beside 0.4, in ROUNDS (3); needs root
#   release   one busy stream, and stored offsets, beside the last release, in 15 rounds
#   amqp      publishing and consuming over AMQP 0-9-1 beside RabbitMQ; needs micromamba
#   standby   mirrors of another cluster over a long or slow link, beside their goals; about two minutes
#   mirror    a mirror that copies from RabbitMQ; needs micromamba, and 11 GB in /dev/shm
#   distant   a relayed replay with 2 and 10 ms between the nodes, and the limit of the delaying proxy
#   relay     consumers on a node without a replica, beside their goals; ROUNDS (7) sets the length
#   bucket    saving and reading history, beside their goals; GB=10 adds the memory for a history of that size
#   folder    a seek by time in a folder with PARTS (500000) parts, and with a tenth of them
#   search    Kafka's search by time in MB (10000) beside that in a tenth of it
#   cleaning  compaction by key beside Kafka, and with ten million keys, in ROUNDS (3); RUN=Kafka or keys takes a part
#   takeover  restore --take-over of GB (10) beside that of 1 GB
#   group     a consumer group's pause after kill -9 beside its publishers' pause, in ROUNDS (6)
#   kafka     the Kafka port beside Kafka with and without flush.messages=1, in five rounds; ROWS=shapes, port or
#             P1,W6 takes a part, and RECORD=1 writes the page
#   rebalance MEMBERS (50) Kafka members on PARTITIONS (500) beside Kafka: all but one settle, and the last joins;
#             RUN=Millrace, Kafka or /eager takes a part
#   join      the last of MEMBERS (100) Kafka members on PARTITIONS (1000) joins and leaves, ROUNDS (7) times, beside Kafka;
#             RUN=Millrace, Kafka, /consumer or /cooperative takes a part
#   crowd     MEMBERS (3000) Kafka members join at once and then idle, beside Kafka; RUN as for join
#   assignments  the metadata's files, and the time to create a stream, during ROUNDS (1000) rebalances of 500 kB
#   console   each page of the console with TOPICS (1000) topics of five partitions and a group each, on NODES (3)
#   client    the Go client's cost for a message
#   service   publishing, ConsumeBatch and Relay beside the last release's client in ROUNDS (5), and on PARTITIONS (48);
#             RUN=release, wide or memory takes one part
#
# TIME and MESSAGES set the length of a run. For node and peers, PROFILE=1 writes CPU
# profiles to build/. For node, PEER=host:port measures another broker in turn.
set -euo pipefail
cd "$(dirname "$0")/.."

messages=${MESSAGES:-5000000}
dir=$(mktemp -d "${TMPDIR:-/tmp}/millrace-bench-XXXXXX")
node=
trap '[ -z "$node" ] || { kill "$node"; wait "$node"; } || true; rm -rf "$dir"' EXIT

# start_node FLAGS… starts a node on free ports, and sets node, stream and http.
start_node() {
  bin/millrace dev --data-dir "$dir/data" --{stream,http,management,node,gossip}-addr=localhost:0 "$@" >"$dir/out" 2>"$dir/log" &
  node=$!
  until grep -qs 'is ready' "$dir/out"; do
    kill -0 "$node" || { cat "$dir/log"; exit 1; }
    sleep 0.1
  done
  stream=$(address 'streams ')
  http=$(address 'console http://')
}

# address LABEL prints the address that follows LABEL in the node's output.
address() { sed -nE "\|$1localhost|{s|$1(localhost:[0-9]+).*|\n\1|; s|.*\n||p; q}" "$dir/out"; }

bench_node() {
  local out=build/bench time=${TIME:-10s}
  mkdir -p "$out"
  rm -f "$out"/*.json
  start_node
  run() { # name command…
    local name=$1 profile=()
    shift
    echo "bench: $name"
    if [ -n "${PROFILE:-}" ]; then
      curl -s -u guest:guest -o "$out/$name.node.pprof" "http://$http/debug/pprof/profile?seconds=8" &
      profile=(--cpuprofile "$out/$name.bench.pprof")
    fi
    bin/millrace bench "$@" --addr "$stream" --server-pid "$node" "${profile[@]}" -o json >"$out/$name.json"
    [ -z "${PROFILE:-}" ] || wait $! || true
    [ -z "${PEER:-}" ] || bin/millrace bench "$@" --addr "$PEER" -o json >"$out/$name.peer.json" || echo "bench: the peer failed at $name"
  }
  bin/millrace bench disk --dir "$dir" --time 2s -o json >"$out/disk.json"
  run publish-100B produce --time "$time"
  run publish-100B-large-frames produce --frame 1000 --window 200000 --time "$time"
  run publish-1KiB produce --size 1024 --time "$time"
  run publish-4-streams produce --producers 4 --streams 4 --time "$time"
  run publish-single produce --frame 1 --window 1000 --time "$time"
  run consume-100B consume --messages "$messages"
  run consume-1KiB consume --size 1024 --messages $((messages / 5))
  run e2e-1000 e2e --rate 1000 --time "$time"
  run e2e-20000 e2e --rate 20000 --frame 20 --time "$time"
  bin/millrace bench report "$out"
}

bench_peers() {
  local out=$PWD/build/bench-peers${ROWS:+-${ROWS//[ ,]/-}}
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go -C integration/peers test -count 1 -timeout 0 -v -args -out "$out" \
    -rabbitmq "${RABBITMQ:-$PWD/build/rabbitmq}" ${STREAMS:+-streams "$STREAMS"} \
    ${ROWS:+-rows "$ROWS"} ${ROUNDS:+-rounds "$ROUNDS"} ${TIME:+-time "$TIME"} ${PROFILE:+-profile} ${RECORD:+-record} |
    grep --line-buffered -vE '^ *(--- PASS|=== NAME)'
}

bench_guard() {
  MILLRACE_BINARY=$PWD/bin/millrace go test ./integration/speed -count 1 -v -args -guard ${RECORD:+-record}
}

bench_tls() {
  MILLRACE_BINARY=${MILLRACE_BINARY:-$PWD/bin/millrace} go test ./integration/speed -run '^TestTLS$' -count 1 -v -args -tls "${ROUNDS:-21}"
}

bench_tlsrate() {
  local rounds=${ROUNDS:-3} kind size
  bin/millrace cert init-ca bench --out "$dir/ca" >/dev/null
  bin/millrace cert server localhost 127.0.0.1 ::1 --ca "$dir/ca" --out "$dir/tls" >/dev/null
  start_node --stream-tls-addr localhost:0 --tls-cert "$dir/tls/localhost.crt" --tls-key "$dir/tls/localhost.key"
  rate() { bin/millrace bench "$@" -o json | sed -nE 's/.*"messages_per_second": *([0-9.]+).*/\1/p'; }
  both() { # kind size flags…
    rate "$1" --size "${@:2}" --addr "$stream" >>"$dir/$1-$2-plain"
    rate "$1" --size "${@:2}" --stream "$(address 'over TLS ')" --ca "$dir/ca/ca.crt" >>"$dir/$1-$2-tls"
  }
  median() { sort -n "$dir/$1" | awk '{v[NR] = $1} END {print v[int((NR + 1) / 2)]}'; }
  for _ in $(seq "$rounds"); do
    for size in 100 1024; do
      both produce "$size" --time "${TIME:-3s}"
      both consume "$size" --messages $((messages * 100 / size))
    done
  done
  for kind in produce consume; do
    for size in 100 1024; do
      awk -v k="$kind" -v b="$size" -v p="$(median "$kind-$size-plain")" -v s="$(median "$kind-$size-tls")" -v r="$rounds" \
        'BEGIN {printf "FIGURE clients over TLS: %s %d B: %d messages/s, plain %d; %.2f of plain, medians of %d\n", k, b, s, p, s / p, r}'
    done
  done
}

bench_tracking() {
  start_node
  run() { # name flags…
    bin/millrace bench tracking --addr "$stream" --server-pid "$node" --data-dir "$dir/data" --time "${TIME:-10s}" \
      --max-length-bytes 1000000000 --segment-bytes 100000000 "${@:2}" -o csv | tee "$dir/$1.csv"
  }
  column() { # run column format
    awk -F, -v name="$2" -v format="$3" 'NR == 1 { for (i = 1; i <= NF; i++) if ($i == name) at = i } NR == 2 { printf format, $at }' "$dir/$1.csv"
  }
  stores() { echo "$(column "$1" stores_per_second %.0f)/s accepted, query p99 $(column "$1" query_p99_ms %.2f) ms"; }
  run beside --rounds 10
  run alone --producers 0 --references 10 --connections 1 --store-rate 0
  echo "FIGURE stores beside a publisher: $(stores beside); publish throughput $(column beside throughput_ratio %.2f) of without (goal 0.90)," \
    "CPU for each message $(column beside cpu_ratio %.2f) of without (goal 1.20)"
  echo "FIGURE stores without a publisher: $(stores alone)"
  go test ./replication -run '^$' -bench '^BenchmarkPublish_names$' -benchtime 2s -count 3
}

bench_start() {
  go test ./segstore -run '^TestStart_bigNode$' -count 1 -v -start.gb 100
  go test ./segstore -run '^TestStart_bigNode$' -count 1 -v -start.gb 200 -start.streams 1
}

bench_powerloss() {
  MILLRACE_BINARY=$PWD/bin/millrace POWER_LOSS_ROUNDS=${ROUNDS:-3} go -C integration/goclient test ./torture/faults -run '^TestStartAfterPowerLoss$' -count 1 -timeout 0 -v
}

bench_release() { ROWS=release ROUNDS=${ROUNDS:-15} TIME=${TIME:-3s} bench_peers; }

bench_kafka() { ROWS=${ROWS:-kafka} ROUNDS=${ROUNDS:-5} TIME=${TIME:-3s} bench_peers; }

beside_rabbitmq() { # pattern variable=value…
  env RABBITMQ="${RABBITMQ:-$PWD/build/rabbitmq}" "${@:2}" go -C integration/goclient test -run "$1" -count 1 -timeout 60m -v
}

bench_amqp() { beside_rabbitmq '^TestAMQPSpeed$' AMQP_ROUNDS="${ROUNDS:-5}"; }

bench_standby() {
  MILLRACE_BINARY=$PWD/bin/millrace go test ./integration/speed -run '^TestStandby$' -count 1 -v -args -standby "${ROUNDS:-3}" -standby-streams "${MIRROR_STREAMS:-1000}"
}

bench_mirror() { beside_rabbitmq '^TestMirrorSpeed_' MIRROR_MB="${MIRROR_MB:-1000,10000}" MIRROR_STREAMS="${MIRROR_STREAMS:-1000}"; }

bench_relay() {
  MILLRACE_BINARY=$PWD/bin/millrace go test ./integration/speed -run '^TestRelay$' -count 1 -v -args -relay "${ROUNDS:-7}"
}

bench_distant() {
  MILLRACE_BINARY=$PWD/bin/millrace go test ./integration/speed -run '^TestDistantRelay$' -count 1 -v -args -relay "${ROUNDS:-7}"
  go test ./integration/harness -run '^$' -bench '^BenchmarkLink$' -benchtime 1000x
}

bench_bucket() {
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go test ./integration/speed -run '^TestBucket$' -count 1 -timeout 0 -v -args -bucket "${ROUNDS:-3}" -bucket-gb "${GB:-0}"
}

bench_folder() {
  TMPDIR=$dir go test ./bucket/history -run '^TestSeek_speed$' -count 1 -timeout 0 -v -args -seek-parts "${PARTS:-500000}"
}

bench_search() {
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go test ./integration/speed -run '^TestSearch$' -count 1 -timeout 0 -v -args -search-mb "${MB:-10000}"
}

bench_cleaning() {
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go test ./integration/speed -run "^TestCleaning\$/${RUN:-}" -count 1 -timeout 0 -v -args -cleaning-rounds "${ROUNDS:-3}"
}

bench_takeover() {
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go test ./integration/speed -run '^TestTakeOver$' -count 1 -timeout 0 -v -args -take-over-gb "${GB:-10}"
}

bench_group() {
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go test ./integration/speed -run '^TestGroupPause$' -count 1 -v -args -group-rounds "${ROUNDS:-6}"
}

kafka_group() { # test members flags…
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go -C integration/peers test -run "^$1\$/${RUN:-}" -count 1 -timeout 0 -v \
    -args -out "$PWD/build/bench-rebalance" -members "${MEMBERS:-$2}" "${@:3}"
}

bench_rebalance() { kafka_group TestRebalance 50 -partitions "${PARTITIONS:-500}"; }

bench_join() { kafka_group TestJoin 100 -partitions "${PARTITIONS:-1000}" -rounds "${ROUNDS:-7}"; }

bench_crowd() { RUN=/${RUN:-} kafka_group TestCrowd 3000; } # the first level of its subtests is the shape of the groups

bench_assignments() {
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go test ./integration/speed -run '^TestAssignments$' -count 1 -timeout 0 -v -args -assignments "${ROUNDS:-1000}"
}

bench_console() {
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir CONSOLE=1 CONSOLE_TOPICS=${TOPICS:-1000} go test ./integration/console -run '^TestSpeed$' -count 1 -timeout 0 -v
}

bench_client() { go test ./client -run '^$' -bench '^BenchmarkClient_Send$' -benchtime 5s; }

bench_service() {
  MILLRACE_BINARY=$PWD/bin/millrace TMPDIR=$dir go test ./integration/speed -run "^TestService\$/${RUN:-}" -count 1 -timeout 0 -v \
    -args -service-rounds "${ROUNDS:-5}" -service-partitions "${PARTITIONS:-48}"
}

# Each function bench_NAME is a benchmark.
if ! declare -F "bench_${1:-node}" >/dev/null; then
  echo "There is no benchmark $1. The benchmarks are: $(compgen -A function bench_ | sed 's/^bench_//' | xargs)" >&2
  exit 2
fi
"bench_${1:-node}"
