# What a release consists of. `make release` builds all of it into dist/, with the same bytes each time. The Makefile
# includes this file.

RELEASE := 0.7.0
# The SDKs' own version: they are older than the first release.
SDKS    := 1.1.0
DIST    := dist
# Files in archives get the commit's time.
export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)

TARGETS := linux-amd64 linux-arm64 darwin-amd64 darwin-arm64
LINUX_ARCHS = $(patsubst linux-%,%,$(filter linux-%,$(TARGETS)))
# Programs by the folder of their source. All lie in one folder, where millrace finds the others.
PROGRAMS := millrace=$(MAIN) millrace-iceberg=connectors/iceberg millrace-operator=deploy/operator
STAGE    := bin/release
PACKED   := millrace_$(RELEASE)
# Tools that only releases need. They take minutes to build, so they are kept like the linters.
RELEASE_TOOLS := internal/dev/tools/release
RELEASE_KEPT   = $(or $(MILLRACE_SERVERS),$(HOME)/.cache/millrace/servers)/download/release-tools-$(shell (go env GOVERSION; cat $(RELEASE_TOOLS)/go.sum) | cksum | cut -d ' ' -f 1)
RELEASE_VENV  := $(CACHE)/release-venv
PACK := tar --sort=name --mtime=@$(SOURCE_DATE_EPOCH) --owner=0 --group=0 --numeric-owner --mode=u+rwX,go+rX,go-w --format=gnu -cf -

.PHONY: release
release: ## build all that a release has into dist/: archives, deb, rpm, the chart, the SDKs' packages, lists of parts and checksums
	rm -rf $(DIST) $(STAGE)
	mkdir -p $(DIST) $(STAGE)
	$(MAKE) --no-print-directory release-archives release-java
	$(MAKE) --no-print-directory release-packages release-chart release-python release-npm release-sbom
	cd $(DIST) && find * -type f ! -name SHA256SUMS | LC_ALL=C sort | xargs sha256sum >SHA256SUMS

