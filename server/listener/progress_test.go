package listener

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Received and Pause are called for each read from a socket, so they must not need the lock that all connections share.
func TestReportingProgressTakesNoLock(t *testing.T) {
	b := budgetOf(64 * mib)
	a := hold(t, b, mib)
	b.mu.Lock()
	defer b.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.Received(1)
		a.Received(mib / 2)
		a.Consumed(mib / 2)
		a.Pause(true)
		a.Pause(false)
	}()
	select {
	case <-done:
	case <-time.After(10 * time.Second):
		t.Error("the calls wait for the budget's lock")
	}
}

func TestPauseStopsTheClockWithoutResettingIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := hold(t, budgetOf(64*mib), mib)
		time.Sleep(stallTimeout / 2)
		a.Pause(true)
		time.Sleep(time.Hour)
		a.Pause(false)
		if a.stalled(stallTimeout) {
			t.Error("the pause counts against the client")
		}
		time.Sleep(stallTimeout / 2)
		if !a.stalled(stallTimeout) {
			t.Error("the pause counts as progress")
		}
	})
}

func TestLargeMessageDoesNotHideTheProgressOfTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := hold(t, budgetOf(64*mib), 128<<10) // a read buffer, which stays
		for message := range 2 {
			if err := a.Take(t.Context(), 16*mib); err != nil {
				t.Fatal(err)
			}
			for range 16 {
				time.Sleep(stallTimeout / 4)
				a.Received(mib)
				if a.stalled(stallTimeout) {
					t.Fatalf("message %d counts as stalled", message)
				}
			}
			a.Release(16 * mib)
			a.Consumed(16 * mib)
		}
	})
}

// Publishers begin one after the other, and their messages together exceed the budget. Each newcomer waits behind messages that are nearly complete,
// but no larger than its own will be.
func TestStaggeredSendersOfLargeMessagesAreNotEvicted(t *testing.T) {
	const size, frame = 16 * mib, mib / 8
	for _, messages := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			b := budgetOf(128 * mib)
			var senders sync.WaitGroup
			for range 20 {
				a := b.open("", func() {})
				a.OnEvict(func() {})
				senders.Go(func() {
					defer a.Close()
					for range messages {
						a.Expect(size)
						for got, capacity := frame, 0; got <= size; got += frame {
							if grown := min(2*got, size); got > capacity {
								if a.Take(t.Context(), grown-capacity) != nil {
									return
								}
								capacity = grown
							}
							a.Received(frame)
							time.Sleep(25 * time.Millisecond)
						}
						a.Release(size)
						a.Consumed(size)
					}
				})
				time.Sleep(160 * time.Millisecond)
			}
			senders.Wait()
			if n := b.evictions.Load(); n != 0 {
				t.Errorf("with %d messages each, %d of 20 senders were evicted", messages, n)
			}
		})
	}
}
