# Balsa. `make help` lists the targets. A fresh clone needs Go, make and git; up and down need Docker.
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
BUILD   := CGO_ENABLED=0 $(GO) build -trimpath -buildvcs=false -ldflags "$(LDFLAGS)"
# Not `go tool`: that one knows no -trimpath, and would compile the standard library and all that is shared a second time.
TOOL    := $(GO) run -modfile=tools/go.mod
COMPOSE := $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
# Fuzz every decoder this long, one after the other.
FUZZTIME ?= 60s
PROMTOOL ?= promtool

# The product has no C in it. Tests and linters are built in the same way, so that a fresh machine compiles once what all of them
# depend on; race and clients need a C compiler.
export CGO_ENABLED ?= 0
export GOFLAGS ?= -trimpath

# v1.2.3: tools/dist tells what is in a release and what makes it the same bytes each time.
DIST ?= dist

.PHONY: run build demo man cross dist dist-check deploy-check test verify figures robustness robustness-ci crash flips ledger rules race lint lint-fast fmt fuzz bench integration clients runtimes browser console-picture console-bench alerts kgo kgo-share watermill amqp091 watermill-amqp rabbit-hole image up down clean help

run: build ## build and run a single broker on 127.0.0.1:9092, data in ./balsa-data
	exec $(BALSA) serve

build: ## build the static binary bin/balsa
	@mkdir -p $(BIN)
	$(BUILD) -o $(BALSA) .

demo: build ## a walk through a cluster, on its own: kill, recovery, growth, every record checked (half a minute)
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run ./integration/demo

man: build ## write the manual page bin/balsa.1, made from the commands
	$(BALSA) __man > $(BIN)/balsa.1
	@echo "man -l $(BIN)/balsa.1"

cross: ## check the sources for Linux, macOS and Windows: types, and what go vet looks for
	$(GO) -C tools test ./cross
	$(GO) -C tools run ./cross -dir $(CURDIR)

dist: ## a release into dist/: make dist VERSION=v0.1.0 (archives for six targets, deb, rpm, SBOM, SHA256SUMS)
	$(GO) -C tools/dist run . -repository $(CURDIR) -out $(abspath $(DIST)) -version $(VERSION) $(if $(ONLY),-only $(ONLY))

dist-check: ## a release made twice is the same bytes; the deb is installed and its broker run (BALSA_DIST=full: all targets)
	$(GO) -C tools/dist vet . && $(GO) -C tools/dist test -vet=off -count=1 -timeout 30m .

deploy-check: build ## docker-compose.yml, and the manifests for Kubernetes: against their own libraries, and with the broker (Docker widens it)
	cd deploy/compose && $(GO) vet . && $(GO) test -vet=off -count=1 .
	cd deploy/kubernetes && $(GO) vet . && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -vet=off -count=1 -timeout 10m .

test: ## run the tests: no Docker, no root, no wall-clock thresholds
	$(GO) test -timeout 30m ./...
	$(GO) -C tools test ./rules

# Every point, where `make test` takes a sample.
crash: ## power cuts, kills, torn sectors, failing and lying syncs at every sync point (minutes)
	BALSA_CRASH=1 $(GO) test -count=1 -timeout 60m -run 'Crash|Kill|PowerLoss|Torn|Flipped|FailedSync|SideFiles|EveryError' ./segment ./partition -rapid.checks=1000
	BALSA_CRASH=1 $(GO) test -count=1 -timeout 60m -run 'Torn|Flipped|Failed' ./cluster/votes ./internal/vfs/crashfs
	BALSA_CRASH=1 $(GO) test -count=1 -timeout 60m -run 'IdentityMatrix' ./integration/simulation

flips: ## a flipped bit at FLIPS (1000) places of each kind of file: nothing of it gets out, and all is whole again
	BALSA_FLIPS=$(or $(FLIPS),1000) $(GO) test -count=1 -v -timeout 90m -run 'TestFlips$$|TestJournalFlips|TestFlippedBitsOfTheIdentity' ./cluster ./cluster/datadir ./cluster/controller ./segment
	BALSA_CRASH=1 $(GO) test -count=1 -v -timeout 30m -run 'TestFlippedBits$$' ./cluster/votes

