# Balsa. `make help` lists the targets. A fresh clone needs Go and make; up and down need Docker.
SHELL       := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

GO      ?= go
BIN     ?= bin
BALSA   := $(BIN)/balsa
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
COMMIT  ?= $(shell git rev-parse --short=12 HEAD 2>/dev/null)
PACKAGE := github.com/balsa-broker/balsa
LDFLAGS := -s -w -X $(PACKAGE)/cli.Version=$(VERSION) -X $(PACKAGE)/cli.Commit=$(COMMIT)
BUILD   := CGO_ENABLED=0 GOGC=400 $(GO) build -trimpath -buildvcs=false -ldflags "$(LDFLAGS)"
# `go tool` does not support -trimpath, so it would compile the standard library and the shared dependencies a second
# time.
TOOL    := $(GO) run -modfile=internal/tools/go.mod
LINTER  := $(abspath $(BIN))/check/golangci-lint
STYLE   := $(GO) -C internal/tools build -o $(abspath $(BIN))/check/style ./style && $(BIN)/check/style
# internal/tools/check compiles, schedules and reports suites of tests. SEED replaces the seed that it derives from the
# commit. With STRICT=1, an unexpected skip is a failure. BASE, PART, TIME_LEFT and HISTORY apply to .ci/run.
CHECK   := $(GO) -C internal/tools build -o $(abspath $(BIN))/check/check ./check && \
  $(BIN)/check/check -bin $(BIN) $(SEED:%=-seed %) $(STRICT:%=-strict=%) \
  $(if $(BASE),-base '$(BASE)') $(if $(HISTORY),-history '$(HISTORY)') $(PART:%=-part %) $(TIME_LEFT:%=-within %)
COMPOSE := $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
# How long `make fuzz` runs each fuzz test.
FUZZTIME ?= 60s
PROMTOOL ?= promtool
# The memory limits of `make bystanders`, in MiB.
LIMITS   ?= 256,1024

# The product needs no cgo. Tests and linters use the same build flags, so that a fresh machine compiles their common
# dependencies only once. The targets race and clients need a C compiler.
export CGO_ENABLED ?= 0
# No binary keeps its DWARF data, so the compiler need not write it.
export GOFLAGS := $(GOFLAGS) -trimpath -gcflags=all=-dwarf=false
# Maven only downloads, so its JVM need not optimize.
export MAVEN_OPTS ?= -XX:TieredStopAtLevel=1 -XX:+UseSerialGC

# The output directory of `make dist`. internal/tools/dist describes the contents of a release and what makes it reproducible.
DIST ?= dist

##@ Getting started
.PHONY: run build test demo up down help

run: build ## build and run a single broker on 127.0.0.1 (Kafka 9092, AMQP 5672, RocketMQ 9876), with its data in ./balsa-data
	exec $(BALSA) serve

build: ## build the static binary bin/balsa
	@mkdir -p $(BIN)
	$(BUILD) -o $(BALSA) .

# WITH names further suites of internal/tools/check/suites.go, which then share the machine with these tests.
test: ## run the quick tests of every area; they need only Go (about two minutes)
	$(CHECK) $@ $(WITH)

demo: build ## a tour of a cluster: kill a broker, restart it, add another, check every record (half a minute)
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run ./integration/demo

up: image ## start three brokers in containers at 127.0.0.1:19092 to 19094 (SECURE=1 or 0: TLS and authentication on or off; PROFILES="scale watch": a fourth broker, Prometheus and Grafana)
	@COMPOSE="$(COMPOSE)" BALSA="$(BALSA)" SECURE="$(SECURE)" PROBE_IMAGE=balsa:local \
	  deploy/compose/up.sh $(PROFILES:%=--profile %)

down: ## remove the containers; V=1 also removes their volumes
	$(COMPOSE) --profile scale --profile watch down --remove-orphans $(if $(filter-out 0 false no off,$(V)),--volumes)

