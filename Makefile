# make build      Build the hook, the gate, the daemon and the CLI in build/
# make install    Install as root, or into DESTDIR
# make packages   Build the .deb and the .rpm in build/packages; also packages-web and packages-provider
# make demo       Start, migrate and automatically restart a guest on two simulated hosts (no root needed)
# make demo-web   Serve the Cockpit page for two simulated hosts
# make docs       Regenerate the references, man pages, OpenAPI schemas, CHANGELOG.md and the list of command types
# make check      Check formatting, linters, scripts, vulnerabilities, modules and man pages
# make test       Run the tests that need neither root nor virtual machines
# make test-web   Lint and type-check the Cockpit page, and test it in Chromium
# make verify     Run or resume everything that needs no emulated host (as root); also verify-failed and verify-list
# make sim        Run random schedules on simulated hosts; also admin, hostile, powercuts, fuzz and mutants
# make e2e-core   Run the scenarios of CI on container hosts with Debian 12 and 13 (as root)
# make e2e-SUITE  Run one end-to-end suite, such as e2e-smoke; e2e-emulated runs those that need emulated hosts
# make bench      Measure overhead, concurrent starts and memory on fakes; bench-io measures QEMU's block layer

SHELL := /bin/bash
.DELETE_ON_ERROR:

GO      ?= $(or $(shell command -v go),$(wildcard /usr/local/go/bin/go),go)
BUILD   ?= build
DESTDIR ?=

sbindir    ?= /usr/sbin
bindir     ?= /usr/bin
sysconfdir ?= /etc
mandir     ?= /usr/share/man
docdir     ?= /usr/share/doc/virtlvm
bashdir    ?= /usr/share/bash-completion/completions
zshdir     ?= /usr/share/zsh/vendor-completions
unitdir    ?= /usr/lib/systemd/system
hooksdir   ?= $(sysconfdir)/libvirt/hooks

# Nothing here depends on the git history, so that an archive or a shallow clone builds the same packages.
VERSION ?= $(file <VERSION)
COMMIT  ?= $(shell tools/commit.sh)
LDFLAGS := -s -w -X virtlvm/internal/base/version.Version=$(VERSION) -X virtlvm/internal/base/version.Commit=$(COMMIT)
# With the same flags, the programs, the tests and the linters share the build cache, also between checkouts.
export GOFLAGS += -trimpath -buildvcs=false
GOBUILD := $(GO) build -ldflags '$(LDFLAGS)'
PROVIDER := cmd/terraform-provider-virtlvm

# The tools are pinned in tools/go.mod and built from source: nothing is installed.
TOOL := $(GO) tool -modfile=tools/go.mod

.PHONY: help
help:
	@sed -n 's/^# make /make /p' Makefile

.PHONY: build
build: setup
	CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/hook/qemu ./hooks/qemu
	CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/virtlvm ./cmd/virtlvm
	CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/virtlvm-gate ./cmd/virtlvm-gate
	CGO_ENABLED=1 $(GOBUILD) -o $(BUILD)/virtlvmd ./cmd/virtlvmd

# Report missing prerequisites before they cause an obscure build failure.
.PHONY: setup
setup:
	@tools/check-go.sh '$(GO)'
	@command -v gcc >/dev/null || { echo "gcc is required to build SQLite for the daemon; run: apt-get install gcc libc6-dev" >&2; exit 1; }
	@$(GO) mod download || { echo "cannot download the Go modules; check the network and GOPROXY ($$($(GO) env GOPROXY))" >&2; exit 1; }

# The parts run in parallel, because they spend much of their time waiting.
.PHONY: test test-tools
test: test-tools
	@$(MAKE) --no-print-directory -j2 test-cluster test-units test-provider
test-tools: setup
	@tools/need.sh qemu-img:qemu-utils qemu-io:qemu-utils qemu-storage-daemon:qemu-system-common systemd-analyze:systemd
	@tools/need.sh libnbd.so.0:libnbd0 rclone:rclone spin:spin

