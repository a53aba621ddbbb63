# make build      Build the hook, the gate, the daemon and the CLI in build/
# make install    Install as root, or into DESTDIR
# make packages   Build the .deb and the .rpm in build/packages; also packages-web and packages-provider
# make demo       Start, migrate and automatically restart a guest on two simulated hosts (no root needed)
# make demo-web   Serve the Cockpit page for two simulated hosts
# make docs       Regenerate the references, man pages, OpenAPI schemas, CHANGELOG.md and the list of command types
# make check      Check formatting, linters, scripts, vulnerabilities, modules and man pages
# make test       Run the tests that need neither root nor virtual machines
# make test-web   Lint and type-check the Cockpit page, and test it in Chromium
# make release-check   Run what a release requires (as root)
# make explore    Run the other tests for DURATION (1h), least recently run first and with new seeds (as root)
# make sim        Run random schedules on simulated hosts; also admin, hostile, powercuts, fuzz and mutants
# make e2e-core   Run the scenarios of CI on container hosts with Debian 12 and 13 (as root)
# make e2e-SUITE  Run one end-to-end suite, such as e2e-smoke; e2e-emulated runs those that need emulated hosts
# make bench      Measure overhead, concurrent starts and memory on fakes; bench-io measures QEMU's block layer
# make scale         Run a cluster of the largest supported size on simulated hosts
# make bench-growth  Measure how the processor time of commands grows with the number of guests
#
# The files in tools/make define the targets for tests, checks, packages and the Cockpit page, and describe their variables.

SHELL := /bin/bash
.DELETE_ON_ERROR:

GO    ?= $(or $(shell command -v go),$(wildcard /usr/local/go/bin/go),go)
BUILD ?= build

# Nothing here depends on the git history, so that an archive or a shallow clone builds the same packages.
VERSION ?= $(file <VERSION)
COMMIT  ?= $(shell tools/commit.sh)
LDFLAGS := -s -w -X virtlvm/internal/base/version.Version=$(VERSION) -X virtlvm/internal/base/version.Commit=$(COMMIT)
# With the same flags, the programs, the tests and the linters share the build cache, also between checkouts.
export GOFLAGS += -trimpath -buildvcs=false
GOBUILD := $(GO) build -ldflags '$(LDFLAGS)'
DRIVER_FLAGS := -std=gnu11 -O2 -Wall -Wextra -fPIC -shared -s -fstack-protector-strong -D_FORTIFY_SOURCE=2 -Wl,-z,relro,-z,now
SAY := $(CURDIR)/tools/announce.sh
PROVIDER := cmd/terraform-provider-virtlvm

# The tools are pinned in tools/go.mod and built from source: nothing is installed.
TOOL := $(GO) tool -modfile=tools/go.mod

.PHONY: help
help:
	@sed -n 's/^# make /make /p' Makefile

.PHONY: build
build: setup
	@$(SAY) "building the hook" env CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/hook/qemu ./hooks/qemu
	@$(SAY) "building the CLI" env CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/virtlvm ./cmd/virtlvm
	@$(SAY) "building the gate" env CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/virtlvm-gate ./cmd/virtlvm-gate
	@$(SAY) "building the lock driver" gcc $(DRIVER_FLAGS) -o $(BUILD)/hook/lockd.so hooks/lock-driver/lockd.c -ldl
	@$(SAY) "building the daemon; SQLite takes a few minutes the first time" \
		env CGO_ENABLED=1 $(GOBUILD) -o $(BUILD)/virtlvmd ./cmd/virtlvmd

# Report missing prerequisites before they cause an obscure build failure.
.PHONY: setup
setup:
	@tools/check-go.sh '$(GO)'
	@command -v gcc >/dev/null || { echo "gcc is required to build SQLite for the daemon; run: apt-get install gcc libc6-dev" >&2; exit 1; }
	@GOPROXY=off $(GO) mod download 2>/dev/null || $(SAY) "downloading the Go modules" $(GO) mod download || \
		{ echo "cannot download the Go modules; check the network and GOPROXY ($$($(GO) env GOPROXY))" >&2; exit 1; }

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
	@$(SAY) "building the simulated SAN" env CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/sanfake ./test/san/sanfake
	@$(SAY) "building the simulated libvirt" env CGO_ENABLED=0 $(GOBUILD) -o $(BUILD)/fakevirt ./test/fakevirt/fakevirt

.PHONY: docs
docs: setup
	tools/list-types.sh >internal/command/all/types.go
	tools/changelog-page.sh >CHANGELOG.md
	tools/changelog-page.sh earlier >docs/reference/releases/earlier.md
	$(GO) run ./internal/cli/gendocs packaging
	UPDATE=1 $(GO) test -vet=off -count=1 ./test/openapi
	UPDATE=1 $(GO) test -vet=off -count=1 -run '^Test(Reference|Docs)$$' ./internal/base/alarm ./internal/base/model ./internal/service/check
	cd $(PROVIDER) && UPDATE=1 CGO_ENABLED=0 $(GO) test -vet=off -count=1 -run '^TestReference$$' .

.PHONY: clean
clean:
	rm -rf $(BUILD)

include $(wildcard tools/make/*.mk)
