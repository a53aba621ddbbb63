# The end-to-end targets of the Makefile. test/e2e/run.sh describes their variables.

e2e-%: setup
	test/e2e/run.sh $*

# The suites build these images themselves if they are not cached.
.PHONY: e2e-image
e2e-image:
	SUITE=trixie test/e2e/image/build.sh
	SUITE=bookworm test/e2e/image/build.sh
	SUITE=trixie PROFILE=uml test/e2e/image/build.sh

# Container hosts install nothing on this machine themselves.
.PHONY: e2e-tools
e2e-tools: setup
	@tools/need.sh ssh:openssh-client ip:iproute2 ansible-playbook:ansible-core

# The clusters run at once, because their scenarios mostly wait. Everything that they share is built first.
CORE_PACKAGES := $(abspath $(BUILD))/e2e-core
CORE_CLUSTERS := $(addprefix e2e-core-,trixie bookworm ha files)
CORE_CELLS    := ,backups,running
core_names     = $(shell awk '$$1 ~ /^($(1))$$/ { print $$2 }' test/e2e/core.txt)
.PHONY: e2e-core e2e-core-names $(CORE_CLUSTERS)
e2e-core: e2e-tools e2e-core-names
	test/e2e/new-package.sh $(CORE_PACKAGES)
	@$(MAKE) --no-print-directory -j3 --output-sync $(CORE_CLUSTERS)
e2e-core-names: setup
	@! grep -vE '^(#.*|(trixie|bookworm|ha|files) +Test[^ ]+|)$$' test/e2e/core.txt || { echo "test/e2e/core.txt has invalid lines" >&2; exit 1; }
	@PROFILE=container E2E_LIST=1 test/e2e/run.sh $(call core_names,[a-z]+)
$(CORE_CLUSTERS): e2e-core-%:
	@rm -rf test/e2e/logs/core-$*
	PROFILE=container SUITE=$(or $(filter bookworm,$*),trixie) SHAPES='$(CORE_CELLS)' E2E_PACKAGES=$(CORE_PACKAGES) \
		E2E_LOGS=$(CURDIR)/test/e2e/logs/core-$* test/e2e/run.sh $(call core_names,$*)

# The part of the smoke suite that CI runs on emulated hosts. It needs no second boot.
.PHONY: e2e-quick
e2e-quick: setup
	test/e2e/run.sh TestSmoke/exclusive_start TestSmoke/qcow2_chain

# The part of the san suite that CI runs, with the real LVM and sanlock.
.PHONY: e2e-san-core
e2e-san-core: setup
	test/e2e/run.sh TestSAN/conformance TestSAN/missing_lun TestSAN/frozen_vg

# libvirt's modular daemons, as on Enterprise Linux. The first run compiles them.
.PHONY: e2e-modular
e2e-modular: setup
	PROFILE=container MODULAR=all test/e2e/run.sh platform migrate handoff shapes
	PROFILE=container MODULAR=all E2E_RUN=lost_reply test/e2e/run.sh loss
	PROFILE=container MODULAR=kvm-a test/e2e/run.sh platform migrate

# What make release-check and make explore leave out. The setup and readme suites need unconfigured hosts, and the ha suite three, so each boots its own.
.PHONY: e2e-emulated
e2e-emulated: setup
	test/e2e/run.sh smoke
	test/e2e/run.sh setup
	test/e2e/run.sh readme
	E2E_REST=1 test/e2e/run.sh migrate handoff locks volumes adopt thin regression reboot times conformance
	E2E_REST=1 test/e2e/run.sh storage stock
	E2E_RUN=lost_reply test/e2e/run.sh loss
	E2E_RUN=selftest test/e2e/run.sh platform
	E2E_REST=1 test/e2e/run.sh ha

# Other platforms; see docs/reference/support.md.
.PHONY: e2e-releases e2e-hardware e2e-svm e2e-iscsi e2e-dlm e2e-rhel e2e-selinux e2e-testing
e2e-releases: setup
	PROFILE=container BOOKWORM=kvm-a test/e2e/run.sh releases
e2e-hardware: setup
	PROFILE=iscsi SUITE=bookworm test/e2e/run.sh hardware
e2e-svm: setup
	PROFILE=svm SUITE=bookworm test/e2e/run.sh TestPlatform/selftest
e2e-iscsi: setup
	PROFILE=iscsi test/e2e/run.sh smoke migrate paths
	PROFILE=iscsi E2E_RUN=luns test/e2e/run.sh storage
e2e-dlm: setup
	PROFILE=dlm test/e2e/run.sh dlm
e2e-rhel: setup
	PROFILE=rhel test/e2e/run.sh smoke rhel
e2e-selinux: setup
	PROFILE=selinux test/e2e/run.sh selinux
e2e-testing: setup
	SUITE=testing test/e2e/run.sh smoke migrate