help: ## print this list
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
	  /^[a-z0-9-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Before a commit
.PHONY: test-all fmt lint lint-fast vet cross race vulncheck ci selection

test-all: ## run all tests that need only Go, at their full sizes (about five minutes)
	$(CHECK) $@

fmt: ## format the sources
	$(TOOL) mvdan.cc/gofumpt -w $$(git ls-files '*.go')

# golangci-lint runs gofumpt, go vet and staticcheck too, and loads the sources once for all of them.
lint: ## run golangci-lint, which includes gofumpt, go vet and staticcheck, and the style checks of new lines
	$(STYLE)
	$(GO) -C internal/tools build -ldflags="-s -w" -o $(LINTER) github.com/golangci/golangci-lint/v2/cmd/golangci-lint
	GOGC=400 $(LINTER) run --allow-parallel-runners --build-tags integration,benchmarks,robustness ./...
	cd internal/tools && $(LINTER) run --allow-parallel-runners ./check ./notices ./mutate ./style

lint-fast: ## run only the style checks, gofumpt and go vet
	$(STYLE)
	@unformatted=$$($(TOOL) mvdan.cc/gofumpt -l $$(git ls-files '*.go')); \
	  if [ -n "$$unformatted" ]; then echo "not formatted (make fmt):"; echo "$$unformatted"; exit 1; fi
	$(GO) vet -tags integration,benchmarks,robustness ./...

vet: ## run go vet on the test modules, which lint does not cover, and pyflakes and mypy on the Python programs
	$(GO) -C examples/gotest vet ./...
	CGO_ENABLED= $(GO) -C integration/clients vet ./...
	for module in integration/clients/rocketmq integration/clients/rocketmq/tagged \
	  integration/harness/oldfranz integration/browser deploy/compose deploy/kubernetes internal/tools/dist; do \
	  $(GO) -C $$module vet ./...; done
	@if command -v pyflakes3 >/dev/null; then pyflakes3 $$(git ls-files '*.py') </dev/null; \
	  else echo "SKIP: pyflakes3 is not installed"; fi
	@if /usr/bin/python3 -c 'import mypy, zmq' 2>/dev/null; then \
	  /usr/bin/python3 -m mypy --strict --cache-dir=/dev/null examples/zeromq integration/clients/runtimes/zeromq \
	    integration/benchmarks/zeromq_load.py integration/testdata/zeromq_peer.py \
	    integration/planned/testdata/zeromq_client.py; \
	  else echo "SKIP: mypy or python3-zmq is not installed"; fi
	@if /usr/bin/python3 -c 'import mypy' 2>/dev/null; then \
	  /usr/bin/python3 -m mypy --strict --ignore-missing-imports --cache-dir=/dev/null \
	    $(addprefix examples/python/,produce.py consume.py publish.py work.py); \
	  else echo "SKIP: mypy is not installed"; fi

cross: ## type-check and vet the sources for Linux, macOS and Windows
	$(GO) -C internal/tools test ./cross
	$(GO) -C internal/tools run ./cross -dir $(CURDIR)

race: ## run the short tests under the race detector (needs a C compiler)
	$(CHECK) race-all

vulncheck: ## look for known vulnerabilities in the code that the binary can reach (needs the Go vulnerability database)
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.10.0 .

ci: ## run everything that CI can run (as root, this installs Debian packages)
	.ci/run all

selection: ## print the tests that .ci/run selects for the current change (BASE=origin/main)
	$(CHECK) -list change

##@ Tests with real processes
.PHONY: manual integration browser mirrors alerts

manual: build ## run the README, the tutorial and the user pages on one cluster, with the programs as printed
	$(CHECK) $@

integration: build ## test real processes with real clients and faults (kcat, iproute2 and root add tests)
	$(CHECK) $@ -- $(INTEGRATION)

browser: build ## test the console in headless Chromium; screenshots go to bin/pictures (BROWSER_TESTS="-run TestTour")
	rm -rf $(BIN)/pictures
	$(CHECK) $@ -- $(BROWSER_TESTS)

# The tests with Apache Kafka skip and say so if Java or Maven is missing, or if Maven Central is unreachable.
mirrors: build ## test moves from Apache Kafka 3.9 and 4.4 with Java, librdkafka and Streams, and standby clusters (MIRRORS=-short: a part)
	$(CHECK) $@ -- -short=false -timeout=30m $(MIRRORS)

# Debian ships promtool in the package prometheus. The faults need root for small disks, a changed boot ID and cut
# links.
alerts: build ## check the alert rules with promtool, and fire each alert by causing its fault in a real cluster (minutes)
	@command -v $(PROMTOOL) >/dev/null || { echo "promtool is missing: apt-get install prometheus, or PROMTOOL=/path/to/promtool"; exit 1; }
	$(PROMTOOL) check rules deploy/prometheus/alerts.yml
	$(PROMTOOL) test rules deploy/prometheus/alerts_test.yml
	cd integration/alerts && $(GO) vet ./... && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -count=1 -timeout 20m .

##@ Tests with client libraries
.PHONY: clients runtimes streams kafka-tools teams rocketmq kgo kgo-share watermill amqp091 watermill-amqp rabbit-hole rabbitmq-amqp

clients: build ## test common Kafka and RabbitMQ client libraries (docs/ecosystem.md)
	$(CHECK) $@ -- $(CLIENTS)

# A test skips and says so if its tools are missing, or if Maven Central or the npm registry is unreachable.
runtimes: build ## test the Java, Node.js, AMQP 1.0 and ZeroMQ clients and examples, with and without TLS, while brokers are killed (needs mvn and npm)
	$(CHECK) $@ -- $(RUNTIMES)

streams: build ## test a Kafka Streams application under kills, and its group tool (STREAMS=-peer: against Apache Kafka)
	$(CHECK) $@ -- $(STREAMS)

kafka-tools: build ## test Kafka Connect and Kafka's command-line tools, also as the administrator of a team (needs mvn)
	$(CHECK) $@ -- $(KAFKA_TOOLS)

teams: build ## run the suites of clients as two teams of one cluster, which a third must not see (ten minutes; TEAMS=-short: CI's part)
	$(CHECK) $@ -- -short=false -timeout=90m $(TEAMS)

# The tests run in a network namespace. They skip and say so if they cannot create one, or if Java or Maven is missing.
rocketmq: build ## test RocketMQ's Java, Spring, Go and Python clients, also under faults (ROCKETMQ=-peer: against Apache RocketMQ)
	$(CHECK) $@ -- $(ROCKETMQ)

kgo: build ## run franz-go's own test suite, with TLS, authentication and ACLs (KGO="-records 500000 -brokers 3")
	$(CHECK) $@ -- $(KGO)

kgo-share: build ## run franz-go's tests of share groups against three brokers whose leaders keep moving
	$(CHECK) $@ -- $(KGO)

watermill: build ## run watermill-kafka's own test suite
	$(CHECK) $@ -- -short=false -timeout=30m $(WATERMILL)

amqp091: build ## run amqp091-go's own test suite, with its integration tests
	$(CHECK) $@ -- $(AMQP091)

watermill-amqp: build ## run watermill-amqp's own test suite (WATERMILL=-short: with fewer messages)
	$(CHECK) $@ -- -short=false -timeout=30m $(WATERMILL)

rabbit-hole: build ## run rabbit-hole's own test suite, for RabbitMQ's management API
	$(CHECK) $@ -- $(RABBIT_HOLE)

rabbitmq-amqp: build ## run rabbitmq-amqp-go-client's own test suite, for AMQP 1.0
	$(CHECK) $@ $@-sasl -- $(RABBITMQ_AMQP)

##@ Long safety tests
.PHONY: mutation-tests crash corruption-tests ledger-tests deletions move-tests restart-tests abort-tests restore-tests model-tests parity policy-parity planned-work overload stored-state bystanders robustness robustness-ci fuzz

mutation-tests: ## remove each safety rule from the code and check that a test fails (half an hour; RULE=15 or Q1: one rule; PACKAGES=queue: by package; LIST=1: list the tests)
	$(GO) -C internal/tools run ./mutate $(if $(RULE),-rule $(RULE)) $(if $(PACKAGES),-packages '$(value PACKAGES)') $(if $(LIST),-list)

# This visits every sync point, whereas `make test-all` takes a sample.
crash: ## test power loss, kills, torn sectors, and failing or lying syncs at every sync point (minutes)
	BALSA_CRASH=1 $(GO) test -count=1 -timeout 60m -run 'Crash|Kill|PowerLoss|Torn|Flipped|FailedSync|SideFiles|EveryError' ./segment ./partition -rapid.checks=1000
	BALSA_CRASH=1 $(GO) test -count=1 -timeout 60m -run 'Torn|Flipped|Failed' ./cluster/votes ./internal/vfs/crashfs
	BALSA_CRASH=1 $(GO) test -count=1 -timeout 60m -run 'IdentityMatrix' ./integration/simulation

corruption-tests: ## flip a bit at FLIPS (1000) positions in each kind of file; no corrupt data may be served, and all must be repaired (up to half an hour)
	BALSA_FLIPS=$(or $(FLIPS),1000) $(GO) test -count=1 -v -timeout 90m -run 'TestFlips$$|TestJournalFlips|TestFlippedBitsOfTheIdentity' ./cluster ./cluster/datadir ./cluster/controller ./segment
	BALSA_CRASH=1 $(GO) test -count=1 -v -timeout 30m -run 'TestFlippedBits$$' ./cluster/votes

ledger-tests: ## run random faults and commands against the queue ledger, TIMES (50) as many as in `make test-all` (minutes)
	BALSA_LEDGER=$(or $(TIMES),50) $(GO) test -count=1 -timeout 60m -run 'Naive|Faults' ./service/queue/ledger

deletions: ## in the simulation, create and delete each kind of object TIMES (2000) times, and check for leaks (minutes)
	$(GO) test -count=1 -timeout 0 -v -run '^TestDeletedObjectsCostNothing$$' ./integration/simulation -deletions $(or $(TIMES),2000)

move-tests: ## in the simulation, disturb the moves of sleeping partitions at every step, with TIMES (200) seeds (minutes)
	$(GO) test -count=1 -timeout 0 -run 'SleepingMove' ./integration/simulation -sleeping-moves $(or $(TIMES),200)

restart-tests: ## in the simulation, stop, wipe, pause or roll back brokers as operators do, with TIMES (1000) seeds (an hour)
	$(GO) test -count=1 -timeout 0 -run '^Test(Mistake|LostBrokerIs|ReturningBroker)' ./integration/simulation -mistakes $(or $(TIMES),1000)
	$(GO) test -count=1 -timeout 0 -run '^TestImpatientOperator$$' ./integration/simulation -operators $(or $(TIMES),1000)

abort-tests: build ## check that aborted records stay hidden, with TIMES (100) as many Java transactions as in `make runtimes` (minutes; ABORTS=-aborts.kafka: against Apache Kafka)
	BALSA_BIN=$(or $(BALSA_BIN),$(CURDIR)/$(BALSA)) $(GO) -C integration/clients test -count=1 -timeout 0 -v -run '^TestAborts$$' \
	  ./runtimes -aborts.times $(or $(TIMES),100) $(ABORTS)

restore-tests: build ## back up under faults, delete all disks and restore, TIMES (50) times: in the simulation, then with real processes (half an hour)
	$(GO) test -count=1 -timeout 0 -run '^TestDrill$$' ./integration/simulation -drills $(or $(TIMES),50)
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -tags integration -count=1 -timeout 0 -run '^TestDrill$$' ./integration/objectstore -drills $(or $(TIMES),50)

model-tests: build ## run the model tests of mirrors, backups, record copies and queues with TIMES (100) seeds from SEED (1) on
	BALSA_BIN=$(or $(BALSA_BIN),$(CURDIR)/$(BALSA)) $(GO) test -tags integration -count=1 -timeout 0 -v -run '^TestWorld$$' \
	  ./integration/world -walk.seed $(or $(SEED),1) -walk.count $(or $(TIMES),100) -walk.length 30 $(WORLD)
	$(GO) test -count=1 -timeout 0 -run '^TestRandomRecordsSurvive' ./cli/clitest -copy.seed $(or $(SEED),1) -copy.count $(or $(TIMES),100)
	$(GO) test -count=1 -timeout 0 -run '^TestEveryConfirmedMessageHasAFate' ./service/queue ./integration/simulation \
	  -fates.seed $(or $(SEED),1) -fates.count $(or $(TIMES),200)
	$(GO) test -count=1 -timeout 0 -run '^TestStandbyHasTheQueues' ./integration/simulation \
	  -standby.seed $(or $(SEED),1) -standby.count $(or $(TIMES),200)
	BALSA_ROUNDS=10 $(GO) test -tags integration -count=1 -timeout 0 -run '^TestInterruptedCommands' ./integration
	$(GO) test -count=1 -run Traffic ./cluster/plan -traffic-seeds 1500

parity: build ## compare the answers to group requests with Apache Kafka's, with TIMES (100) seeds from SEED (1) on (ten minutes; needs mvn)
	BALSA_BIN=$(or $(BALSA_BIN),$(CURDIR)/$(BALSA)) $(GO) test -tags integration -count=1 -timeout 0 -v ./integration/parity \
	  -walk.seed $(or $(SEED),1) -walk.count $(or $(TIMES),100) -walk.parallel 3 $(PARITY)

policy-parity: build ## compare policies, declarations and messages with RabbitMQ's, with TIMES (20) seeds from SEED (1) on (minutes; needs micromamba)
	BALSA_BIN=$(or $(BALSA_BIN),$(CURDIR)/$(BALSA)) $(GO) test -tags integration -count=1 -timeout 0 -v ./integration/parity \
	  -run TestPolicies -policies.seed $(or $(SEED),1) -policies.count $(or $(TIMES),20)

planned-work: build ## run AMQP 1.0 and ZeroMQ clients through restarts, moves, binds and deletions, with TIMES (10) seeds from SEED (1) on (half an hour; PLANNED="-rounds 1")
	BALSA_BIN=$(or $(BALSA_BIN),$(CURDIR)/$(BALSA)) $(GO) test -tags integration -count=1 -timeout 0 -v -run '^TestPlannedWork' \
	  ./integration/planned -walk.seed $(or $(SEED),1) -walk.count $(or $(TIMES),10) -rounds 3 $(PLANNED)

overload: ## flood three brokers that have slow disks and little memory (minutes; OVERLOAD="-limits 192 -sync 1s")
	$(GO) test -tags integration -count=1 -v -timeout 0 -run Fit ./integration/overload -phase 20s $(OVERLOAD)

stored-state: build ## fill a broker of 256 MiB with each kind of state, list it, restart and delete it (minutes for each kind; KINDS=bindings,offsets)
	BALSA_BIN=$(or $(BALSA_BIN),$(CURDIR)/$(BALSA)) $(GO) test -tags integration -count=1 -v -timeout 0 -run FullBroker \
	  ./integration/growth -fill $(or $(KINDS),all)

bystanders: build ## check that troubles do not stop other clients, with TIMES (12) seeds from SEED (0) on, at LIMITS (256,1024) MiB (minutes; BYSTANDERS="-troubles peek")
	BALSA_BIN=$(or $(BALSA_BIN),$(CURDIR)/$(BALSA)) $(GO) test -tags integration -count=1 -timeout 0 -v -run '^TestBystanders' \
	  ./integration/bystander -seed $(or $(SEED),0) -seeds $(or $(TIMES),12) -limits $(LIMITS) $(BYSTANDERS)

robustness: ## inject faults into real clusters for an hour, and run the safety suites (docs/design/robustness.md)
	$(GO) run -tags robustness ./integration/robustness $(ROBUSTNESS)

robustness-ci: ## run robustness for ten minutes
	$(GO) run -tags robustness ./integration/robustness -duration 10m $(ROBUSTNESS)

fuzz: ## fuzz every decoder for FUZZTIME (60s) each
	@for package in $$($(GO) list ./...); do \
	  for target in $$($(GO) test -list '^Fuzz' $$package | grep '^Fuzz' || true); do \
	    echo "== $$package $$target"; $(GO) test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) $$package; \
	  done; done

