version: "2"
run:
  timeout: 15m
linters:
  default: none
  enable:
    - bodyclose # a body left open leaks its connection
    - contextcheck
    - depguard
    - errcheck
    - errorlint
    - exhaustive
    - fatcontext
    - forbidigo
    - govet
    - ineffassign
    - misspell
    - modernize
    - nilerr
    - noctx
    - nolintlint
    - perfsprint
    - promlinter
    - revive
    - sloglint
    - staticcheck
    - unconvert
    - unused
    - usetesting
    - wastedassign
  settings:
    depguard:
      rules:
        log:
          list-mode: lax
          deny:
            - pkg: log$
              desc: use log/slog, passed in
            - pkg: github.com/pkg/errors
              desc: use errors and fmt.Errorf with %w
            - pkg: gopkg.in/yaml
              desc: use go.yaml.in/yaml/v3, the one that is maintained
    errcheck:
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.Closer).Close # of what was only read; what was written is closed by name and looked at
        - (net.Conn).Close
        - (*os.File).Close
        - (*database/sql.Rows).Close
    exhaustive:
      default-signifies-exhaustive: true
      # Sets that are looked at piecemeal: a switch over a few of their members means the few.
      ignore-types:
        - record\.Family$
        - protowire\.Number$
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^os\.Exit$
          msg: only main ends the process
        - pattern: ^log\.Fatal
          msg: return the error
        - pattern: ^fmt\.Print
          msg: the product writes to the writers it was given
        - pattern: ^slog\.(Debug|Info|Warn|Error)
          msg: there is no global logger; take one
    misspell:
      ignore-rules:
        - mosquitto # a broker
    nolintlint:
      require-explanation: true
      require-specific: true
    perfsprint:
      # Speed of rare paths is no reason for another spelling; these three are.
      errorf: false
      string-format: false
      strconcat: false
    revive:
      rules:
        - name: atomic
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: defer
          arguments:
            - - loop
              - recover
              - return
        - name: error-naming
        - name: error-strings
        - name: errorf
        - name: exported
          arguments:
            - disableStutteringCheck
            - disableChecksOnVariables
            - disableChecksOnConstants
        - name: identical-branches
        - name: increment-decrement
        - name: range
        - name: receiver-naming
        - name: time-naming
        - name: unreachable-code
        - name: waitgroup-by-value
    sloglint:
      no-global: all
      static-msg: true
      key-naming-case: snake
    staticcheck:
      checks:
        - all
        - -QF* # another spelling of the same
        - -ST1000 # archtest sees to package comments
        - -ST1003
        - -ST1020
        - -ST1021
        - -ST1022
        - -ST1023
  exclusions:
    generated: strict
    presets:
      - std-error-handling
    rules:
      - linters: [noctx]
        text: net\.Listen must not be called # it binds at once
      - linters: [contextcheck] # a span's parent is in the message, and not in the task's context
        text: (startChild|(Sample|Traceparent)->(format|parse))(->parse)?` should pass
      - path: ^(connectors/configdef|internal/config)/
        linters: [staticcheck, revive]
        text: error string # a problem of a config is a sentence for its user
      - path: ^internal/format/(smt|convert)/
        linters: [staticcheck, revive]
        text: error string # the texts are Kafka Connect's, which people search for
      - path: _test\.go$|^internal/dev/(testkit|soak)/|^deploy/|connectortest/
        linters: [noctx, errcheck, forbidigo, contextcheck, perfsprint]
      # Files from before the first release, whose move git no longer recognises.
      - path: ^connectors/sqlsink/internal/(mysql/mysql|postgres/(postgres|text))\.go$
        text: .
      - path: ^internal/format/convert/(canal_fast|fold|unfold)\.go$
        text: .
      - path: ^connectors/postgrescdc/(publication|slotcheck)\.go$
        text: .
      - path: ^coordinator/herder/(clusterview|connectormanager|status|validator)\.go$
        text: .
      - path: ^internal/dev/archtest/rules\.go$
        text: .
      - linters: [lll]
        source: '`[^`]{60,}|"([^"\\]|\\.){60,}"' # a text stays in one piece, so that it can be searched for
      - path: ^main\.go$|/main\.go$|^internal/cli/|^sdk/go/ # the SDK's Main is a function's main
        linters: [forbidigo]
formatters:
  enable:
    - gofumpt
    - goimports
  settings:
    goimports:
      local-prefixes:
        - github.com/millrace/millrace
  exclusions:
    generated: strict
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
