# Every target is one line; `make` alone lists them.
.DEFAULT_GOAL := help

.PHONY: help build release test race lint docs long soak bench bench-peers clients cases examples pipeline torture sim whole sites defects fuzz clean
help: ## list the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## / {printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
build: ## build bin/millrace, a static binary
	CGO_ENABLED=0 go build -o bin/millrace ./cmd/millrace
release: ## fill dist/ with binaries, deb, rpm, images and the chart (PLATFORMS=all, host or linux/arm64,…; VERSION=0.11.0-dev)
	CGO_ENABLED=0 go -C packaging run -trimpath . -platforms '$(or $(PLATFORMS),all)' -version '$(VERSION)'
test: ## run the unit tests, and a few tests with real nodes
	go test ./...
race: ## run the unit tests of every package with goroutines under the race detector (CORE=1 or OF=broker,client for fewer)
	scripts/race.sh
lint: ## run gofmt, go vet, staticcheck, errorlint and deadcode
	scripts/lint.sh
docs: ## generate the pages on settings, commands, metrics, alerts, problems, the HTTP API and packages, and the differences from RabbitMQ and Kafka
	go test ./node/config ./cmd/millrace/cli ./cmd/millrace/cli/monitoring ./admin ./integration/kafkadiff ./integration/layers -run '^TestPages?$$' -count 1 -args -rewrite && go -C integration/goclient test ./differential -run '^TestPage$$' -count 1 -args -rewrite
long: ## run the tests that take too long for every change, the oldest result first (STEP=pattern, HOURS=2); LIST=1 lists the results
	scripts/long.sh '$(STEP)'
soak: ## look for new faults for HOURS (8): kills, new seeds, crash states, fuzzing
	scripts/soak.sh
bench: build ## measure this machine: OF=node (the default), or another of those that scripts/bench.sh lists
	scripts/bench.sh $(OF)
bench-peers: build ## measure beside RabbitMQ and NATS: the first table of docs/performance.md (RECORD=1 writes them there), or ROWS=K1,L4
	scripts/bench.sh peers
clients: ## test the official Go client (SKIP=pattern), then install and test the others: all, or some, as in CLIENTS=java,pika,spring,tools
	go -C integration/goclient test -count 1 -timeout 20m -v -skip '^TestPipeline_$(if $(value SKIP),|$(value SKIP))' ./... && CLIENTS=$(or $(CLIENTS),all) go test ./integration/clients -count 1 -timeout 30m -v
cases: ## run the tests with real nodes: all, or one folder of integration/cases (OF=disks, RUN=pattern, SKIP=pattern, PARALLEL=4, RELEASES=last); CASES=all adds the slow ones, and RERUN=1 reruns a failed one as CI does
	$(if $(filter 1,$(RERUN)),scripts/rerun.sh )go test -tags cases -p 1 -parallel $(or $(PARALLEL),4) -count 1 -timeout 30m -v -run '$(value RUN)' -skip '$(value SKIP)' $(if $(filter 1,$(RERUN)),-- )./integration/cases/$(or $(OF),...)
examples: ## test the services in examples/ through kills, pauses and outages
	go -C examples test -count 1 -v ./...
pipeline: ## run an application through restores, promotions and broken links, and check that it misses nothing (RUN=pattern)
	go -C integration/goclient test ./torture/pipeline -parallel 4 -count 1 -timeout 15m -v -run '$(value RUN)'
torture: ## break a real cluster and check its history; docs/internals/reliability.md explains SEED, TIME, NODES, STREAMS, FAULTS, OPERATOR, BUCKET, PIPELINE, KAFKA, BINARY, OLD, BROKEN, CHECK and OUT
	@go -C integration/goclient test -c -o ../../build/torture.test ./torture && build/torture.test -torture $(foreach option,SEED TIME NODES STREAMS FAULTS OPERATOR BUCKET PIPELINE KAFKA BINARY OLD BROKEN CHECK OUT,$(if $($(option)),-$(option)="$($(option))"))
sim: ## simulate clusters by seed: SEED=7, or SEEDS=1..1000 [RESULTS=file] [TRACE=1]
	go test -count=1 -timeout 0 -v -run TestSeeds ./integration/sim -args -seeds $(if $(SEED),$(SEED),$(or $(SEEDS),1..1000)) $(if $(RESULTS),-results $(abspath $(RESULTS))) $(if $(TRACE),-trace)
whole: ## run whole nodes in virtual time under a random operator: SEED=7, or SEEDS=1..200 [FOR=2m] [FAILFAST=1] [LOGS=folder]; KAFKA_SEEDS=1..50 runs Kafka's clients, TABLE_SEEDS=1..50 a compact topic, and the default is all three; NODES=30 runs a large cluster instead
	go test -tags synctests ./integration/whole -count 1 -timeout 0 -v $(if $(NODES),-run 'TestIdle|TestRackLoss' -args -nodes $(NODES),-run 'Test(Kafka|Table)?Seeds' -args $(if $(SEED)$(SEEDS)$(KAFKA_SEEDS)$(TABLE_SEEDS),-seeds='$(or $(SEED),$(SEEDS))' -kafka-seeds='$(KAFKA_SEEDS)' -table-seeds='$(TABLE_SEEDS)',-seeds 1..200 -kafka-seeds 1..50 -table-seeds 1..50) -seeds-for $(or $(FOR),0) $(if $(FAILFAST),-first-failure)) $(if $(LOGS),-logs $(abspath $(LOGS)))
sites: ## run a primary, a standby and their buckets in virtual time under a random operator: SEED=7, or SEEDS=1..100 [FOR=1m] [FAILFAST=1] [LOGS=folder]
	go test -tags synctests ./integration/whole -count 1 -timeout 0 -v -run TestSites -args -seeds $(or $(SEED),$(SEEDS),1..100) -seeds-for $(or $(FOR),0) $(if $(FAILFAST),-first-failure) $(if $(LOGS),-logs $(abspath $(LOGS)))
defects: ## break the code on purpose, each defect of a list by itself: a test must notice (DEFECT=pattern, QUICK=1, SEEDS=1..10000, RESULTS=file to go on)
	go test ./integration/defects -count 1 -timeout 0 -v -args -defects '$(or $(DEFECT),.)' $(if $(QUICK),-defect-quick) $(if $(SEEDS),-defect-seeds $(SEEDS)) $(if $(RESULTS),-defect-results $(abspath $(RESULTS)))
fuzz: ## fuzz every target for FUZZTIME (5s) each, or those that FUZZ matches ("segstore FuzzRecover")
	scripts/fuzz.sh
clean: ## remove what was built
	rm -rf bin build dist

# Benchmarks and scripts must not use the profile of a real cluster.
export MILLRACE_PROFILE := none
