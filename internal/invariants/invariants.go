// Package invariants lets code check its own state in tests and in the simulation. A violated invariant is a bug, and
// panics. The broker skips the checks, so they may be slow, and must have no effect on the state.
package invariants

import "testing"

// Enabled is true in test binaries. A check returns at once if it is false.
var Enabled = testing.Testing()
