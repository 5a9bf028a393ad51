package share

import (
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// awaitAsleep waits until all replicas sleep, and returns how often they have woken. It first waits for the frames that
// the leader logs in the background, because the wake that such a frame causes may not have begun yet.
func (w *world) awaitAsleep() (wakes uint64) {
	w.t.Helper()
	testkit.Must(w.t, w.leader().latest().wait(w.ctx))
	testkit.Until(w.t, "the partition sleeps", func() bool {
		return !slices.ContainsFunc(w.brokers, func(b *Service) bool { return b != nil && b.node.Status().Awake > 0 })
	})
	for _, b := range w.brokers {
		if b != nil {
			wakes += b.node.Wakes()
		}
	}
	return wakes
}

// A group that waits for records, or whose lag is described, wakes nothing. Its locks survive sleep and expire during
// it.
func TestGroupOfASleepingPartition(t *testing.T) {
	testbed.Simulate(t, testGroupOfASleepingPartition)
}

func testGroupOfASleepingPartition(t *testing.T) {
	w := newWorld(t, 3, map[string]string{"cleanup.policy": "compact,delete"})
	sleep := meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{"balsa.replica.sleep.ms": new("100")}}
	testkit.Must(t, w.brokers[0].node.Metadata.Change(w.ctx, sleep)[0])
	w.produce(numbers(3)...)
	w.awaitAsleep()
	c := w.session("g")
	w.gets(c, upTo(2), Acquired{0, 1, 1})
	w.awaitAsleep()
	testkit.Must(t, w.ack(c, Ack{0, 1, Accept}))

	w.set("share.record.lock.duration.ms", "1000")
	w.gets(c, upTo(2), Acquired{2, 2, 1})
	testkit.Until(t, "the lock expires", func() bool { return c.s.counts[expiredLocks].Load() == 1 })
	w.set("share.record.lock.duration.ms", "30000")
	w.gets(c, upTo(2), Acquired{2, 2, 2})
	w.awaitAsleep()

	// The next leader has no locks, and redelivers the record.
	w.kill(w.index(w.leader()))
	w.leader()
	before := w.awaitAsleep()
	w.stands("g", 2, 1)
	c = w.session("g")
	if n := w.awaitAsleep() - before; n != 0 {
		t.Errorf("the new leader woke %d replicas", n)
	}
	w.gets(c, upTo(2), Acquired{2, 2, 3})
	testkit.Must(t, w.ack(c, Ack{2, 2, Accept}))

	w.produce("deleted")
	_, err := w.leader().log.DeleteRecords(w.ctx, -1)
	testkit.Must(t, err)
	before = w.awaitAsleep()
	w.stands("g", 4, 0)
	if n := w.awaitAsleep() - before; n != 0 {
		t.Errorf("describing the group woke %d replicas", n)
	}
	w.gets(c, upTo(2)) // This settles the deleted record, which takes a wake.
	before = w.awaitAsleep()
	w.gets(c, upTo(2))
	if n := w.awaitAsleep() - before; n != 0 {
		t.Errorf("waiting for records woke %d replicas", n)
	}
}