# go vet runs in make check. Without the GORACE setting, every program that a test runs sleeps for a second at exit.
# Many tests wait for timers, so more run at once than there are processors.
GOTEST = $(GO) test -vet=off -timeout 70m -parallel 6 $(TESTFLAGS)
.PHONY: test-cluster test-units test-provider test-programs test-race
SWEEPS ?= sample
test-cluster:
	$(GOTEST) ./test/cluster $(addprefix -sweeps.,$(SWEEPS)) -rapid.seed=1
test-units:
	$(GOTEST) $$($(GO) list ./... | grep -vxE 'virtlvm/(test/cluster|test/demo|packaging)')
test-provider:
	cd $(PROVIDER) && CGO_ENABLED=0 $(GOTEST) .
test-programs:
	$(GOTEST) ./test/demo ./packaging
# The simulated hosts run the whole daemon, so only the unit tests of the most concurrent packages are repeated.
test-race:
	GORACE="$(GORACE) atexit_sleep_ms=0" $(GOTEST) -race ./test/cluster -sweeps.skip -rapid.seed=1
	GORACE="$(GORACE) atexit_sleep_ms=0" $(GOTEST) -race ./internal/base/... ./internal/command ./internal/daemon ./internal/peer/...

# ONLY=REGEX selects tests. SINCE=COMMIT also accepts the results of that commit and of later ones.
.PHONY: verify verify-failed verify-list
verify verify-failed: test-tools e2e-tools
verify verify-failed verify-list: setup
	@$(GO) build -o $(BUILD)/verify ./test/verify
	@exec $(BUILD)/verify -only '$(value ONLY)' -since '$(SINCE)' $(or $(word 2,$(subst -, ,$@)),run)

# Runs SCHEDULES schedules with two hosts and as many with more hosts, then a quarter as many
# with claims, without the gate and with long-running commands, and HA_SCHEDULES with automatic restart. To replay a failure, use
# make sim SIMFLAGS=-rapid.seed=N or SIMFLAGS=-rapid.failfile=FILE.
SCHEDULES ?= 1000
HA_SCHEDULES ?= $(SCHEDULES)
SIM := $(GO) test -count=1 -vet=off -timeout 25m -v ./test/cluster $(SIMFLAGS)
.PHONY: sim
sim: setup
	$(SIM) -run '^Test(Sim|Scenarios(Inside)?)$$' -rapid.checks=$(SCHEDULES)
	$(SIM) -run '^Test(SimClaims|SimWithoutGate|RandomKinds)$$' -rapid.checks=$$((($(SCHEDULES) + 3) / 4))
	$(SIM) -run '^TestSimHA$$' -ha.seed=0 -ha.schedules=$(HA_SCHEDULES)

# SEQUENCES sequences from SEED on, in SHARDS processes. REPLAY=SEQUENCE runs one that a failure has printed.
SEQUENCES ?= 1000
SHARDS ?= $(shell nproc)
.PHONY: admin hostile
admin: export ADMIN_TEST = TestAdministrator
hostile: export ADMIN_TEST = TestHostileDay
admin hostile: test-tools
	$(GO) test -vet=off -c -o $(BUILD)/admin/cluster.test ./test/cluster
	@tools/admin.sh '$(abspath $(BUILD))/admin' '$(or $(SEED),1)' '$(SEQUENCES)' '$(SHARDS)' '$(REPLAY)' $(SIMFLAGS)

# KIND=REGEX selects command types. Each runs on up to VARIANTS different guests.
VARIANTS ?= 3
.PHONY: powercuts
powercuts: test-tools
	$(GOTEST) -count=1 ./test/cluster -run '^TestPowerCuts$$/$(KIND)' -cuts.variants $(VARIANTS)

# FUZZ=REGEX selects tests. make test runs only their seeds.
FUZZTIME ?= 2m
.PHONY: fuzz
fuzz: setup
	tools/fuzz.sh '$(GO)' '$(FUZZTIME)' '$(FUZZ)'

# Takes about 20 minutes, because each mutant is a separate build.
.PHONY: mutants
mutants: setup
	$(GO) test -count=1 -timeout 2h -run '^Test(Admin)?Mutants$$' -v ./test/cluster -mutants 200

