# Tests and benchmarks that need no real host. See docs/development/testing.md.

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
test-cluster:
	@$(SAY) "building and running the tests on simulated hosts, which take several minutes" \
		$(GOTEST) ./test/cluster/... -sweeps.sample -rapid.seed=1
test-units:
	@$(SAY) "building and running the unit tests" \
		$(GOTEST) $$($(GO) list ./... | grep -vxE 'virtlvm/(test/cluster(/.*)?|test/demo|packaging)')
test-provider:
	@cd $(PROVIDER) && $(SAY) "building and running the tests of the provider" env CGO_ENABLED=0 $(GOTEST) .
test-programs:
	$(GOTEST) ./test/demo ./packaging
# The race detector takes several times as long, so this repeats only the most concurrent packages. make explore has the others.
RACE_CLUSTER := $(addprefix ./test/cluster/,locking hosts)
test-race:
	GORACE="$(GORACE) atexit_sleep_ms=0" $(GOTEST) -race $(RACE_CLUSTER) -sweeps.skip -rapid.seed=1
	GORACE="$(GORACE) atexit_sleep_ms=0" $(GOTEST) -race ./internal/base/... ./internal/command ./internal/daemon ./internal/peer/...

.PHONY: release-check
release-check:
	tools/release-check.sh

# ONLY=REGEX selects tests. explore-list prints the latest result of each.
DURATION ?= 1h
.PHONY: explore explore-list
explore: test-tools e2e-tools
explore explore-list: setup
	@$(GO) build -o $(BUILD)/explore ./test/explore
	@exec $(BUILD)/explore -only '$(value ONLY)' $(if $(filter explore,$@),-for '$(DURATION)',-list)

# Runs SCHEDULES schedules with two hosts and as many with more hosts, then a quarter as many
# with claims, without the gate and with long-running commands, and HA_SCHEDULES with automatic restart. A quarter of the
# schedules list VGs with lvs; SIMFLAGS=-sim.listing=lvs or =direct selects one source. To replay a failure, use
# make sim SIMFLAGS=-rapid.seed=N or SIMFLAGS=-rapid.failfile=FILE.
SCHEDULES ?= 1000
HA_SCHEDULES ?= $(SCHEDULES)
SIM := $(GO) test -count=1 -vet=off -timeout 3h -v ./test/cluster/random $(SIMFLAGS)
.PHONY: sim
sim: test-tools
	$(SIM) -run '^Test(Sim|Scenarios(Inside)?)$$' -rapid.checks=$(SCHEDULES)
	$(SIM) -run '^Test(SimClaims|SimWithoutGate|RandomKinds)$$' -rapid.checks=$$((($(SCHEDULES) + 3) / 4))
	$(SIM) -run '^TestSimHA$$' -ha.seed=0 -ha.schedules=$(HA_SCHEDULES)

# SEQUENCES sequences from SEED on, in SHARDS processes. REPLAY=SEQUENCE runs one that a failure has printed.
SEQUENCES ?= 1000
SHARDS ?= $(shell nproc)
.PHONY: admin hostile remedies
admin: export ADMIN_TEST = TestAdministrator
hostile: export ADMIN_TEST = TestHostileDay
remedies: export ADMIN_TEST = TestRemedies
admin hostile remedies: test-tools
	$(GO) test -vet=off -c -o $(BUILD)/admin/cluster.test ./test/cluster/random
	@tools/admin.sh '$(abspath $(BUILD))/admin' '$(or $(SEED),1)' '$(SEQUENCES)' '$(SHARDS)' '$(REPLAY)' $(SIMFLAGS)

# KIND=REGEX selects command types. Each runs on up to VARIANTS different guests.
VARIANTS ?= 3
.PHONY: powercuts
powercuts: test-tools
	$(GOTEST) -count=1 ./test/cluster/random -run '^TestPowerCuts$$/$(KIND)' -cuts.variants $(VARIANTS)

# FUZZ=REGEX selects tests. make test runs only their seeds.
FUZZTIME ?= 2m
.PHONY: fuzz
fuzz: setup
	tools/fuzz.sh '$(GO)' '$(FUZZTIME)' '$(FUZZ)'

# One build contains all mutants, and each run selects one.
.PHONY: mutants
mutants: setup
	$(GO) test -count=1 -timeout 2h -run '^Test(Admin|Silent)?Mutants$$' -v ./test/cluster/random -mutants 200

# BENCHFLAGS=-short runs fewer rounds, and -only=PART runs one part.
# Without xmllint, the baseline bash hook parses XML with sed.
.PHONY: bench
bench: setup
	@tools/need.sh xmllint:libxml2-utils || true
	@$(GO) run ./test/bench $(BENCHFLAGS)

# GROWTHFLAGS=-growth.guests=30,150 compares other sizes, and -test.run=TestGrowth/backups runs one part.
.PHONY: bench-growth
bench-growth: test-tools
	$(GO) test -count=1 -vet=off -timeout 3h -v -run '^TestGrowth$$' ./test/cluster/growth -growth $(GROWTHFLAGS)

# SCALEFLAGS='-scale.hosts=4 -scale.guests=40' tries a smaller cluster.
.PHONY: scale
scale: test-tools
	$(GO) test -count=1 -vet=off -timeout 12h -v -run '^TestScale$$' ./test/cluster/growth -scale $(SCALEFLAGS)

# Needs 3 GiB in TMPDIR, on a file system with sparse files of 10 TiB.
.PHONY: bench-io
bench-io: test-tools
	$(GO) test -vet=off -timeout 30m -run '^$$' -bench . -benchtime 1x ./test/benchio
