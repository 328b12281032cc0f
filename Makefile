# `make help` lists the targets. The same ones run on a developer's machine and in CI.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:
.DEFAULT_GOAL := build

VERSION ?= $(patsubst v%,%,$(shell git describe --tags --always --dirty 2>/dev/null || echo unknown))
COMMIT  ?= $(shell git rev-parse --short=12 HEAD 2>/dev/null || echo unknown)
MODULE  := github.com/millrace/millrace
MAIN    := ./millrace/cmd/millrace
# make splits paths at spaces. In a folder with a space, only the targets that can use relative paths work.
ANYWHERE := help build build-millrace build-demo build-demo-programs demo test clean
ROOT     := $(if $(word 2,$(CURDIR)),.,$(CURDIR))
CACHE    ?= $(or $(MILLRACE_CACHE),$(ROOT)/.cache)
$(if $(word 2,$(CACHE)),$(error MILLRACE_CACHE must not contain a space))
ifeq ($(ROOT),.)
$(if $(filter-out $(ANYWHERE),$(MAKECMDGOALS)),$(error make $(MAKECMDGOALS) needs a clone whose path has no space))
else
export MILLRACE_CACHE := $(CACHE)
endif
# Without its tracing pages gRPC brings no templates, which would keep every method of the program in the binary.
# Without debugging information, packages compile and the many programs of the tests link faster.
export GOFLAGS += -tags=grpcnotrace -trimpath -ldflags=-w -gcflags=all=-dwarf=false
# Two libraries take an eighth of a cold build: Redis's client with its thousands of methods, and the generated parser
# of MySQL's DDL. Less optimization saves about half of that. Releases are fully optimized.
QUICK_BUILD := '-gcflags=github.com/redis/go-redis/v9=-dwarf=false -l' \
  '-gcflags=github.com/pingcap/tidb/pkg/parser=-dwarf=false -N'
export GOFLAGS += $(QUICK_BUILD)
# One way to build for all targets: what vet has compiled is there for the program, that of the system tests, and the soak. Only the race detector wants cgo.
export CGO_ENABLED := 0
TOOLS   := $(ROOT)/bin/tools
SERVERS := internal/dev/testkit/servers/servers
VENV    := $(CACHE)/venv
PYTHON  ?= python3
# pyenv reads .python-version only below this folder, but tests also run Python in temporary folders.
export PYENV_VERSION ?= $(shell cat .python-version)
# Tests that wait for real servers, not for the processor, are most of the time: a hang must still end well before CI does.
TIMEOUT ?= 50m
PKG     ?= ./...
RUN     ?=
BENCH   ?= .

include release.mk

.PHONY: help
help: ## lists the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# The tool runs on this machine, also if the programs are for another.
LICENSES = GOOS= GOARCH= go run ./internal/dev/licenses -target $(shell go env GOOS)-$(shell go env GOARCH)
.PHONY: build build-millrace
build-millrace: ## builds bin/millrace, a static binary
	go build -ldflags '-s -w -X $(MODULE)/internal/cli.Version=$(VERSION) -X $(MODULE)/internal/cli.Commit=$(COMMIT)' -o bin/millrace $(MAIN)
build: build-millrace ## also builds bin/millrace-iceberg, the connector for Iceberg, and the licence texts for images
	cd connectors/iceberg && go build -ldflags '-s -w' -o ../../bin/millrace-iceberg .
	$(LICENSES) $(MAIN) bin/licenses/millrace.txt
	$(LICENSES) connectors/iceberg bin/licenses/millrace-iceberg.txt

.PHONY: connect-host
connect-host: ## bin/connect-host, the program that runs Kafka Connect's plugins; needs Maven
	mvn -q -B -f sdk/java/connect-host/pom.xml package
	mkdir -p bin && rm -rf bin/connect-host && cp -r sdk/java/connect-host/target/connect-host bin/
	$(PYTHON) sdk/java/connect-host/licenses.py bin/connect-host

# --- tests ------------------------------------------------------------------------------------------------------------

