package txn

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestRuleT9PauseHoldsAppendsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		isClosed := func(c <-chan struct{}) bool {
			synctest.Wait()
			select {
			case <-c:
				return true
			default:
				return false
			}
		}
		var g gate
		g.enter(t.Context())
		drained, open := g.close()
		entered := make(chan struct{})
		go func() {
			g.enter(t.Context())
			close(entered)
		}()
		if isClosed(drained) {
			t.Fatal("the pause does not wait for an append in flight")
		}
		g.leave()
		if !isClosed(drained) || isClosed(entered) {
			t.Fatal("an append has entered during the pause, or the pause has not begun")
		}
		deposed, cancel := context.WithCancel(t.Context())
		cancel()
		if g.enter(deposed) {
			t.Fatal("a deposed coordinator has entered")
		}
		open()
		if !isClosed(entered) {
			t.Fatal("the append still waits after the pause")
		}

		// The timer of an earlier pause must not end the next one.
		_, openNext := g.close()
		defer openNext()
		open()
		if g.enter(deposed) {
			t.Fatal("the next pause has ended")
		}
	})
}
