# The standard linters and a few more that find defects; the layers of ARCHITECTURE.md are
# enforced by depguard. Run by `make check-lint`.
version: "2"

run:
  timeout: 30m
  build-tags: [e2e]

linters:
  default: standard
  enable:
    - bodyclose
    - depguard
    - errorlint
    - gosec
    - misspell
    - nolintlint
    - revive
    - unparam
  settings:
    depguard:
      # A package may import what stands to the right of it, never back:
      #   hooks/qemu                -> spool -> api
      #   cmd/virtlvm  -> cli       -> client, config, leaselost, setup (-> lvm, lease), peer, relay -> run -> api, model, version
      #   cmd/virtlvmd -> daemon    -> check, server -> locks, kinds -> command, engine
      #     -> backend, virt, lvm, lease, domain, guests, store, spool, config, peer (-> relay), watch
      #     -> run -> api, model, version
      # In lax mode the longest prefix wins, so `allow` opens holes in `deny`.
      rules:
        ground:
          files: ["**/internal/api/*.go", "**/internal/model/*.go", "**/internal/version/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd]
        hook:
          files: ["**/hooks/**/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, virtlvm/hooks/qemu, virtlvm/internal/api, virtlvm/internal/spool]
        spool:
          files: ["**/internal/spool/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, virtlvm/internal/api]
        atomicfile:
          files: ["**/internal/atomicfile/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, github.com/google/renameio/v2]
        config:
          files: ["**/internal/config/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, github.com/pelletier/go-toml/v2, virtlvm/internal/api, virtlvm/internal/cli/parse, virtlvm/internal/capacity]
        client:
          files: ["**/internal/client/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, virtlvm/internal/api, virtlvm/internal/version]
        cli:
          files: ["**/internal/cli/*.go", "**/cmd/virtlvm/*.go", "!$test"]
          list-mode: lax
          deny: &layers
            - {pkg: virtlvm, desc: "a layer reaches back or aside; see ARCHITECTURE.md"}
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/cli
            - virtlvm/internal/client
            - virtlvm/internal/config
            - virtlvm/internal/leaselost
            - virtlvm/internal/lvm
            - virtlvm/internal/model
            - virtlvm/internal/peer
            - virtlvm/internal/relay
            - virtlvm/internal/run
            - virtlvm/internal/setup
            - virtlvm/internal/version
        setup:
          files: ["**/internal/setup/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/atomicfile, virtlvm/internal/config, virtlvm/internal/lease, virtlvm/internal/lvm, virtlvm/internal/peer, virtlvm/internal/relay, virtlvm/internal/run]
        relay:
          files: ["**/internal/relay/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/run]
        peer:
          files: ["**/internal/peer/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/model, virtlvm/internal/relay, virtlvm/internal/run]
        gendocs:
          files: ["**/internal/gendocs/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/cli]
        leaselost:
          files: ["**/internal/leaselost/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/lvm, virtlvm/internal/run]
        run:
          files: ["**/internal/run/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/model]
        adapters:
          files:
            - "**/internal/backend/*.go"
            - "**/internal/dlm/*.go"
            - "**/internal/domain/*.go"
            - "**/internal/guests/*.go"
            - "**/internal/lease/*.go"
            - "**/internal/lvm/*.go"
            - "**/internal/store/*.go"
            - "**/internal/virt/*.go"
            - "!$test"
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/atomicfile, virtlvm/internal/directio, virtlvm/internal/model, virtlvm/internal/run, virtlvm/sql]
        engine:
          files: ["**/internal/engine/**", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/capacity
            - virtlvm/internal/api
            - virtlvm/internal/dlm
            - virtlvm/internal/domain
            - virtlvm/internal/guests
            - virtlvm/internal/lease
            - virtlvm/internal/lvm
            - virtlvm/internal/model
            - virtlvm/internal/run
            - virtlvm/internal/storage
            - virtlvm/internal/store
            - virtlvm/internal/batch
            - virtlvm/internal/chain # engine/volume searches the guest records before it removes a volume
            - virtlvm/internal/record
            - virtlvm/internal/registration
            - virtlvm/internal/engine
        engine-message:
          files: ["**/internal/engine/message/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
        engine-env:
          files: ["**/internal/engine/env/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
        engine-health:
          files: ["**/internal/engine/health/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
        engine-hold:
          files: ["**/internal/engine/hold/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
        engine-executor:
          files: ["**/internal/engine/executor/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
        engine-locking:
          files: ["**/internal/engine/locking/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
        engine-inventory:
          files: ["**/internal/engine/inventory/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
        engine-handoff:
          files: ["**/internal/engine/handoff/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/inventory
        engine-layers:
          files: ["**/internal/engine/layers/*.go", "**/internal/engine/growth/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/handoff
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/inventory
        engine-activation:
          files: ["**/internal/engine/activation/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/layers
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/engine/handoff
        engine-pool:
          files: ["**/internal/engine/pool/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/engine/handoff
            - virtlvm/internal/engine/activation
        engine-lifecycle:
          files: ["**/internal/engine/lifecycle/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/layers
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/engine/handoff
            - virtlvm/internal/engine/activation
            - virtlvm/internal/engine/pool
        engine-migration:
          files: ["**/internal/engine/migration/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/growth
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/engine/handoff
            - virtlvm/internal/engine/activation
            - virtlvm/internal/engine/lifecycle
        engine-volume:
          files: ["**/internal/engine/volume/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/engine/handoff
            - virtlvm/internal/engine/activation
        engine-status:
          files: ["**/internal/engine/status/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/engine, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/engine/message
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/engine/hold
            - virtlvm/internal/engine/executor
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/engine/handoff
            - virtlvm/internal/engine/activation
            - virtlvm/internal/engine/lifecycle
            - virtlvm/internal/engine/migration
            - virtlvm/internal/engine/volume
        migration:
          files: ["**/internal/gueststate/*.go", "**/internal/prereq/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/atomicfile, virtlvm/internal/api, virtlvm/internal/domain, virtlvm/internal/gueststate, virtlvm/internal/model]
        placement:
          files: ["**/internal/placement/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/atomicfile, virtlvm/internal/api, virtlvm/internal/domain, virtlvm/internal/gueststate, virtlvm/internal/prereq]
        registration:
          files: ["**/internal/registration/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/gueststate, virtlvm/internal/lease, virtlvm/internal/model]
        registry:
          files: ["**/internal/registry/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/atomicfile
            - virtlvm/internal/api
            - virtlvm/internal/domain
            - virtlvm/internal/engine
            - virtlvm/internal/guests
            - virtlvm/internal/gueststate
            - virtlvm/internal/lease
            - virtlvm/internal/lookup
            - virtlvm/internal/lvm
            - virtlvm/internal/model
            - virtlvm/internal/record
            - virtlvm/internal/registration
        lookup:
          files: ["**/internal/lookup/*.go", "**/internal/definition/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/domain
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/guests
            - virtlvm/internal/gueststate
            - virtlvm/internal/lookup
            - virtlvm/internal/model
            - virtlvm/internal/registration
        ha:
          files: ["**/internal/ha/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/health
            - virtlvm/internal/lease
            - virtlvm/internal/model
            - virtlvm/internal/placement
            - virtlvm/internal/registration
        storage:
          files: ["**/internal/storage/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/directio, virtlvm/internal/domain, virtlvm/internal/lvm, virtlvm/internal/model]
        kinds:
          files: ["**/internal/kinds/**", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/backupdir
            - virtlvm/internal/capacity
            - virtlvm/internal/chain
            - virtlvm/internal/definition
            - virtlvm/internal/diskbackup
            - virtlvm/internal/lookup
            - virtlvm/internal/record
            - virtlvm/internal/registration
            - virtlvm/internal/engine/activation
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/engine/migration
            - virtlvm/internal/api
            - virtlvm/internal/backend
            - virtlvm/internal/command
            - virtlvm/internal/gueststate
            - virtlvm/internal/placement
            - virtlvm/internal/prereq
            - virtlvm/internal/kinds
            - virtlvm/internal/jobstep
            - virtlvm/internal/qemuimg
            - virtlvm/internal/hostfile
            - virtlvm/internal/imagefile
            - virtlvm/internal/domain
            - virtlvm/internal/guests
            - virtlvm/internal/lvm
            - virtlvm/internal/model
            - virtlvm/internal/run
            - virtlvm/internal/lease
            - virtlvm/internal/storage
            - virtlvm/internal/virt
        kinds-kit:
          files: ["**/internal/kinds/kit/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/kinds, desc: "only lower layers; see ARCHITECTURE.md"}]
        kinds-volume:
          files: ["**/internal/kinds/volume/*.go", "**/internal/kinds/clone/*.go", "**/internal/kinds/hosting/*.go", "**/internal/kinds/membership/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/kinds, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/kinds/kit
        kinds-backup:
          files: ["**/internal/kinds/backup/*.go", "**/internal/kinds/importer/*.go", "**/internal/kinds/restore/*.go", "**/internal/kinds/snapshot/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/kinds, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/kinds/kit
        kinds-guest:
          files: ["**/internal/kinds/guest/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/kinds, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/kinds/kit
        kinds-migrate:
          files: ["**/internal/kinds/migrate/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/kinds, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/kinds/kit
            - virtlvm/internal/kinds/guest
        kinds-move:
          files: ["**/internal/kinds/move/*.go", "!$test"]
          list-mode: lax
          deny: [{pkg: virtlvm/internal/kinds, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/kinds/kit
            - virtlvm/internal/kinds/guest
            - virtlvm/internal/kinds/migrate
        derive:
          files: ["**/internal/domain/derive/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/domain, virtlvm/internal/model, virtlvm/internal/api]
        qemuimg:
          files: ["**/internal/qemuimg/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/domain
            - virtlvm/internal/run
            - virtlvm/internal/storage
        hostfile:
          files: ["**/internal/hostfile/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/run]
        imagefile:
          files: ["**/internal/imagefile/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/hostfile, virtlvm/internal/qemuimg, virtlvm/internal/run, virtlvm/internal/storage]
        backupdir:
          files: ["**/internal/backupdir/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/gueststate
            - virtlvm/internal/hostfile
            - virtlvm/internal/imagefile
            - virtlvm/internal/qemuimg
            - virtlvm/internal/storage
        capacity:
          files: ["**/internal/capacity/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/model
        chain:
          files: ["**/internal/chain/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/gueststate
            - virtlvm/internal/model
        diskbackup:
          files: ["**/internal/diskbackup/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/backupdir
            - virtlvm/internal/gueststate
            - virtlvm/internal/hostfile
            - virtlvm/internal/qemuimg
            - virtlvm/internal/run
            - virtlvm/internal/storage
            - virtlvm/internal/virt
        record:
          files: ["**/internal/record/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/directio
            - virtlvm/internal/engine/activation
            - virtlvm/internal/engine/inventory
            - virtlvm/internal/lvm
            - virtlvm/internal/model
            - virtlvm/internal/storage
        storagedaemon:
          files: ["**/internal/storagedaemon/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/hostfile
        thin:
          files: ["**/internal/thin/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/capacity
            - virtlvm/internal/domain
            - virtlvm/internal/engine/env
            - virtlvm/internal/engine/growth
            - virtlvm/internal/guests
            - virtlvm/internal/model
            - virtlvm/internal/storage
            - virtlvm/internal/virt
        jobstep:
          files: ["**/internal/jobstep/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/backupdir
            - virtlvm/internal/diskbackup
            - virtlvm/internal/qemuimg
            - virtlvm/internal/api
            - virtlvm/internal/backend
            - virtlvm/internal/hostfile
            - virtlvm/internal/imagefile
            - virtlvm/internal/model
            - virtlvm/internal/virt
        locks:
          files: ["**/internal/locks/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/lease, virtlvm/internal/model]
        command:
          files: ["**/internal/command/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/internal/api, virtlvm/internal/model, virtlvm/internal/store]
        watch:
          files: ["**/internal/watch/*.go", "!$test"]
          list-mode: lax
          deny: *layers
        check:
          files: ["**/internal/check/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow:
            - virtlvm/internal/capacity
            - virtlvm/internal/engine/activation
            - virtlvm/internal/engine/locking
            - virtlvm/internal/engine/status
            - virtlvm/internal/api
            - virtlvm/internal/dlm
            - virtlvm/internal/domain
            - virtlvm/internal/guests
            - virtlvm/internal/lease
            - virtlvm/internal/lvm
            - virtlvm/internal/model
            - virtlvm/internal/peer
            - virtlvm/internal/run
            - virtlvm/internal/version
        server:
          files: ["**/internal/server/*.go", "!$test"]
          list-mode: lax
          deny: *layers
          allow: [virtlvm/docs, virtlvm/internal/api, virtlvm/internal/model]
        programs-never-imported:
          files: ["$all", "!$test", "!**/cmd/**/*.go", "!**/test/demo/simulated/*.go"]
          list-mode: lax
          deny:
            - {pkg: virtlvm/cmd, desc: "programs are not imported"}
            - {pkg: virtlvm/internal/daemon, desc: "only cmd/virtlvmd wires the daemon"}
        test-code-in-tests:
          files: ["$all", "!$test", "!**/setuptest/*.go", "!**/test/**/*.go", "!**/runtest/*.go", "!**/backendtest/*.go"]
          list-mode: lax
          deny:
            - {pkg: virtlvm/internal/engine/enginetest, desc: "test code stays in tests"}
            - {pkg: virtlvm/test, desc: "test code stays in tests"}
            - {pkg: github.com/stretchr/testify, desc: "test code stays in tests"}
            - {pkg: github.com/rogpeppe/go-internal, desc: "test code stays in tests"}
            - {pkg: pgregory.net/rapid, desc: "test code stays in tests"}
        sqlite:
          files: ["$all", "!**/internal/store/*.go"]
          list-mode: lax
          deny:
            - {pkg: github.com/mattn/go-sqlite3, desc: "the database is internal/store's alone"}
    gosec:
      excludes:
        - G104 # unchecked errors: errcheck, which knows which may be
        - G204 # running programs is the job; internal/run is the one door
        - G304 # paths come from the configuration and from libvirt, read as root
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: exported
        - name: package-comments
        - name: receiver-naming
        - name: unused-parameter
        - name: var-naming
    staticcheck:
      checks: ["all", "-ST1000"] # package comments: revive
  exclusions:
    generated: lax
    presets: [std-error-handling]
    rules:
      - path: _test\.go
        linters: [gosec]
      - path: ^test/
        linters: [gosec]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

formatters:
  enable: [gofumpt]
  settings:
    gofumpt:
      module-path: virtlvm