# JVMs of tests end before their optimizing compiler pays off. Benchmarks keep it.
test-integration test-all slow test-go: export SERVERS_JAVA_OPTIONS := -XX:TieredStopAtLevel=1
test-integration test-all slow: export MAVEN_OPTS += -XX:TieredStopAtLevel=1

# Go reuses the results of unchanged packages. With CACHED= all tests run, in a random order.
CACHED ?= yes

.PHONY: test
test: ## unit tests, simulation, and the system tests of the main job; needs only Go
	@mkdir -p $(CACHE)
	@echo 'make test: compiling and running the tests; the first run takes some minutes longer'
	@go build -o $(CACHE)/report ./internal/dev/testkit/report
	@MILLRACE_REQUIRE_SERVERS= CACHED=$(CACHED) TIMEOUT=$(TIMEOUT) \
	  SYSTEM='$(if $(filter Linux,$(shell uname -s)),$(SERVERS) try)' \
	  internal/dev/testkit/lanes ./... | $(CACHE)/report -times $(TIMES) -count-skips -slowest 5
	@echo 'Passed: the unit tests, the simulation, and the system tests of the main job.'
	@echo 'Left out: the skipped tests above, the other system tests, the race detector, Iceberg, the operator and other SDKs.'
	@echo 'To run those, as root: make install-test-tools test-integration; make slow-shards lists the rest'

.PHONY: install-test-tools
install-test-tools: ## installs the programs for lint and test-integration, as root on Debian; EXTRA='docker release' adds more
	.ci/install $(EXTRA)

SUITES := go run ./internal/dev/suites

.PHONY: test-integration slow-shards slow test-all
test-integration: ## the gate: the guarantees on real servers, the race detector, the SDKs and the other modules
	@$(SUITES) gate
slow-shards: ## lists the shards, which have all other tests
	@$(SUITES) list
slow: ## runs one shard: make slow SHARD=cutover
	@$(SUITES) run '$(SHARD)'
test-all: test lint ## runs the gate and the shards that have not yet passed on this working tree
	@$(SUITES) all

# Fewer garbage collections save a sixth of the compiler's processor time, and a third of golangci-lint's.
build build-millrace build-demo-programs vet lint prepare: export GOGC := 400
build build-millrace build-demo-programs vet lint prepare: export GOMEMLIMIT := 4GiB

# lint and prepare may run side by side, and both wait for this. Two "npm ci" in one folder delete each other's files.
.PHONY: npm-packages
npm-packages: node console-tools

# Downloads for the integration tests. They change nothing outside the caches.
.PHONY: prepare
prepare: npm-packages
	$(if $(wildcard sdk/python/pyproject.toml),$(MAKE) --no-print-directory venv $(EMBEDDINGS)/bin/pytest)
	$(SERVERS) install

.PHONY: test-short
test-short: ## the quickest tests, with the race detector
	CGO_ENABLED=1 go test -race -short -shuffle=on -timeout 5m $(PKG)

RACE  ?=
TIMES := $(CACHE)/test-times.tsv
# IN is the folder of the module that PKG belongs to.
IN    ?= .

.PHONY: test-go
test-go test-iceberg test-operator: export MILLRACE_REQUIRE_SERVERS := 1
test-go test-iceberg: export AWS_EC2_METADATA_DISABLED := true
test-go: ## Go tests on real servers; PKG=./connectors/sqlsink RUN=Snapshot selects some, RACE=1 adds the race detector
	@mkdir -p $(CACHE)
	@go build -o $(CACHE)/report ./internal/dev/testkit/report
	@cd $(IN) && CACHED= $(if $(RACE),RACED=.) RUN='$(RUN)' TIMEOUT=$(TIMEOUT) \
	  $(CURDIR)/internal/dev/testkit/lanes $(PKG) | $(CACHE)/report -times $(TIMES)

# Go's cache of results knows nothing of the programs and servers that a test starts.
# Hence -count 1, also for the operator.
.PHONY: test-iceberg
test-iceberg: ## tests of the connector for Iceberg, which is a module of its own
	cd connectors/iceberg && go test -vet=off -count 1 -timeout $(TIMEOUT) ./...

