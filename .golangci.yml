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
    - forbidigo
    - gosec
    - misspell
    - nolintlint
    - revive
    - unparam
  settings:
    errcheck:
      # Return an error, pass it to package tolerate, or give the reason in a nolint comment.
      check-blank: true
      # The preset std-error-handling adds Close, Flush, printing and the removal of files.
      exclude-functions:
        - encoding/json.Marshal # fails only for a type that cannot be encoded
        - io/fs.Glob # fails only for an invalid pattern
        - path/filepath.Glob
        - (*database/sql.Tx).Rollback # follows a commit or another error
    forbidigo:
      forbid: [{pattern: ^sync\.OnceValue, msg: "use package lazy, which survives a simulated kill"}]
    depguard:
      # A group imports only itself and the groups above it in ARCHITECTURE.md.
      # In lax mode the longest prefix wins, so `allow` opens holes in `deny`.
      rules:
        api:
          files: ["**/internal/api/*.go", "**/internal/base/model/*.go", "**/internal/base/version/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd]
        hook:
          files: ["**/hooks/**/*.go", "**/internal/journal/spool/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, virtlvm/hooks/qemu, virtlvm/internal/api, virtlvm/internal/journal/spool]
        base:
          files: ["**/internal/base/**", "!$test"]
          list-mode: lax
          deny: &groups [{pkg: virtlvm/internal, desc: "only earlier groups; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
        san:
          files: ["**/internal/san/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
        libvirt:
          files: ["**/internal/libvirt/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
        disk:
          files: ["**/internal/disk/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
        backup:
          files: ["**/internal/backup/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
            - virtlvm/internal/backup
        peer:
          files: ["**/internal/peer/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
            - virtlvm/internal/backup
            - virtlvm/internal/peer
        journal:
          files: ["**/internal/journal/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
            - virtlvm/internal/backup
            - virtlvm/internal/journal
        config:
          files: ["**/internal/config/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
            - virtlvm/internal/backup
            - virtlvm/internal/config
        engine:
          files: ["**/internal/engine/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
            - virtlvm/internal/backup
            - virtlvm/internal/peer
            - virtlvm/internal/journal
            - virtlvm/internal/config
            - virtlvm/internal/engine
        cluster:
          files: ["**/internal/cluster/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
            - virtlvm/internal/backup
            - virtlvm/internal/peer
            - virtlvm/internal/journal
            - virtlvm/internal/config
            - virtlvm/internal/engine
            - virtlvm/internal/cluster
        command:
          files: ["**/internal/command/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
            - virtlvm/internal/backup
            - virtlvm/internal/peer
            - virtlvm/internal/journal
            - virtlvm/internal/config
            - virtlvm/internal/engine
            - virtlvm/internal/cluster
            - virtlvm/internal/command
        daemon:
          files: ["**/internal/daemon/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/disk
            - virtlvm/internal/backup
            - virtlvm/internal/peer
            - virtlvm/internal/journal
            - virtlvm/internal/config
            - virtlvm/internal/engine
            - virtlvm/internal/cluster
            - virtlvm/internal/command
            - virtlvm/internal/daemon
        client:
          files: ["**/internal/client/**", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/peer/relay
        # The CLI is built without cgo, and reaches the journal and the engine only through the daemon.
        cli:
          files: ["**/internal/cli/**", "**/cmd/virtlvm/*.go", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/san
            - virtlvm/internal/libvirt
            - virtlvm/internal/peer
            - virtlvm/internal/config
            - virtlvm/internal/client
            - virtlvm/internal/cli
        # The layers within the engine.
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
        # The layers within the commands.
        command-core:
          files: ["**/internal/command/*.go", "!$test"]
          list-mode: lax
          deny: *groups
          allow:
            - virtlvm/internal/api
            - virtlvm/internal/base
            - virtlvm/internal/journal
        command-parts:
          files: ["**/internal/command/shared/job/**", "**/internal/command/shared/definition/*.go", "!$test"]
          list-mode: lax
          deny: &commands [{pkg: virtlvm/internal/command/, desc: "only lower layers; see ARCHITECTURE.md"}]
          allow:
            - virtlvm/internal/command/shared/job
        command-deps:
          files: ["**/internal/command/shared/deps/*.go", "!$test"]
          list-mode: lax
          deny: *commands
          allow:
            - virtlvm/internal/command/shared/job
            - virtlvm/internal/command/shared/definition
        command-dest:
          files: ["**/internal/command/shared/dest/*.go", "!$test"]
          list-mode: lax
          deny: *commands
          allow:
            - virtlvm/internal/command/shared/job
            - virtlvm/internal/command/shared/deps
        command-produce:
          files: ["**/internal/command/shared/produce/*.go", "**/internal/command/shared/ingest/*.go", "!$test"]
          list-mode: lax
          deny: *commands
          allow:
            - virtlvm/internal/command/shared/job
            - virtlvm/internal/command/shared/deps
            - virtlvm/internal/command/shared/dest
        command-types:
          files: ["**/internal/command/backup/*.go", "**/internal/command/guest/clone/*.go", "**/internal/command/guest/deletion/*.go", "**/internal/command/guest/*.go", "**/internal/command/hosting/*.go", "**/internal/command/volume/importer/*.go", "**/internal/command/membership/*.go", "**/internal/command/backup/policies/*.go", "**/internal/command/provision/*.go", "**/internal/command/guest/rename/*.go", "**/internal/command/cluster/selftest/*.go", "**/internal/command/snapshot/*.go", "**/internal/command/vg/*.go", "**/internal/command/volume/*.go", "!$test"]
          list-mode: lax
          deny: *commands
          allow:
            - virtlvm/internal/command/shared/job
            - virtlvm/internal/command/shared/definition
            - virtlvm/internal/command/shared/deps
            - virtlvm/internal/command/shared/dest
            - virtlvm/internal/command/shared/produce
            - virtlvm/internal/command/shared/ingest
            - virtlvm/internal/command/shared/vacate
            - virtlvm/internal/command/shared/recovery
        command-restore:
          files: ["**/internal/command/backup/restore/*.go", "!$test"]
          list-mode: lax
          deny: *commands
          allow:
            - virtlvm/internal/command/shared/job
            - virtlvm/internal/command/shared/definition
            - virtlvm/internal/command/shared/deps
            - virtlvm/internal/command/shared/dest
            - virtlvm/internal/command/shared/produce
            - virtlvm/internal/command/provision
        command-vacate:
          files: ["**/internal/command/shared/vacate/*.go", "!$test"]
          list-mode: lax
          deny: *commands
          allow:
            - virtlvm/internal/command/shared/deps
            - virtlvm/internal/command/shared/produce
        command-migrate:
          files: ["**/internal/command/guest/migrate/withvolumes/*.go", "!$test"]
          list-mode: lax
          deny: *commands
          allow:
            - virtlvm/internal/command/shared/job
            - virtlvm/internal/command/shared/definition
            - virtlvm/internal/command/shared/deps
            - virtlvm/internal/command/shared/dest
            - virtlvm/internal/command/shared/produce
            - virtlvm/internal/command/guest
        command-move:
          files: ["**/internal/command/volume/move/*.go", "!$test"]
          list-mode: lax
          deny: *commands
          allow:
            - virtlvm/internal/command/shared/job
            - virtlvm/internal/command/shared/definition
            - virtlvm/internal/command/shared/deps
            - virtlvm/internal/command/shared/dest
            - virtlvm/internal/command/shared/produce
            - virtlvm/internal/command/guest
            - virtlvm/internal/command/guest/migrate/withvolumes
        libvirt-xml:
          files: ["**/internal/**", "!$test", "!**/internal/libvirt/**", "!**/disk/appliance/*.go", "!**/diagnostics/redact.go", "!**/step/v2v.go"]
          list-mode: lax
          deny:
            - {pkg: encoding/xml, desc: "add an accessor to libvirt/domain or libvirt/running"}
        programs-never-imported:
          files: ["$all", "!$test", "!**/cmd/**/*.go", "!**/test/demo/simulated/*.go"]
          list-mode: lax
          deny:
            - {pkg: virtlvm/cmd, desc: "programs are not imported"}
            - {pkg: virtlvm/internal/daemon$, desc: "only cmd/virtlvmd wires the daemon"}
        test-code-in-tests:
          files: ["$all", "!$test", "!**/setuptest/*.go", "!**/test/**/*.go", "!**/runtest/*.go", "!**/jobtest/*.go"]
          list-mode: lax
          deny:
            - {pkg: virtlvm/internal/engine/enginetest, desc: "test code stays in tests"}
            - {pkg: virtlvm/test, desc: "test code stays in tests"}
            - {pkg: github.com/stretchr/testify, desc: "test code stays in tests"}
            - {pkg: github.com/rogpeppe/go-internal, desc: "test code stays in tests"}
            - {pkg: pgregory.net/rapid, desc: "test code stays in tests"}
        sqlite:
          files: ["$all", "!**/internal/journal/*.go"]
          list-mode: lax
          deny:
            - {pkg: github.com/mattn/go-sqlite3, desc: "the database is internal/journal's alone"}
    gosec:
      excludes:
        - G104 # unchecked errors: errcheck, which knows which may be
        - G204 # running programs is the job; all go through internal/base/run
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
        linters: [gosec, forbidigo]
      # These fail only on a closed connection, which the next read or write reports.
      - text: (Set(Read|Write)?Deadline|CloseWrite)` is not checked
        linters: [errcheck]
      - path: _test\.go|^test/
        source: \b_(, [^ ]+)* :?=
        linters: [errcheck]
      - path: ^test/
        linters: [gosec, forbidigo]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

formatters:
  enable: [gofumpt]
  settings:
    gofumpt:
      module-path: virtlvm
