package work

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestClosedGroupWaitsForItsGoroutinesAndStartsNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		finished, startedLate := false, true
		g.Go(func() {
			time.Sleep(time.Minute)
			startedLate = g.Go(func() {})
			finished = true
		})

		g.Close()
		g.Wait()
		if !finished || startedLate {
			t.Errorf("after Wait, the goroutine has finished: %v, and has started another: %v; want only the first",
				finished, startedLate)
		}
	})
}