##@ Benchmarks
.PHONY: bench benchmarks benchmarks-all bystander-benchmarks console-bench

bench: ## run the Go benchmarks of all packages (`balsa bench` measures a running cluster)
	$(GO) test -run '^$$' -bench . -benchmem ./...

benchmarks: build ## compare Balsa with Kafka, RabbitMQ and RocketMQ in at most WITHIN (90m), and write docs/benchmarks.md (ONLY=disk: repeat one section)
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run -tags benchmarks ./integration/benchmarks -figures -out docs $(WITHIN:%=-within %) $(ONLY:%=-only %) $(BENCHMARKS)

# Both need Linux. Kafka and RocketMQ need java and mvn, and RabbitMQ needs micromamba; a product that cannot be installed is skipped.
benchmarks-all: build ## measure the figures, and check all performance targets; writes docs/benchmarks* (hours; BENCHMARKS=-list)
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run -tags benchmarks ./integration/benchmarks $(or $(BENCHMARKS),-out docs)

bystander-benchmarks: build ## measure how troubles slow down other clients, also on Kafka and RabbitMQ, and write docs/benchmarks/isolation.md (an hour)
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run -tags benchmarks ./integration/benchmarks -page docs/benchmarks/isolation.md \
	  -only bystanders,bystanders-kafka,bystanders-rabbitmq $(BENCHMARKS)

