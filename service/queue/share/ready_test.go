package share

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// rotating returns the two sessions of one member: at the leader of the partition, and at a broker that has nothing for
// it.
func (w *world) rotating() (busy, idle *Session) {
	busy = w.session("g")
	idle = w.brokers[1-w.index(w.leader())].NewSession("g")
	busy.Announce("m", []meta.PartitionKey{w.key})
	idle.Announce("m", []meta.PartitionKey{{Partition: 1}, {Partition: 2}})
	return busy, idle
}

// redirected reports whether a fetch of the session ends within the given time, during which then is called.
func redirected(c *Session, within time.Duration, then func()) bool {
	ready, stop := c.ReadyElsewhere(within)
	defer stop()
	then()
	select {
	case <-ready:
		return true
	case <-time.After(within):
		return false
	}
}

func TestIdleFetchEndsWhenARecordIsReadyAtAnotherBroker(t *testing.T) {
	testbed.Simulate(t, testIdleFetchEndsWhenARecordIsReadyAtAnotherBroker)
}

func testIdleFetchEndsWhenARecordIsReadyAtAnotherBroker(t *testing.T) {
	w := newWorld(t, 2, nil)
	busy, idle := w.rotating()
	if redirected(idle, 100*time.Millisecond, func() {}) {
		t.Fatal("the fetch ends although no record is ready")
	}
	if !redirected(idle, hangs, func() { w.produce("a") }) {
		t.Fatal("a new record does not end the fetch")
	}
	other := w.session("g")
	w.gets(other, upTo(1), Acquired{0, 0, 1})
	busy.Visited()
	if !redirected(idle, hangs, other.Close) {
		t.Fatal("a released record does not end the fetch")
	}
}

func TestClientThatIgnoresReadyRecordsDoesNotSpin(t *testing.T) {
	testbed.Simulate(t, testClientThatIgnoresReadyRecordsDoesNotSpin)
}

func testClientThatIgnoresReadyRecordsDoesNotSpin(t *testing.T) {
	w := newWorld(t, 2, nil)
	w.produce("a")
	busy, idle := w.rotating()
	for range 2 {
		for fetch := range 2 + maxExtraRedirects + 1 { // the idle session has two partitions
			if !redirected(idle, hangs, func() {}) {
				t.Fatalf("fetch %d waits", fetch)
			}
		}
		if redirected(idle, 100*time.Millisecond, func() {}) {
			t.Fatal("fetches keep ending early for a client that does not go to the other broker")
		}
		busy.Visited()
	}
	busy.Close()
	testkit.Until(t, "the closed session is forgotten", func() bool {
		_, known := busy.s.announced.Load(memberKey{"g", "m"})
		return !known
	})
}

func TestFetchCountsOnceHoweverManyReportsArrive(t *testing.T) {
	c := &Session{rotation: rotation{waiting: make(chan struct{}), redirects: map[int32]redirects{}}}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serveWake(2, 0)
	c.serveWake(2, 0)
	if n := c.rotation.redirects[2].count; n != 1 {
		t.Errorf("the fetch counts %d times", n)
	}
}
