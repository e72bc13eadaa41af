# Every target is one line; `make` alone lists them.
.DEFAULT_GOAL := help

.PHONY: help build release packages-test run test lint docs ci long soak bench bench-peers clients torture sim defects fuzz crash-states overtake clean
help: ## list the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## / {printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
build: ## build bin/millrace, a static binary
	CGO_ENABLED=0 go build -o bin/millrace ./cmd/millrace
release: ## fill dist/ with binaries, deb, rpm, images and the chart (PLATFORMS=all, host or linux/arm64,…; VERSION=0.2.0)
	CGO_ENABLED=0 go -C packaging run -trimpath . -platforms '$(or $(PLATFORMS),all)' -version '$(VERSION)'
packages-test: ## install and run this platform's deb, image and compose file in namespaces (root)
	CGO_ENABLED=0 go -C packaging test -trimpath -vet=off -count 1 -v
run: ## run one node on this machine
	go run ./cmd/millrace dev $(ADDRESSES)
test: ## run the whole test suite
	go test ./...
lint: ## run gofmt, go vet, staticcheck and errorlint
	scripts/lint.sh
docs: ## generate the pages on settings, commands, metrics, the HTTP API and packages
	go test ./node/config ./cmd/millrace/cli ./admin ./integration/layers -run '^TestPages?$$' -count 1 -args -rewrite
ci: ## run everything that a change must pass
	.ci/run
long: ## run the tests that take too long for every change, or one of them (STEP=name); resumes
	scripts/long.sh $(STEP)
soak: ## look for new faults for HOURS (8): kills, new seeds, crash states, fuzzing
	scripts/soak.sh
bench: build ## measure this machine: OF=node (the default), tls, tracking, start, or guard (RECORD=1 for new baselines)
	scripts/bench.sh $(OF)
bench-peers: build ## measure beside RabbitMQ and NATS: all rows of docs/performance.md, or ROWS=P1,P9
	scripts/bench.sh peers
clients: ## test the official Go client, then install and test the others: all, or CLIENTS=javascript,java,python,rust,tools
	go -C integration/goclient test -count 1 -timeout 20m -v ./... && CLIENTS=$(or $(CLIENTS),all) go test ./integration/clients -count 1 -timeout 30m -v
torture: ## break a real cluster and check its history; docs/reliability.md explains SEED, TIME, NODES, FAULTS, BINARY, OLD, BROKEN, CHECK and OUT
	@go -C integration/goclient test -c -o ../../build/torture.test ./torture && build/torture.test -torture $(foreach option,SEED TIME NODES FAULTS BINARY OLD BROKEN CHECK OUT,$(if $($(option)),-$(option) "$($(option))"))
sim: ## simulate clusters by seed: SEED=7, or SEEDS=1..1000 [RESULTS=file] [TRACE=1]
	go test -count=1 -timeout 0 -v -run TestSeeds ./integration/sim -args -seeds $(if $(SEED),$(SEED),$(or $(SEEDS),1..1000)) $(if $(RESULTS),-results $(abspath $(RESULTS))) $(if $(TRACE),-trace)
defects: ## break the code on purpose, each defect of a list by itself: a test must notice (DEFECT=pattern, QUICK=1, SEEDS=1..10000, RESULTS=file to go on)
	go test ./integration/defects -count 1 -timeout 0 -v -args -defects '$(or $(DEFECT),.)' $(if $(QUICK),-defect-quick) $(if $(SEEDS),-defect-seeds $(SEEDS)) $(if $(RESULTS),-defect-results $(abspath $(RESULTS)))
fuzz: ## fuzz every target for FUZZTIME (5s) each, or those that FUZZ matches ("segstore FuzzRecover")
	scripts/fuzz.sh
crash-states: ## walk STATES (2000000) different crash states (FROM, TO: numbers of scripts, to go on)
	go test ./segstore -run '^TestCrash_everyState$$' -count 1 -timeout 0 -v -crash.long -crash.from $(or $(FROM),0) -crash.to $(or $(TO),0) -crash.states $(or $(STATES),2000000)