.PHONY: interface-benchmarks
interface-benchmarks: build ## time every feature through each of its interfaces, and rank the gaps (five minutes; WAYS='^peek/open/')
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run -tags benchmarks ./integration/benchmarks -only interfaces -ways '$(WAYS)' $(BENCHMARKS)

.PHONY: sweep
sweep: build ## search for disks, networks and clients with which a load collapses (25 minutes; SWEEP="-seed 2")
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run -tags benchmarks ./integration/benchmarks -only sweep $(SWEEP)

console-bench: build ## measure the console's load times and CPU cost on a large cluster (ten minutes; BENCH=Beside: compare with RabbitMQ's UI)
	cd integration/browser && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -run '^$$' -bench '$(or $(BENCH),Console)' -benchtime 1x -timeout 40m . -replicas $(or $(REPLICAS),3)

##@ Releases
.PHONY: dist manifests notices dist-check deploy-check pods image man console-picture clean

dist: ## build a release in dist/: make dist VERSION=v0.1.0 (archives for six targets, deb, rpm, SBOM, SHA256SUMS)
	$(GO) -C internal/tools/dist run . -repository $(CURDIR) -out $(abspath $(DIST)) -version $(VERSION) $(if $(ONLY),-only $(ONLY))

manifests: ## regenerate deploy/kubernetes and deploy/kubernetes-secure from the Helm chart (needs micromamba)
	$(GO) -C deploy/kubernetes test -count=1 -run '^TestManifestsAreCurrent$$' . -update