# BENCHFLAGS=-short runs fewer rounds, and -only=PART runs one part.
# Without xmllint, the baseline bash hook parses XML with sed.
.PHONY: bench
bench: setup
	@tools/need.sh xmllint:libxml2-utils || true
	@$(GO) run ./test/bench $(BENCHFLAGS)

# Needs 3 GiB in TMPDIR, on a file system with sparse files of 10 TiB.
.PHONY: bench-io
bench-io: test-tools
	$(GO) test -vet=off -timeout 30m -run '^$$' -bench . -benchtime 1x ./test/benchio

# The lock lets two demos build at the same time.
.PHONY: demo
demo:
	@tools/need.sh gcc:gcc /usr/include/stdlib.h:libc6-dev
	@mkdir -p $(BUILD)
	@flock $(BUILD)/.demo.lock $(MAKE) --no-print-directory build fakes
	@test/demo/demo.sh $(BUILD)

# The fake libvirt, QEMU, LVM and sanlock that the demo uses.
.PHONY: fakes
fakes: setup
	CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/sanfake ./test/san/sanfake
	CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/fakevirt ./test/fakevirt/fakevirt

# The Cockpit page. Only the following targets need Node.js.
NPX := cd cockpit && npx --no --
cockpit/node_modules: cockpit/package.json cockpit/package-lock.json
	@tools/need.sh node:nodejs npm:npm
	cd cockpit && npm ci
	@touch $@
cockpit/src/api/schema.d.ts: docs/openapi.yaml cockpit/node_modules
	$(NPX) openapi-typescript ../$< --default-non-nullable=false -o ../$@

.PHONY: web web-stage demo-web test-web check-web packages-web
web: cockpit/node_modules
	$(NPX) tsx build.ts
web-stage: web
	@tools/need.sh qemu-img:qemu-utils qemu-storage-daemon:qemu-system-common systemd-analyze:systemd libnbd.so.0:libnbd0
	@tools/need.sh gcc:gcc /usr/include/stdlib.h:libc6-dev cockpit-bridge:cockpit-bridge
	@mkdir -p $(BUILD)
	@flock $(BUILD)/.demo.lock $(MAKE) --no-print-directory build fakes
	CGO_ENABLED=1 $(GOBUILD) -o $(BUILD)/simulated ./test/demo/simulated

WITH_WS = COCKPIT_WS=$$(tools/unpack.sh $(BUILD)/unpacked cockpit-ws cockpit-ws) && export COCKPIT_WS
PORT ?= 9099
demo-web: web-stage
	@$(WITH_WS) && test/demo/web.sh $(BUILD) $(PORT)

