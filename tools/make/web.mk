# The Cockpit page. Only these targets need Node.js.

NPX := cd cockpit && npx --no --

# Debian's nodejs is too old, so need.sh cannot supply it.
.PHONY: need-node
need-node:
	@found=$$(node --version 2>/dev/null) || found=none; \
	case $$found in v2[6-9].* | v[3-9][0-9].*) ;; *) \
		echo "the Cockpit page needs Node.js 26 or later (found: $$found); install it from https://nodejs.org/en/download" >&2; exit 1 ;; \
	esac
cockpit/node_modules: cockpit/package.json cockpit/package-lock.json | need-node
	cd cockpit && npm ci
	@touch $@
cockpit/src/api/schema.d.ts: docs/openapi.yaml cockpit/node_modules
	$(NPX) openapi-typescript ../$< --default-non-nullable=false -o ../$@

.PHONY: web web-stage demo-web test-web check-web packages-web
web: cockpit/node_modules
	cd cockpit && node build.ts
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
	$(WITH_WS) && export BUILD=$(abspath $(BUILD)) && cd cockpit && node --test --test-concurrency=2 --test-reporter=spec test/*.test.ts
# tsc is TypeScript 7. It lacks the API that typescript-eslint and openapi-typescript use, so package.json gives them TypeScript 6.
check-web: cockpit/src/api/schema.d.ts
	$(NPX) prettier --check .
	$(NPX) tsc
	$(NPX) eslint --max-warnings 0
packages-web: web
	@tools/packages-web.sh '$(BUILD)' '$(VERSION)' '$(GO)'