.PHONY: release-programs $(TARGETS:%=release-program-%)
release-programs: $(TARGETS:%=release-program-%)
release-program-%: export GOFLAGS := $(filter-out $(QUICK_BUILD),$(GOFLAGS))
release-program-%: export GOGC := 400
$(TARGETS:%=release-program-%): release-program-%:
	set -e; for p in $(PROGRAMS); do \
	  (cd $${p#*=} && GOOS=$(firstword $(subst -, ,$*)) GOARCH=$(lastword $(subst -, ,$*)) go build -buildvcs=false \
	    -ldflags '-s -w -X $(MODULE)/internal/cli.Version=$(RELEASE) -X $(MODULE)/internal/cli.Commit=$(COMMIT)' \
	    -o $(CURDIR)/$(STAGE)/$*/$${p%%=*} .); \
	  go run ./internal/dev/licenses -target $* $${p#*=} $(STAGE)/$*/licenses/$${p%%=*}.txt; done

.PHONY: release-archives
release-archives: release-programs
	mkdir -p $(DIST)
	for t in $(TARGETS); do \
	  name=$(PACKED)_$${t/-/_}; mkdir -p $(STAGE)/archives/$$name && \
	  cp -r $(STAGE)/$$t/* LICENSE README.md CHANGELOG.md $(STAGE)/archives/$$name/ && \
	  $(PACK) -C $(STAGE)/archives $$name | gzip -9n >$(DIST)/$$name.tar.gz || exit 1; done

# The program that runs plugins of Kafka Connect, for the folder connect-host beside millrace.
.PHONY: release-java
release-java:
	mvn -q -B -f sdk/java/connect-host/pom.xml clean package -Dproject.build.outputTimestamp=$$(date -u -d @$(SOURCE_DATE_EPOCH) +%FT%TZ)
	$(PYTHON) sdk/java/connect-host/licenses.py sdk/java/connect-host/target/connect-host
	$(PACK) -C sdk/java/connect-host/target connect-host | gzip -9n >$(DIST)/millrace-connect-host_$(RELEASE).tar.gz

bin/release-tools/%: $(RELEASE_TOOLS)/go.sum
	[ -x $(RELEASE_KEPT)/$* ] || (cd $(RELEASE_TOOLS) && go build -ldflags '-s -w' -o $(RELEASE_KEPT)/$* "$$(go list -f '{{.ImportPath}}' tool | grep '/$*$$')")
	mkdir -p $(@D) && ln -sf $(RELEASE_KEPT)/$* $@

.PHONY: release-test host-release test-chart test-fleet test-packages test-pods test-reproducible test-upgrade
release-test: ## the shards that test a release: upgrades, packages, chart, images and equal bytes
	for shard in upgrade-pipelines upgrade-clusters packages images pods reproducible; do \
	  $(MAKE) --no-print-directory slow SHARD=$$shard || exit; done

# The tests of packages and images need only the programs for this machine.
host-release:
	$(MAKE) --no-print-directory release TARGETS=linux-$(HOST_ARCH)

test-reproducible: release
	rm -rf bin/again && git clone -q . bin/again && ln -s $(CURDIR)/sdk/typescript/node_modules bin/again/sdk/typescript/node_modules
	$(MAKE) --no-print-directory -C bin/again release COMMIT=$(COMMIT)
	diff $(DIST)/SHA256SUMS bin/again/$(DIST)/SHA256SUMS
	rm -rf bin/again

test-packages:
	deploy/packages/test.sh

test-chart: bin/release-tools/helm
	$(PYTHON) -m venv $(CACHE)/chart-venv && $(CACHE)/chart-venv/bin/pip install -q --disable-pip-version-check kubernetes-validate==1.37.0
	cd $(RELEASE_TOOLS) && PATH="$(CURDIR)/bin/release-tools:$(CACHE)/chart-venv/bin:$$PATH" go test -vet=off -count 1 .

# The last release. Its running pipelines must continue.
PREVIOUS := 0.6
RELEASED := $(CACHE)/release-$(PREVIOUS)
PREVIOUS_COMMIT = $(shell internal/dev/testkit/releases/commit $(PREVIOUS))
$(RELEASED)/bin/millrace-iceberg:
	rm -rf $(RELEASED) && mkdir -p $(RELEASED) && git archive $(PREVIOUS_COMMIT) | tar -xC $(RELEASED)
	$(MAKE) --no-print-directory -C $(RELEASED) build VERSION=$(PREVIOUS) COMMIT=$(PREVIOUS_COMMIT)

test-upgrade: venv $(RELEASED)/bin/millrace-iceberg
	MILLRACE_REQUIRE_SERVERS=1 $(SERVERS) run go test -vet=off -count 1 -timeout $(TIMEOUT) ./internal/dev/pipelinetest \
	  -run TestUpgrade -v -args -pipelinetest.release $(RELEASED)/bin/millrace

HOST_ARCH = $(shell go env GOHOSTARCH)
$(RELEASED)/bin/millrace-operator.tar.gz: $(RELEASED)/bin/millrace-iceberg
	go -C $(RELEASED) build -buildvcs=false -o bin/ ./sdk/go/examples/maskorders
	go -C $(RELEASED)/deploy/operator build -buildvcs=false -o ../../bin/millrace-operator .
	go -C $(RELEASED) run ./internal/dev/licenses -target linux-$(HOST_ARCH) deploy/operator bin/licenses/millrace-operator.txt
	$(PYTHON) $(RELEASED)/deploy/docker/image.py $(@D) $(HOST_ARCH) millrace:released $(@D)/millrace.tar.gz
	$(PYTHON) $(RELEASED)/deploy/docker/image.py $(@D) $(HOST_ARCH) millrace-operator:released $@ operator.Dockerfile

test-fleet: $(RELEASED)/bin/millrace-operator.tar.gz
	deploy/docker/fleet.sh $(RELEASED) $(DIST)/millrace{,-operator}_$(RELEASE)_image_$(HOST_ARCH).tar.gz

test-pods: $(RELEASED)/bin/millrace-operator.tar.gz build
	go build -o bin/ ./sdk/go/examples/maskorders ./deploy/pods/stamp
	go -C deploy/operator build -o ../../bin/millrace-operator .
	$(LICENSES) deploy/operator bin/licenses/millrace-operator.txt
	deploy/pods/test.sh $(RELEASED) bin

# deb, rpm and the images. Completions are the same for all architectures; this machine's program writes them.
HOST_PROGRAM = $(STAGE)/linux-$(HOST_ARCH)/millrace
.PHONY: release-packages
release-packages: bin/release-tools/nfpm
	mkdir -p $(STAGE)/completion
	for shell in bash zsh fish; do $(HOST_PROGRAM) completion $$shell >$(STAGE)/completion/$$shell || exit 1; done
	export RELEASE=$(RELEASE) STAGE=$(STAGE); for format in deb rpm; do \
	  for arch in $(LINUX_ARCHS); do ARCH=$$arch $< package -f deploy/packages/millrace.yaml -p $$format -t $(DIST)/ || exit 1; done; \
	  $< package -f deploy/packages/connect-host.yaml -p $$format -t $(DIST)/ || exit 1; done
	for arch in $(LINUX_ARCHS); do \
	  $(PYTHON) deploy/docker/image.py $(STAGE)/linux-$$arch $$arch millrace:$(RELEASE) $(DIST)/$(PACKED)_image_$$arch.tar.gz || exit 1; \
	  $(PYTHON) deploy/docker/image.py $(STAGE)/linux-$$arch $$arch millrace-operator:$(RELEASE) \
	    $(DIST)/millrace-operator_$(RELEASE)_image_$$arch.tar.gz operator.Dockerfile || exit 1; done

# Helm follows the links to the alerts and the dashboard; the archive has the files.
.PHONY: release-chart
release-chart: bin/release-tools/helm
	mkdir -p $(DIST)/helm $(STAGE)/helm
	cp -rL deploy/helm $(STAGE)/helm/millrace && rm -r $(STAGE)/helm/millrace/tests
	$(PACK) -C $(STAGE)/helm millrace | gzip -9n >$(DIST)/helm/millrace-$(RELEASE).tgz
	$< template millrace $(DIST)/helm/millrace-$(RELEASE).tgz -n millrace -f deploy/helm/tests/plain.yaml >$(DIST)/helm/kubernetes.yaml

$(RELEASE_VENV)/.stamp:
	$(PYTHON) -m venv $(RELEASE_VENV)
	$(RELEASE_VENV)/bin/pip install -q --disable-pip-version-check build==1.6.1 setuptools==84.2.1 wheel==0.48.0
	touch $@

# Of the files in git, so that nothing else gets in. An sdist has the time of its making in it, which packing it anew
# takes out.
.PHONY: release-python
release-python: $(RELEASE_VENV)/.stamp
	mkdir -p $(DIST)/python $(STAGE)/python && git archive HEAD:sdk/python | tar -xC $(STAGE)/python
	cd $(STAGE)/python && umask 022 && $(RELEASE_VENV)/bin/python -m build --no-isolation >build.log
	cp $(STAGE)/python/dist/*.whl $(DIST)/python/
	tar -xzf $(STAGE)/python/dist/millrace-$(SDKS).tar.gz -C $(STAGE)/python/dist
	$(PACK) -C $(STAGE)/python/dist millrace-$(SDKS) | gzip -9n >$(DIST)/python/millrace-$(SDKS).tar.gz

.PHONY: release-npm
release-npm: node
	mkdir -p $(DIST)/npm $(STAGE)/npm && git archive HEAD:sdk/typescript | tar -xC $(STAGE)/npm
	ln -s $(CURDIR)/sdk/typescript/node_modules $(STAGE)/npm/node_modules
	cd $(STAGE)/npm && npm pack --silent --pack-destination $(CURDIR)/$(DIST)/npm

# What each program consists of, in CycloneDX.
.PHONY: release-sbom
release-sbom: bin/release-tools/cyclonedx-gomod
	for t in $(TARGETS); do for p in $(STAGE)/$$t/millrace*; do \
	  $< bin -json -noserial -notimestamp -version $(RELEASE) -output $(DIST)/$$(basename $$p)_$(RELEASE)_$${t/-/_}.cdx.json $$p || exit 1; done; done
