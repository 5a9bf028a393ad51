// Package testkit holds the assertions and polling functions that the tests of all packages share.
package testkit

import (
	"os"
	"runtime/pprof"
	"strings"
	"time"
)

// Timeout is how long a test waits for a condition. It is far longer than a busy machine needs, so only a failing test
// reaches it.
// The environment variable BALSA_TEST_TIMEOUT overrides it, for runs in which tests are expected to fail.
var Timeout = func() time.Duration {
	if d, err := time.ParseDuration(os.Getenv("BALSA_TEST_TIMEOUT")); err == nil {
		return d
	}
	return time.Minute
}()

const pollInterval = 2 * time.Millisecond

// T is the part of testing.TB that this package uses. The T of a property test implements it too.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Must fails the test if err is not nil.
func Must(t T, err error) {
	if err != nil {
		t.Helper()
		t.Fatalf("%v", err)
	}
}

// Until polls condition until it is true. It fails the test after Timeout.
func Until(t T, what string, condition func() bool) {
	t.Helper()
	if !poll(condition, pollInterval) {
		t.Fatalf("timed out waiting: %s\n%s", what, Goroutines())
	}
}

// UntilOK polls check until it returns nil. It fails the test with the last error after Timeout. It polls less often than Until,
// because such checks usually send requests.
func UntilOK(t T, what string, check func() error) {
	t.Helper()
	var err error
	if !poll(func() bool { err = check(); return err == nil }, 10*pollInterval) {
		t.Fatalf("timed out waiting: %s: %v\n%s", what, err, Goroutines())
	}
}

// Goroutines returns the stacks of all goroutines, with equal stacks combined, to show where a test is stuck.
func Goroutines() string {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1)
	return stacks.String()
}

func poll(condition func() bool, interval time.Duration) bool {
	deadline := time.Now().Add(Timeout)
	for !condition() {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(interval) //nolint:forbidigo // This is how tests wait for a condition.
	}
	return true
}
