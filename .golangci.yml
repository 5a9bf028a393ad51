version: "2"
linters:
  default: none
  enable:
    - govet
    - staticcheck
    - errcheck
    - ineffassign
    - unused
    - errorlint
    - nilerr
    - bodyclose
    - durationcheck
    - unconvert
    - misspell
    - usetesting
    - modernize
    - sloglint
    - forbidigo
    - nolintlint
  settings:
    nolintlint:
      require-explanation: true
      require-specific: true
    errcheck:
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.Closer).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*os.File).Close
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
    staticcheck:
      checks: ["all", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022", "-QF1001", "-QF1008"]
    sloglint:
      no-mixed-args: true
      static-msg: true
      key-naming-case: snake
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^os\.(Open|OpenFile|Create|Rename|Remove|RemoveAll|Mkdir|MkdirAll|ReadFile|WriteFile|Truncate)$
          msg: "files are touched through vfs"
        - pattern: ^fmt\.Print(f|ln)?$
          msg: "only cli prints"
        - pattern: ^time\.Sleep$
          msg: "wait for the condition, not for the clock"
  exclusions:
    generated: lax
    rules:
      # The seam itself; what reads flags and files; tests and their harness.
      - path: ^(internal/(vfs|testkit/conda|testkit/install)|service/auth/clientconf|balsatest|server/servertest|cli|integration)/|^server/[^/]*$|_test\.go$
        linters: [forbidigo]
      # The manual prints these programs.
      - path: ^examples/
        linters: [forbidigo]
      # The runners of the tests, and the generator of NOTICES.
      - path: ^internal/tools/(check|mutate|notices|style)/
        linters: [forbidigo]
      - path: _test\.go$
        linters: [errcheck]
      # raft-boltdb and Raft's snapshot store want folders of the real file system.
      - path: ^cluster/controller/
        linters: [forbidigo]
      # The boot id is the kernel's, not a file of ours.
      - path: ^segment/boot_linux\.go$
        linters: [forbidigo]
      # The pause is the point: it gathers the callers of a batch.
      - path: ^internal/work/
        linters: [forbidigo]
      # The bridge passes on messages that others wrote.
      - path: ^internal/raftlog/
        linters: [sloglint]
formatters:
  enable: [gofumpt]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
