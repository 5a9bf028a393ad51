package lease

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// A call of Everywhere may rely on another call only if that call waits for the same version or a later one.
func TestChangesShareOnlyARoundThatCoversThem(t *testing.T) {
	var h leaseHolders
	end := h.beginCompleting(5)
	running := h.completing(5)
	if running == nil || h.completing(4) == nil || h.completing(6) != nil {
		t.Fatal("the round for version 5 covers exactly the versions up to 5")
	}
	end() // without h.complete, as after a failure
	<-running
	if h.isComplete(5) || h.completing(5) != nil {
		t.Error("a round that failed counts as complete or as running")
	}
}

// A removed broker can be forgotten while a change waits for it. Its lease has expired by then, so the wait must not
// begin again.
func TestForgottenBrokerDelaysNoChange(t *testing.T) {
	before, after := meta.NewImage(), meta.NewImage()
	before.Brokers = map[int32]*meta.Broker{4: {ID: 4}}
	after.Version = before.Version + 1
	var h leaseHolders
	h.majorityHas(before, time.Hour)
	h.majorityHas(after, time.Hour)
	waiting := h.candidates(after)
	if last := h.lastRenewal(after, waiting, time.Now()); !waiting[4] || last.IsZero() {
		t.Fatalf("just after the removal, a change waits for %v from %v; want broker 4 and a time", waiting, last)
	}

	h.majorityHas(after, -time.Hour)
	if last := h.lastRenewal(after, waiting, time.Now()); !last.IsZero() {
		t.Errorf("the forgotten broker may have renewed its lease at %v; want the zero time", last)
	}
}

func TestTenureChangesWithEveryInterruption(t *testing.T) {
	now := time.Now()
	l := New(t.Context(), Options{Now: func() time.Time { return now }})
	l.extend(l.endAfter(time.Hour))
	first := l.Tenure()
	l.extend(l.endAfter(2 * time.Hour))
	if first == 0 || l.Tenure() != first {
		t.Fatalf("a renewal changes the tenure from %d to %d", first, l.Tenure())
	}

	now = now.Add(3 * time.Hour)
	expired := l.Tenure()
	l.extend(l.endAfter(4 * time.Hour))
	if next := l.Tenure(); expired != 0 || next == 0 || next == first {
		t.Errorf("the tenure %d becomes %d without a lease, and %d with the next; want 0 and a new one",
			first, expired, next)
	}
}