ledger: ## random faults and random commands against the ledger of queues, TIMES (50) as many as in `make test` (minutes)
	BALSA_LEDGER=$(or $(TIMES),50) $(GO) test -count=1 -timeout 60m -run 'Naive|Faults' ./queue/ledger

rules: ## take each safety rule out of the code, one after the other: a test must fail (half an hour; RULE=15 or Q1: only that one; LIST=1: print the tests of each rule)
	$(GO) -C tools run ./rules $(if $(RULE),-rule $(RULE)) $(if $(LIST),-list)

# The longest packages first.
race: ## the same tests, some of them shorter, under the race detector (needs a C compiler)
	CGO_ENABLED=1 $(GO) test -race -short -vet=off -timeout 30m ./cluster ./integration/simulation ./...

integration: build ## real processes, real clients, faults (kcat, iproute2 and root widen it)
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -tags integration,robustness -count=1 -timeout 30m -parallel 3 $$($(GO) list -tags integration,robustness ./integration/... | grep -v '/simulation$$\|/stored$$')

clients: build ## the libraries people use, each from its own package: Kafka's, and those for RabbitMQ (docs/ecosystem.md)
	export CGO_ENABLED=; cd integration/clients && $(GO) vet ./... && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -vet=off -count=1 -timeout 15m -parallel 4 -p 1 $(CLIENTS) . ./queues ./logins

# A test skips and says so if its tools are missing, or if Maven Central or the npm registry is unreachable; -v shows that.
runtimes: build ## the clients for Java and Node.js and their examples, with and without TLS, while brokers are killed (needs mvn and npm)
	cd integration/clients && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -vet=off -count=1 -timeout 15m -v $(RUNTIMES) ./runtimes

# Debian has promtool in the package prometheus. The faults need root for small disks, another boot id and cut links.
alerts: build ## the alert rules: promtool's checks and unit tests, and every alert fired by its fault in a real cluster (minutes)
	@command -v $(PROMTOOL) >/dev/null || { echo "promtool is missing: apt-get install prometheus, or PROMTOOL=/path/to/promtool"; exit 1; }
	$(PROMTOOL) check rules deploy/prometheus/alerts.yml
	$(PROMTOOL) test rules deploy/prometheus/alerts_test.yml
	cd integration/alerts && $(GO) vet ./... && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -count=1 -timeout 20m .

browser: build ## the console in headless Chromium, against three brokers; pictures of the run in bin/pictures (BROWSER_TESTS="-run TestTour")
	rm -rf $(BIN)/pictures
	cd integration/browser && $(GO) vet ./... && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -vet=off -count=1 -timeout 20m -parallel 3 $(BROWSER_TESTS) . -pictures $(CURDIR)/$(BIN)/pictures

console-picture: build ## make docs/console.png, the picture of the README, anew (six minutes)
	cd integration/browser && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -count=1 -run TestPictureOfTheReadme . -readme $(CURDIR)/docs/console.png

console-bench: build ## what the console's pages take with 3,000 partitions, 1,000 groups and a message of 10 MB, and what an open page costs (ten minutes; BENCH=Beside: beside RabbitMQ's page)
	cd integration/browser && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) test -run '^$$' -bench '$(or $(BENCH),Console)' -benchtime 1x -timeout 40m . -replicas $(or $(REPLICAS),3)

kgo: build ## franz-go's own test suite, with TLS, login and ACLs (KGO="-records 500000 -brokers 3")
	cd integration/clients && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run ./suite $(KGO) kgo

kgo-share: build ## its tests of share groups, with three brokers whose leaderships keep moving
	cd integration/clients && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run ./suite -brokers 3 -moves 1s -timeout 5m -run Share $(KGO) kgo