# Tests with the build tag "lake" need Spark, a Hive metastore, moto and more readers.
LAKE_TOOLS ?= $(CACHE)/iceberg
LAKE_TEST  := cd connectors/iceberg && ICEBERG_TOOLS=$(LAKE_TOOLS) AWS_EC2_METADATA_DISABLED=true \
  MILLRACE_REQUIRE_SERVERS=1 go test -vet=off -tags grpcnotrace,lake -count 1
.PHONY: test-iceberg-all soak-iceberg
test-iceberg-all: export ICEBERG_READERS := duckdb,clickhouse,pyiceberg
test-iceberg-all: ## the Iceberg tests also on Hive and Glue (moto), and with Java, PyIceberg and ClickHouse as readers
	connectors/iceberg/icetest/tools/install $(LAKE_TOOLS) python spark hive
	$(LAKE_TEST) -timeout $(TIMEOUT) $(if $(RUN),-run '$(RUN)') ./lake

soak-iceberg: build ## MySQL to Iceberg for MINUTES with faults and Spark; five readers compare all rows
	connectors/iceberg/icetest/tools/install $(LAKE_TOOLS) python spark
	$(LAKE_TEST) -timeout 0 -v ./soak -args -bin $(CURDIR)/bin -minutes $(MINUTES) $(SOAK)

# Without vet, which would go through Kubernetes' packages a second time.
.PHONY: test-operator
test-operator: ## tests of the Kubernetes operator, which is a module of its own, with a real API server and node
	$(SERVERS) try go test -C deploy/operator -vet=off -count 1 -timeout $(TIMEOUT) ./...

.PHONY: times
times: ## packages that took 5 s or more in the last test run, with wall time and processor time
	@echo '| package | seconds | of a processor |'; echo '|---|---|---|'
	@awk -F '\t' '!$$4 && $$1 >= 5 {sub("$(MODULE)/", "", $$3); printf "| `%s` | %.0f | %.0f |\n", $$3, $$1, $$2}' $(TIMES)

# Each version gets its own servers, which stop at the end.
VERSIONS ?= mysql=8.0 mysql=8.4 postgres=17 postgres=18 mongo=7.0 mongo=8.3
mysql_TESTS    := ./connectors/mysqlcdc ./connectors/sqlsink/... ./internal/dev/fuzzsql
postgres_TESTS := ./connectors/postgrescdc ./connectors/sqlsink/... ./internal/dev/fuzzsql
mongo_TESTS    := ./connectors/mongocdc ./connectors/mongosink
.PHONY: test-versions
test-versions: ## the connectors' tests on other versions of the databases: make test-versions VERSIONS='mysql=8.0 postgres=18'
	@failed=; $(foreach v,$(VERSIONS),$(call test_version,$(subst =, ,$(v)))) \
	[ -z "$$failed" ] || { echo "make test-versions: failed on$$failed" >&2; exit 1; }
# test_version 'KIND VERSION'
test_version = echo '== $(1)'; ( kind=$(word 1,$(1)); export $${kind^^}_VERSION=$(word 2,$(1)) MILLRACE_REQUIRE_SERVERS=1; \
  trap '$(SERVERS) $$kind down' EXIT; $(MAKE) --no-print-directory test-go PKG='$($(word 1,$(1))_TESTS)' ) || failed+=' $(1)';

.PHONY: test-system
test-system: ## a short demo: real processes, one killed, all rows compared at the end
	DEMO_SECONDS=15 deploy/demo/demo.sh

.PHONY: test-compose
test-compose: ## docker-compose.yml with four workers, one killed; needs Docker
	deploy/docker/test.sh

MINUTES ?= 10
SOAK    ?=
.PHONY: soak
soak: build ## random faults on real processes for MINUTES, all changes compared at the end; options: SOAK='-seed 7 -only kill-leader'
	go build -o bin/soak ./internal/dev/soak
	go build -o bin/maskorders ./sdk/go/examples/maskorders
	$(SERVERS) install mysql kafka
	bin/soak -dir $(CACHE)/soak -minutes $(MINUTES) -json $(CACHE)/soak.json $(SOAK)

