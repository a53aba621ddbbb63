# The standard linters and a few more that find defects. Run by `make check-lint`; test/layers checks the imports.
version: "2"

run:
  timeout: 30m
  build-tags: [e2e]

linters:
  default: standard
  enable:
    - bodyclose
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
    gosec:
      excludes:
        - G104 # unchecked errors: errcheck, which knows which may be
        - G204 # running programs is the job; all go through internal/base/run
        - G304 # paths come from the configuration and from libvirt, read as root
    lll:
      line-length: 140 # only for new lines; see check-lines in tools/make/check.mk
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
