# Formatting, linters and other static checks.

# The linter caches its findings with absolute paths, and reads their nolint comments from there. A cache that is shared
# with another checkout would report that one's files, even after its removal.
export GOLANGCI_LINT_CACHE := $(abspath $(BUILD))/lint-cache
# Go's shared cache likewise has the output of cgo with absolute paths. A flag without effect keeps it apart for each checkout.
CGO_PACKAGES := $(addprefix virtlvm/internal/backup/,nbd guestfs)
check-lines check-lint: export GOFLAGS += $(CGO_PACKAGES:%=-gcflags=%=-D=$(firstword $(shell pwd | cksum)))

.PHONY: check
check: check-format check-style check-lines check-lint check-driver check-scripts check-modules check-units check-docs check-man check-alerts check-vulnerabilities
	@echo "check: ok"

.PHONY: check-format
check-format: setup
	@out=$$($(TOOL) gofumpt -l cmd hooks internal packaging sql test) || exit 1; \
	if [ -n "$$out" ]; then printf 'not formatted, run make format:\n%s\n' "$$out" >&2; exit 1; fi

.PHONY: format
format: setup
	$(TOOL) gofumpt -w cmd hooks internal packaging sql test
	$(GO) test -vet=off -count=1 ./test/layers -run '^TestStyleOnlyImproves$$' -style.lower

# Older code has multiple assignments and unnamed long conditions; no package may gain one.
.PHONY: check-style
check-style: setup
	$(GO) test -vet=off ./test/layers -run '^TestStyleOnlyImproves$$'

# Older lines may be longer, until they change. The linter compares with this commit. Keep it recent: across too many
# added and deleted files, git stops detecting renames, and the lines of a moved file count as new.
LONG_LINES_UNTIL := ffe1012d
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

.PHONY: check-driver
check-driver: setup
	gcc $(DRIVER_FLAGS) -Werror -fanalyzer -o /dev/null hooks/lock-driver/lockd.c -ldl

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

.PHONY: check-docs
check-docs: setup
	@tools/list-types.sh | cmp -s - internal/command/all/types.go || { echo "the list of command types is outdated; run make docs" >&2; exit 1; }
	@tools/changelog-page.sh | cmp -s - CHANGELOG.md || { echo "CHANGELOG.md is outdated; run make docs" >&2; exit 1; }
	@tools/changelog-page.sh earlier | cmp -s - docs/reference/releases/earlier.md || { echo "earlier.md is outdated; run make docs" >&2; exit 1; }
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