# Without root, the soak leaves out the faults of networks and disks.
.PHONY: require-root
require-root:
	@[ "$$(id -u)" = 0 ] || { echo 'this shard needs root' >&2; exit 1; }

# A JVM may take some time to start where others keep the machine busy.
CONFORM := go run $(MAIN) function test --timeout 1m

.PHONY: test-python
test-python:
ifneq ($(wildcard sdk/python/tests),)
	cd sdk/python && $(VENV)/bin/python -m pytest -q -p no:cacheprovider tests
	$(MAKE) --no-print-directory $(EMBEDDINGS)/bin/pytest
	cd sdk/python && PYTHONPATH=src $(EMBEDDINGS)/bin/python -m pytest -q -p no:cacheprovider tests/test_embeddings.py
	$(CONFORM) "$(VENV)/bin/python sdk/python/examples/route_orders.py"
endif

.PHONY: test-typescript
test-typescript:
	cd sdk/typescript && npm test --silent
	$(CONFORM) "node sdk/typescript/dist/examples/main.js" --refuse big=-1

# Functions in languages without an SDK, written from the proto and the guide alone.
.PHONY: test-java
test-java:
	mvn -q -B -f sdk/examples/java/pom.xml package
	$(CONFORM) "java -jar sdk/examples/java/target/big-records.jar" --refuse max.bytes=x

.PHONY: test-rust
test-rust:
	@command -v cargo >/dev/null || { echo 'the example in Rust needs cargo from rustup; that of Debian 12 is too old' >&2; exit 1; }
	CARGO_TARGET_DIR=$(CACHE)/rust cargo build --quiet --locked --manifest-path sdk/examples/rust/Cargo.toml && \
	  $(CONFORM) $(CACHE)/rust/debug/big-records --refuse max.bytes=x

.PHONY: vet
vet: ## go vet, also for the files behind build tags
	go vet ./...
	cd internal/dev/systest/clients && go vet .
	cd connectors/iceberg && go vet -tags grpcnotrace,lake ./...

.PHONY: vet-macos
vet-macos: export GOOS := darwin
vet-macos: export GOARCH := arm64
vet-macos: ## checks that all programs compile for macOS
	go vet ./...
	cd connectors/iceberg && go build -o /dev/null .
	cd deploy/operator && go build -o /dev/null .

.PHONY: bench
bench: build-millrace venv node ## measures Millrace beside its peers, about 90 minutes; updates docs/benchmarks.md
	internal/dev/bench/page

.PHONY: bench-go
bench-go: ## Go benchmarks for benchstat: make bench-go PKG=./internal/format/convert BENCH=Canal
	go test -run '^$$' -bench '$(BENCH)' -benchmem -count 10 $(PKG)

# Not of stand-ins, whose figures would say nothing: Oracle's battery has a recorded log.
LONG ?= 2s
.PHONY: figures
figures: ## records/s of each connector alone on its real server, about 5 minutes; PKG=./connectors/redisqueue selects one
	@echo '| connector | | records/s |'; echo '|---|---|---|'
	@MILLRACE_REQUIRE_SERVERS=1 MILLRACE_FIGURES=$(LONG) go test -vet=off -p 1 -count 1 -timeout 2m -run Battery -v \
	  $(or $(filter-out ./...,$(PKG)),$$(go list ./connectors/... | grep -v oracle)) | grep --line-buffered -E '^(\||FAIL|--- FAIL| +[a-z_]+\.go:[0-9]+:)'

SEEDS ?= 10000
SEED  ?= 1
.PHONY: sim
sim: ## simulates a whole cluster with SEEDS seeds, starting at SEED: make sim SEEDS=1000
	go test ./internal/dev/sim -v -timeout 24h -sim.seeds $(SEEDS) -sim.seed $(SEED)

.PHONY: sim-control
sim-control: ## simulates the controller of copies, alone and with the real driver, with SEEDS seeds from SEED on
	go test ./connectors/internal/follow -run 'Simulation$$' -timeout 24h -follow.seeds $(SEEDS) -follow.seed $(SEED)
	go test ./internal/pipeline/control -run Simulation -timeout 24h -control.seeds $(SEEDS) -control.seed $(SEED)