overtake: ## 24 h of stored offsets on a clock of its own
	OVERTAKE_HOURS=24 OVERTAKE_MANY_HOURS=3 go test ./integration/overtake -count 1 -timeout 30m -v
clean: ## remove what was built
	rm -rf bin build dist

# Real processes under faults.
.PHONY: kill-test safety-test operators-test group-test hostile-test cluster-test cluster-long partition-test namespaces-long company-long replicas-long refill-long
kill-test: ## kill -9 at ROUNDS (10) random moments under load
	KILL_ROUNDS=$(or $(ROUNDS),10) STORED_KILLS=1 go test ./integration -run '^Test(Kill|Stored_damagedSnapshotKilled)$$' -count 1 -timeout 60m -v
safety-test: ## commands, clocks, disks and stops that must not cost a confirmed message
	SAFETY=1 go test ./integration -run '^TestSafety_' -count 1 -timeout 15m -v
operators-test: ## what people ask of a cluster of three: on any node, and while nodes are down
	OPERATORS=1 go test ./integration -run '^TestOperators_' -count 1 -timeout 10m -v
group-test: ## single active consumers on a cluster of three: consumers and nodes killed, nodes cut off
	GROUP_TESTS=1 go test ./integration -run '^TestGroups_' -count 1 -timeout 10m -v
hostile-test: ## hostile bytes at the ports between nodes of three processes, by secret and by certificates; HOSTILE_PACKETS (50000) to gossip
	HOSTILE=1 HOSTILE_PACKETS=$(or $(HOSTILE_PACKETS),50000) go test ./integration -run '^TestHostile_' -count 1 -timeout 15m -v
cluster-test: ## kill -9 of nodes in a cluster of three under load, CLUSTER_KILLS (5) times; disks emptied, bits flipped
	CLUSTER_KILLS=$(or $(CLUSTER_KILLS),5) CONTENDED_SECONDS=10 REFILLS=2 REPLICA_CASES=10 go test ./integration -run '^Test(Cluster|Refill|ReplicaCases)' -count 1 -timeout 30m -v
cluster-long: ## the same for longer: 20 kills, 4 nodes that hang for 10 s, 10 times all nodes at once, sessions that take names from each other
	CLUSTER_KILLS=20 CLUSTER_PAUSES=4 CLUSTER_KILL_ALL=10 CONTENDED_SECONDS=40 go test ./integration -run '^TestCluster' -count 1 -timeout 60m -v
partition-test: ## cut the nodes of a cluster from each other under load, in PARTITIONS (5, at most 9) ways
	PARTITIONS=$(or $(PARTITIONS),5) go test ./integration -run '^TestPartition' -count 1 -timeout 30m -v
namespaces-long: ## cuts, changes and founding on networks that lose what they do not carry (root, ip): NAMESPACES (12) ways to cut, NEMESIS_SECONDS (120)
	NAMESPACES=$(or $(NAMESPACES),12) go test ./integration -run '^TestNamespaces_' -count 1 -timeout 30m -v
company-long: ## five nodes killed and started MASS_RESTARTS (30) times, and two clusters that swap addresses
	MASS_RESTARTS=$(or $(MASS_RESTARTS),30) go test ./integration -run '^TestCompany_' -count 1 -timeout 60m -v
replicas-long: ## add, remove and move replicas of a stream of 1 GB while it is written
	REPLICA_FILL=1000000000 go test ./integration -run '^TestReplicas_comeAndGo' -count 1 -timeout 30m -v
refill-long: ## empty disks of nodes, 6 in a row with 600 MB on each, and flip bits of nodes that run, under load
	REFILLS=6 REFILL_BYTES=600000000 go test ./integration -run '^TestRefill' -count 1 -timeout 30m -v

# Benchmarks and scripts must not use the profile of a real cluster.
export MILLRACE_PROFILE := none
