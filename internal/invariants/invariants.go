// Package invariants lets code check its own state in tests and in the simulation. A violated invariant is a bug, and
// panics. The broker skips the checks, so they may be slow, and must have no effect on the state.
package invariants

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Enabled is true in test binaries, unless they run benchmarks. A check returns at once if it is false.
var Enabled = testing.Testing() && !slices.ContainsFunc(os.Args, selectsBenchmarks)

// selectsBenchmarks reports whether an argument is the flag that go test passes for -bench. Flags are not parsed yet
// when Enabled is set.
func selectsBenchmarks(arg string) bool {
	name, _, _ := strings.Cut(arg, "=")
	return name == "-test.bench"
}