FUZZSQL  ?=
PIPELINETEST ?=
.PHONY: fuzz-sql fuzz-pipelines fuzz-events
fuzz-sql: $(if $(FUZZSQL),,fuzz-pipelines) fuzz-events ## random SQL on real databases: the next two targets

fuzz-pipelines: venv ## random SQL for MINUTES, compared with each target; to select: PIPELINETEST='-pipelinetest.from mysql -pipelinetest.to iceberg'
	MILLRACE_REQUIRE_SERVERS=1 go test ./internal/dev/pipelinetest -run Random -v -vet=off -timeout 24h -parallel 3 -args -pipelinetest.minutes $(MINUTES) $(PIPELINETEST)

fuzz-events: ## random SQL for MINUTES, compared with the events; to repeat a run: FUZZSQL='-fuzzsql.seed 7 -fuzzsql.only mysql'
	MILLRACE_REQUIRE_SERVERS=1 go test ./internal/dev/fuzzsql -v -vet=off -timeout 24h -parallel 5 -args -fuzzsql.minutes $(MINUTES) $(FUZZSQL)

FUZZTIME ?= 30s
.PHONY: fuzz
fuzz: ## runs each fuzz target for FUZZTIME; inputs that fail are stored in testdata/fuzz
	go test -list '^Fuzz' $(PKG) | awk '/^Fuzz/{f[n++]=$$1} /^ok/{for(i=0;i<n;i++)print $$2, f[i]; n=0}' | while read -r p f; do \
	  echo "$$p $$f"; go test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) "$$p"; done

.PHONY: demo build-demo build-demo-programs
build-demo: build-demo-programs build-millrace
build-demo-programs:
	go build -o bin/ ./deploy/demo ./deploy/demo/ship
demo: ## one pipeline with a masked copy, a function and an audit log; kills a node, then compares all three
	@deploy/demo/demo.sh

# --- Python -----------------------------------------------------------------------------------------------------------

# The stamp is newer than the project file only when the install has ended well. It names this clone, whose SDK is
# installed: clones may share a cache.
.PHONY: venv
venv: $(VENV)/.stamp$(subst /,_,$(ROOT))
$(VENV)/.stamp$(subst /,_,$(ROOT)): $(wildcard sdk/python/pyproject.toml) internal/dev/systest/clients/requirements.txt \
  internal/dev/testkit/lake-requirements.txt
	rm -rf $(VENV)
	$(PYTHON) -m venv $(VENV)
	$(VENV)/bin/pip install -q --disable-pip-version-check pytest -e 'sdk/python[arrow]' -r internal/dev/systest/clients/requirements.txt
	$(VENV)/bin/pip install -q --disable-pip-version-check --no-deps chdb-core-lite==26.5.0 # ClickHouse in process; what it depends on is for data frames
	$(VENV)/bin/pip install -q --disable-pip-version-check --target $(VENV)/lake -r internal/dev/testkit/lake-requirements.txt
	touch $@

# The example that computes embeddings needs more than the SDK; its guide's test uses this environment, too.
EMBEDDINGS := $(CACHE)/embeddings
$(EMBEDDINGS)/bin/pytest: sdk/python/examples/embeddings/requirements.txt
	$(PYTHON) -m venv $(EMBEDDINGS)
	$(EMBEDDINGS)/bin/pip install -q --disable-pip-version-check pytest grpcio protobuf -r $<
	touch $@

$(CACHE)/protoc-venv: sdk/python/generate.sh
	sdk/python/generate.sh venv

# --- TypeScript -------------------------------------------------------------------------------------------------------

NODE_STAMP := sdk/typescript/node_modules/.stamp
.PHONY: node
node: $(NODE_STAMP)
$(NODE_STAMP): sdk/typescript/package-lock.json
	[ -e sdk/typescript/node_modules ] || rm -f sdk/typescript/node_modules # a link that leads nowhere
	cd sdk/typescript && npm ci --silent --no-audit --no-fund
	touch $@

# --- console ----------------------------------------------------------------------------------------------------------

