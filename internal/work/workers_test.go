package work

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// In all tests, synctest fails if a goroutine remains after Close.

func TestSuccessiveTasksShareOneGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Workers
		defer p.Close()
		ran := 0
		for range 100 {
			p.Go(func() { ran++ })
			synctest.Wait()
		}
		if ran != 100 || len(p.idle) != 1 {
			t.Errorf("%d tasks ran on %d goroutines", ran, len(p.idle))
		}
	})
}

func TestBlockedTasksDelayNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Workers
		defer p.Close()
		var started atomic.Int32
		release := make(chan struct{})
		for range 3 * maxIdle {
			p.Go(func() { started.Add(1); <-release })
		}
		synctest.Wait()
		if started.Load() != 3*maxIdle {
			t.Errorf("only %d tasks have started", started.Load())
		}
		close(release)
		synctest.Wait()
		if len(p.idle) != maxIdle {
			t.Errorf("%d goroutines are kept", len(p.idle))
		}
	})
}

func TestTasksOutliveClose(t *testing.T) {
	synctest.Test(t, func(*testing.T) {
		var p Workers
		release := make(chan struct{})
		p.Go(func() { <-release })
		p.Close()
		p.Go(func() { close(release) })
		<-release
	})
}