notices: ## regenerate NOTICES, the licences of the dependencies, after a change of go.mod
	$(GO) -C internal/tools run ./notices

dist-check: ## check that a release is reproducible, then install the deb and run its broker (BALSA_DIST=full: all targets)
	$(CHECK) $@ -- -timeout=30m

deploy-check: build ## validate docker-compose.yml, the Helm chart and the manifests, and run brokers with their settings (Docker and micromamba add tests)
	$(CHECK) $@

# The pauses are measured on an idle machine, with PODS="-scenario=routine -updates=5 -max-pause=2s".
pods: build ## update, evict and kill the chart's pods on a real Kubernetes, under a checked load (needs root, micromamba and cgroup v1)
	$(CHECK) $@ -- $(PODS)

# The engine may run on another system and architecture than make does.
image: build ## build the container image balsa:latest with the local Go, without a registry
	@rm -rf $(BIN)/image
	arch=$$(docker version --format '{{.Server.Arch}}' 2>/dev/null) || arch=$$($(GO) env GOARCH); \
	  GOOS=linux GOARCH=$$arch $(BUILD) -o $(BIN)/balsa-linux .
	deploy/image/context.sh $(BIN)/balsa-linux $(BIN)/image
	docker build --build-arg VERSION=$(VERSION) --build-arg COMMIT=$(COMMIT) \
	  -t balsa:$(VERSION) -t balsa:latest -t balsa:local $(BIN)/image

man: build ## generate the man page bin/balsa.1
	$(BALSA) __man > $(BIN)/balsa.1
	@echo "man -l $(BIN)/balsa.1"

console-picture: build ## regenerate docs/console.png, the screenshot in the README (six minutes)
	cd integration/browser && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -count=1 -run TestPictureOfTheReadme . -readme $(CURDIR)/docs/console.png

clean: ## remove the build output
	rm -rf $(BIN)