WEB := internal/console/web
.PHONY: console check-console console-tools
console: $(WEB)/node_modules/.stamp ## builds the console's pages into internal/console/dist
	cd $(WEB) && npm run --silent check && npm run --silent build

.PHONY: screenshots
screenshots: console-tools ## makes the pictures of the docs from the running demo
	DEMO_SECONDS=15 DEMO_THEN='cd $(WEB) && node test/screenshots.js' deploy/demo/demo.sh

check-console: console
	git diff --exit-code --stat -- internal/console/dist

console-tools: $(WEB)/node_modules/.stamp
$(WEB)/node_modules/.stamp: $(WEB)/package-lock.json
	cd $(WEB) && npm ci --silent --no-audit --no-fund
	touch $@

# --- servers ----------------------------------------------------------------------------------------------------------

.PHONY: up down
up: ## starts MariaDB, MySQL, PostgreSQL and Kafka for the tests
	$(SERVERS) all up
down: ## stops these servers
	$(SERVERS) all down

# --- code -------------------------------------------------------------------------------------------------------------

$(TOOLS)/protoc-gen-go: go.mod
	go build -o $@ google.golang.org/protobuf/cmd/protoc-gen-go
# Linters take minutes to build, so they are kept beside the servers' downloads, for all clones of this machine.
KEPT = $(or $(MILLRACE_SERVERS),$(HOME)/.cache/millrace/servers)/download/tools-$(shell (go env GOVERSION; cat internal/dev/tools/go.sum) | cksum | cut -d ' ' -f 1)
$(TOOLS)/%: internal/dev/tools/go.mod
	[ -x $(KEPT)/$* ] || (cd internal/dev/tools && tool=$$(go list -f '{{.ImportPath}}' tool | grep '/$*$$') && \
	  go build -o $(KEPT)/$* "$$tool")
	mkdir -p $(TOOLS) && cp $(KEPT)/$* $@

.PHONY: generate
generate: $(TOOLS)/buf $(TOOLS)/protoc-gen-go $(TOOLS)/protoc-gen-go-grpc ## generates code from proto/, and docs/reference from the code
	cd proto && PATH="$(TOOLS):$$PATH" buf generate
	go test ./internal/dev/docgen -run CheckedIn -rewrite
	cd connectors/iceberg && go test ./sink -run Reference -rewrite
	$(if $(wildcard sdk/python/generate.sh),sdk/python/generate.sh)
	TOOLS=$(TOOLS) sdk/typescript/generate.sh

.PHONY: check-generate
check-generate: generate ## fails if a generated file is out of date
	@git diff --exit-code --stat -- proto docs/reference sdk || { echo 'generated files differ: commit what make generate made' >&2; exit 1; }

.PHONY: docs
docs: generate ## same as generate

.PHONY: fmt
fmt: $(TOOLS)/gofumpt ## formats Go code with gofumpt
	git ls-files -z '*.go' ':!*.pb.go' | xargs -0 $(TOOLS)/gofumpt -l -w

SINCE ?=
.PHONY: lint
lint: vet npm-packages $(TOOLS)/golangci-lint ## vet, and linters on the changes since the commit SINCE
	MAKEFLAGS= TOOLS=$(TOOLS) .ci/lint $(SINCE)

.PHONY: lint-proto
lint-proto: $(TOOLS)/buf ## buf lint, and buf breaking against the public contracts of the last release
	cd proto && $(TOOLS)/buf lint
	cd proto && for c in transform connector; do $(TOOLS)/buf breaking --path $$c --against $$c/v1/released.binpb --config '{"version": "v2", "breaking": {"use": ["PACKAGE"]}}' || exit; done

.PHONY: release-contract
release-contract: $(TOOLS)/buf ## for a release: stores its public protos, with which lint-proto compares
	cd proto && for c in transform connector; do $(TOOLS)/buf build --path $$c --exclude-source-info -o $$c/v1/released.binpb || exit; done

.PHONY: check
check: lint-proto check-generate test lint test-integration ## all that CI runs, and checks of generated files and protos

.PHONY: clean
clean: ## deletes build results; test servers and their data stay
	rm -rf bin $(CACHE)
