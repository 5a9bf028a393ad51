package queue

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

func TestOnlyDoneAcknowledges(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{})
	published(t, s, "work", "", "job")
	var unset Outcome
	got(t, s, "work", unset)

	taker, err := s.NewTaker(t.Context(), meta.PartitionKey{Topic: s.node.Image().Queue("/", "work").ID}, "test", func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer taker.Close()
	for i, outcome := range []Outcome{Nacked, Done} {
		var taken []Taken
		until(t, "the message is delivered again", func() bool { taken = taker.Take(1); return len(taken) == 1 })
		if want := uint32(i + 2); taken[0].Count != want {
			t.Errorf("delivery count %d, want %d", taken[0].Count, want)
		}
		taker.Settle(outcome, taken[0].Number)
	}
	if err := taker.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	lacks(t, s, "work")
}

func TestDeliveriesOfAnEndedSessionAreReclaimed(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	for _, once := range []bool{false, true} {
		x := newSession(s, meta.PartitionKey{})
		x.sending = true // nothing is sent
		c := &member{o: Consume{Wake: func() {}}}
		p := &part{x: x, consumer: c, id: 1, once: once}
		x.parts[1], c.parts = p, []*part{p}
		p.attachLocked()
		x.receiveLocked(1, Delivery{Number: 1, Count: 1})
		c.Settle(Done, 1)
		if c.Reclaimed(1) {
			t.Errorf("basic.get %v: reclaimed while the session is open", once)
		}
		x.beginLocked(0)
		if !c.Reclaimed(1) {
			t.Errorf("basic.get %v: not reclaimed after the session ended", once)
		}
	}
}