# SCREENSHOTS=DIR saves a picture of each view.
test-web: check-web web-stage
	@tools/need.sh "$${CHROMIUM:-chromium}:chromium"
	$(WITH_WS) && export BUILD=$(abspath $(BUILD)) && $(NPX) tsx --test --test-concurrency=2 --test-reporter=spec test/*.test.ts
check-web: cockpit/src/api/schema.d.ts
	$(NPX) prettier --check .
	$(NPX) tsc
	$(NPX) eslint --max-warnings 0
packages-web: web
	@tools/packages-web.sh '$(BUILD)' '$(VERSION)' '$(GO)'

include tools/e2e.mk

.PHONY: check
check: check-format check-lines check-lint check-scripts check-modules check-units check-docs check-man check-alerts check-vulnerabilities
	@echo "check: ok"

.PHONY: check-format
check-format: setup
	@out=$$($(TOOL) gofumpt -l cmd hooks internal packaging sql test) || exit 1; \
	if [ -n "$$out" ]; then printf 'not formatted, run make format:\n%s\n' "$$out" >&2; exit 1; fi

.PHONY: format
format: setup
	$(TOOL) gofumpt -w cmd hooks internal packaging sql test

# Older lines may be longer, until they change. The linter compares with this commit.
LONG_LINES_UNTIL := 870903b4
.PHONY: check-lines
check-lines: LLL = run --enable-only lll --new-from-rev $(LONG_LINES_UNTIL)
check-lines: setup
	@if git cat-file -e $(LONG_LINES_UNTIL) 2>/dev/null; then \
		lint=$$($(TOOL) -n golangci-lint) && $$lint $(LLL) && cd $(PROVIDER) && CGO_ENABLED=0 $$lint $(LLL); \
	else echo "check-lines: skipped: the git history is not available"; fi

.PHONY: check-lint
check-lint: setup
	$(TOOL) golangci-lint run
	lint=$$($(TOOL) -n golangci-lint) && cd $(PROVIDER) && CGO_ENABLED=0 $$lint run

.PHONY: check-scripts
check-scripts:
	@command -v shellcheck >/dev/null || { echo "shellcheck is not installed; run: apt-get install shellcheck" >&2; exit 1; }
	@find . \( -path ./.git -o -path './$(BUILD)' -o -path ./build -o -name node_modules \) -prune -o -type f -size -256k \
		-exec awk 'FNR == 1 && (/^#!.*[\/ ](ba|da)?sh/ || FILENAME ~ /\.(ba)?sh$$/) { print FILENAME } { nextfile }' {} + | \
		xargs -r shellcheck --external-sources --source-path=SCRIPTDIR
	@shellcheck --shell=sh packaging/rpm/post packaging/rpm/preun packaging/rpm/postun

.PHONY: check-modules
check-modules: setup
	$(GO) mod verify
	$(GO) mod tidy -diff
	cd $(PROVIDER) && $(GO) mod tidy -diff

# systemd-analyze needs the programs that the units run, so this checks a scratch installation.
.PHONY: check-units
check-units: build
	@if command -v systemd-analyze >/dev/null; then tools/check-units.sh '$(BUILD)/root'; \
	else echo "check-units: skipped: systemd-analyze is not installed"; fi

.PHONY: docs
docs: setup
	tools/list-types.sh >internal/command/all/types.go
	tools/changelog-page.sh >CHANGELOG.md
	$(GO) run ./internal/cli/gendocs packaging
	UPDATE=1 $(GO) test -vet=off -count=1 ./test/openapi
	UPDATE=1 $(GO) test -vet=off -count=1 -run '^Test(Reference|Docs)$$' ./internal/base/alarm ./internal/service/check
	cd $(PROVIDER) && UPDATE=1 CGO_ENABLED=0 $(GO) test -vet=off -count=1 -run '^TestReference$$' .

.PHONY: check-docs
check-docs: setup
	@tools/list-types.sh | cmp -s - internal/command/all/types.go || { echo "the list of command types is outdated; run make docs" >&2; exit 1; }
	@tools/changelog-page.sh | cmp -s - CHANGELOG.md || { echo "CHANGELOG.md is outdated; run make docs" >&2; exit 1; }
	@$(GO) run ./internal/cli/gendocs -check packaging

.PHONY: check-man
check-man:
	@if command -v groff >/dev/null; then \
		for page in packaging/man/*.[58]; do out=$$(groff -man -Tutf8 -ww -z "$$page" 2>&1); \
		[ -z "$$out" ] || { echo "$$out" >&2; exit 1; }; done; \
	else echo "check-man: skipped: groff is not installed"; fi

.PHONY: check-alerts
check-alerts:
	@promtool=$$(tools/unpack.sh $(BUILD)/unpacked promtool promtool prometheus) && cd packaging/prometheus && \
		"$$promtool" check rules virtlvm.rules.yml && "$$promtool" test rules rules_test.yml

.PHONY: check-vulnerabilities
check-vulnerabilities: setup
	@tools/vulncheck.sh $(TOOL) govulncheck

# VERSION and MAINTAINER can be overridden; see tools/packages.sh.
.PHONY: packages
packages: build
	@tools/need.sh objdump:binutils gzip:gzip
	@tools/packages.sh '$(BUILD)' '$(VERSION)' '$(GO)'

# The provider is a module of its own.
.PHONY: provider packages-provider
provider:
	@tools/check-go.sh '$(GO)'
	cd $(PROVIDER) && CGO_ENABLED=0 $(GOBUILD) -o $(abspath $(BUILD))/terraform-provider-virtlvm .
packages-provider: provider
	@tools/packages-provider.sh '$(BUILD)' '$(VERSION)' '$(GO)'

# The libvirt hook goes where libvirt's AppArmor and SELinux profiles let it run; see
# packaging/install-hook.sh. An existing configuration is kept.
.PHONY: install
install: build install-files

# The parts of install that need no compiler.
.PHONY: install-files
install-files:
	install -D -m 0755 $(BUILD)/virtlvmd $(DESTDIR)$(sbindir)/virtlvmd
	install -D -m 0755 $(BUILD)/virtlvm $(DESTDIR)$(bindir)/virtlvm
	install -D -m 0755 $(BUILD)/hook/qemu $(DESTDIR)/usr/lib/virtlvm/qemu
	install -D -m 0755 packaging/install-hook.sh $(DESTDIR)/usr/lib/virtlvm/install-hook
	install -D -m 0755 $(BUILD)/virtlvm-gate $(DESTDIR)$(sbindir)/virtlvm-gate
	install -D -m 0755 packaging/remove-gate.sh $(DESTDIR)/usr/lib/virtlvm/remove-gate
	install -D -m 0644 -t $(DESTDIR)/usr/lib/virtlvm/gate systemd/gate/virtlockd.service.conf systemd/gate/virtlockd.socket.conf
	packaging/install-hook.sh $(BUILD)/hook/qemu $(DESTDIR)$(hooksdir)
	install -D -m 0644 -t $(DESTDIR)$(unitdir) systemd/virtlvmd.service systemd/virtlvmd.socket systemd/virtlvmd-ro.socket systemd/virtlvmd-peer.socket
	install -D -m 0644 -t $(DESTDIR)$(unitdir) systemd/virtlvm-backup@.service systemd/virtlvm-backup@.timer
	install -D -m 0644 -t $(DESTDIR)$(unitdir)/libvirtd.service.d systemd/libvirtd.service.d/50-virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)$(unitdir)/virtqemud.service.d systemd/virtqemud.service.d/50-virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)$(unitdir) systemd/virtlvm-watchdog.service systemd/virtlvm-shutdown.service
	install -D -m 0644 -t $(DESTDIR)$(unitdir)/wdmd.service.d systemd/wdmd.service.d/50-virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)/usr/lib/sysctl.d packaging/sysctl.d/50-virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)$(sysconfdir)/needrestart/conf.d packaging/needrestart/virtlvm.conf
	install -D -m 0644 packaging/sysusers.d/virtlvm.conf $(DESTDIR)/usr/lib/sysusers.d/virtlvm.conf
	install -D -m 0644 packaging/tmpfiles.d/virtlvm.conf $(DESTDIR)/usr/lib/tmpfiles.d/virtlvm.conf
	install -D -m 0644 -t $(DESTDIR)/usr/lib/udev/rules.d packaging/udev/99-virtlvm.rules
	install -D -m 0644 -t $(DESTDIR)$(mandir)/man8 packaging/man/virtlvm.8 packaging/man/virtlvmd.8
	install -D -m 0644 -t $(DESTDIR)$(mandir)/man5 packaging/man/virtlvm.toml.5
	install -D -m 0644 -t $(DESTDIR)/usr/share/virtlvm/prometheus packaging/prometheus/virtlvm.rules.yml
	install -D -m 0644 -t $(DESTDIR)/usr/share/virtlvm/ansible packaging/ansible/rolling-update.yml
	install -D -m 0755 -t $(DESTDIR)/usr/share/virtlvm/ansible packaging/ansible/inventory
	tools/install-docs.sh $(DESTDIR)$(docdir)
	install -D -m 0644 packaging/completion/virtlvm.bash $(DESTDIR)$(bashdir)/virtlvm
	install -D -m 0644 packaging/completion/_virtlvm $(DESTDIR)$(zshdir)/_virtlvm
	test -e $(DESTDIR)$(sysconfdir)/virtlvm/virtlvm.toml || \
		install -D -m 0644 packaging/virtlvm.toml $(DESTDIR)$(sysconfdir)/virtlvm/virtlvm.toml
	@[ -n '$(DESTDIR)' ] || sed 's/^/    /' packaging/after-install

.PHONY: clean
clean:
	rm -rf $(BUILD)
