package simnet

import (
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// progressStep is the simulated time that counts as progress. It is short, so that even an overloaded machine
	// simulates it in far less than stuckSeconds.
	progressStep = 100 * time.Millisecond
	// stuckSeconds is the real time without progress after which the watchdog ends the process.
	stuckSeconds = 60
)

// bubbleName matches the name of the bubble in the first line of a goroutine's stack.
var bubbleName = regexp.MustCompile(`synctest bubble \d+`)

// Test is synctest.Test for tests that run brokers. Parallel tests may use it. It differs in two ways:
//
//   - If simulated time stands still for a minute, it panics with the stacks of all goroutines. The usual cause is a
//     goroutine that holds a contended sync.Mutex while it waits for the simulated disk or network.
//   - Goroutines that wait for a future of Raft may outlive f, because Raft does not answer all futures when it shuts
//     down. Any other remaining goroutine fails the test.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	var progressed atomic.Bool
	idleSeconds := 0 // counted instead of measured, so that a suspended process does not appear stuck
	defer every(time.Second, func() {
		idleSeconds++
		if progressed.Swap(false) {
			idleSeconds = 0
		}
		if idleSeconds == stuckSeconds {
			debug.SetTraceback("all")
			panic(t.Name() + ": simulated time has not advanced for a minute")
		}
	})()
	var bubble atomic.Pointer[string]
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if bubble.Load() == nil {
			panic(p)
		}
		for _, stack := range leaked(*bubble.Load()) {
			t.Errorf("%v\n%s", p, stack)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		bubble.Store(new(bubbleName.FindString(string(debug.Stack()))))
		t.Cleanup(every(progressStep, func() { progressed.Store(true) }))
		f(t)
	})
}

// every calls f periodically from one goroutine, until stop is called.
func every(period time.Duration, f func()) (stop func()) {
	stopped := make(chan struct{})
	go func() {
		tick := time.NewTicker(period)
		defer tick.Stop()
		for {
			select {
			case <-stopped:
				return
			case <-tick.C:
				f()
			}
		}
	}()
	return func() { close(stopped) }
}

// leaked returns the stacks of a bubble's goroutines, except those that wait for a future of Raft.
func leaked(bubble string) (stacks []string) {
	buf := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
		if bubbleName.FindString(stack) == bubble && !strings.Contains(stack, "raft.(*deferError).Error") {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}