watermill: build ## watermill-kafka's own test suite
	cd integration/clients && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run ./suite $(WATERMILL) watermill

amqp091: build ## amqp091-go's own test suite, with its integration tests (port 15672 must be free)
	cd integration/clients && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run ./suite $(AMQP091) amqp091

watermill-amqp: build ## watermill-amqp's own test suite (WATERMILL=-short: with fewer messages)
	cd integration/clients && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run ./suite $(WATERMILL) watermill-amqp

rabbit-hole: build ## rabbit-hole's own test suite, for RabbitMQ's management API (ports 5672 and 15672 must be free)
	cd integration/clients && BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run ./suite $(RABBIT_HOLE) rabbit-hole

# Both need Linux. Kafka needs java and mvn, and RabbitMQ needs micromamba; a product that cannot be installed is skipped.
verify: build ## compare Balsa with Kafka and RabbitMQ, and check its performance targets; writes docs/benchmarks* (over an hour; VERIFY=-list)
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run -tags verify ./integration/verify $(or $(VERIFY),-out docs)

figures: build ## the part of verify that fits into WITHIN (11m): the comparison, the sizing figures, then other checks
	BALSA_BIN=$(CURDIR)/$(BALSA) $(GO) run -tags verify ./integration/verify -out docs -within $(or $(WITHIN),11m) $(VERIFY)

robustness: ## an hour of faults against real processes, and the suites of safety.md; fails on a violation (docs/design/robustness.md)
	$(GO) run -tags robustness ./integration/robustness $(ROBUSTNESS)

robustness-ci: ## the same in ten minutes
	$(GO) run -tags robustness ./integration/robustness -duration 10m $(ROBUSTNESS)

bench: ## the packages' Go benchmarks (balsa bench loads a running cluster)
	$(GO) test -run '^$$' -bench . -benchmem ./...

fuzz: ## fuzz every decoder, FUZZTIME each
	@for package in $$($(GO) list ./...); do \
	  for target in $$($(GO) test -list '^Fuzz' $$package | grep '^Fuzz' || true); do \
	    echo "== $$package $$target"; $(GO) test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) $$package; \
	  done; done

# golangci-lint runs gofumpt, go vet and staticcheck too, and loads the sources once for all of them.
lint: ## gofumpt, go vet, staticcheck and some more
	GOGC=400 $(TOOL) github.com/golangci/golangci-lint/v2/cmd/golangci-lint run --allow-parallel-runners --build-tags integration,verify,robustness ./...
	cd tools && $(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint run --allow-parallel-runners ./rules

lint-fast: ## gofumpt and go vet only
	@unformatted=$$($(TOOL) mvdan.cc/gofumpt -l $$(git ls-files '*.go')); \
	  if [ -n "$$unformatted" ]; then echo "not formatted (make fmt):"; echo "$$unformatted"; exit 1; fi
	$(GO) vet -tags integration,verify,robustness ./...

fmt: ## format the sources
	$(TOOL) mvdan.cc/gofumpt -w $$(git ls-files '*.go')

# The image is FROM scratch: the binary, and an empty folder for the data that belongs to the user who runs it.
image: build
	@rm -rf $(BIN)/image && mkdir -p $(BIN)/image/data && cp $(BALSA) $(BIN)/image/balsa
	docker build -t balsa:$(VERSION) -t balsa:latest -f Dockerfile $(BIN)/image

up: image ## three brokers in containers: 127.0.0.1:19092 to 19094; SECURE=1 with encryption and login; PROFILES="scale watch" adds a fourth, Prometheus and Grafana
	@COMPOSE="$(COMPOSE)" BALSA="$(BALSA)" SECURE="$(SECURE)" deploy/compose/up.sh $(PROFILES:%=--profile %)

down: ## remove the containers; V=1 also removes their volumes
	$(COMPOSE) --profile scale --profile watch down --remove-orphans $(if $(V),--volumes)

clean: ## remove what was built
	rm -rf $(BIN)

help: ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
