package ledger

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func set(s Setting, value int64) Command { return Command{Kind: Set, Setting: s, Value: value} }

// follow gives a standby the records of a source, and returns the frame that has done so.
func follow(t *testing.T, standby, source *Ledger) []byte {
	t.Helper()
	standby.Extend(source.End())
	frame, err := standby.Image().ChangeTo(source.Image().Encode(), standby.Copied(), standby.End())
	if err == nil {
		_, err = standby.Apply(frame)
	}
	if err != nil {
		t.Fatal(err)
	}
	return frame
}

func standbyOf(t *testing.T, source *Ledger) *Ledger {
	t.Helper()
	l := New()
	apply(t, l, set(Standby, StandbyOn))
	follow(t, l, source)
	return l
}

// restored checks a ledger, and returns a copy from its snapshot.
func restored(t *testing.T, l *Ledger) *Ledger {
	t.Helper()
	consistent(t, l)
	other := New()
	if err := other.Restore(l.Snapshot()); err != nil || !bytes.Equal(other.Snapshot(), l.Snapshot()) {
		t.Fatalf("the snapshot does not restore the ledger: %v", err)
	}
	return other
}

// Whatever commands a source and its standby receive, the standby has exactly the records of the last
// image, also after a snapshot, and frames that arrive twice or late have no effect.
func TestRuleM22StandbyHasExactlyTheLastImage(t *testing.T) {
	for seed := range seeds(t, 60) {
		r := rand.New(rand.NewPCG(seed, 3))
		source, model := New(), newNaive()
		model.more, model.links = seed%4 > 0, seed%2 == 1
		standby, image := standbyOf(t, source), []byte(nil)
		var earlier []byte
		for step := range 300 {
			// The commands are made for the source. A leader of the standby might send any of them.
			var commands []Command
			for range r.IntN(4) {
				commands = append(commands, someCommand(r, model, commands))
			}
			time := model.time + r.Int64N(5)
			frame, _ := New().AppendFrame(nil, time, commands)
			model.apply(time, commands)
			model.extend(r.Int64N(3))
			for _, l := range []*Ledger{source, standby} {
				if _, err := l.Apply(frame); err != nil {
					t.Fatal(err)
				}
				l.Extend(model.end)
			}

			if r.IntN(5) == 0 {
				change := follow(t, standby, source)
				for _, late := range [][]byte{earlier, change} {
					if _, err := standby.Apply(late); err != nil && late != nil {
						t.Fatal(err)
					}
				}
				standby, image = restored(t, standby), source.Image().Encode()
				if standby.Copied() != DigestOf(image) && earlier == nil {
					t.Fatalf("seed %d, step %d: the standby reports another image", seed, step)
				}
				follow(t, standby, source) // an earlier frame applies again if the source has returned to its image
				earlier = change
			}
			if got := standby.Image(); image != nil && !sameRecords(t, got, image, standby.End()) {
				t.Fatalf("seed %d, step %d: after %+v, the standby has the records %+v",
					seed, step, commands, got.entries)
			}
		}
	}
}

func sameRecords(t *testing.T, got *Image, encoded []byte, end int64) bool {
	t.Helper()
	want, err := decodeImage(encoded, end)
	if err != nil {
		t.Fatal(err)
	}
	got.needsAdmission, got.redeliveredBelow = want.needsAdmission, want.redeliveredBelow // settings may raise these
	return bytes.Equal(got.Encode(), encoded)
}

// deliveriesOf attaches a consumer, and returns what it receives.
func deliveriesOf(t *testing.T, l *Ledger) (list []Delivery) {
	t.Helper()
	c := Consumer{Session{Broker: 9, Number: 1}, 1}
	apply(t, l, Command{Kind: Open, Session: c.Session, Seq: 1},
		Command{Kind: Attach, Session: c.Session, Seq: 2, Consumer: c.ID, Prefetch: 1000})
	l.EachUnacked(c, 0, func(d Delivery) bool {
		list = append(list, d)
		return true
	})
	return list
}

func TestPlannedPromotionMarksOnlyWhatWasDelivered(t *testing.T) {
	l := standbyOf(t, someState())
	if list := deliveriesOf(t, restored(t, l)); list != nil {
		t.Fatalf("a standby delivers %v", list)
	}

	apply(t, l, set(Standby, StandbyOff))
	marked := slices.DeleteFunc(deliveriesOf(t, l), func(d Delivery) bool { return d.Count == 1 })
	if len(marked) != 10 || l.Unacked() != 95 || l.Delayed() != 1 || l.Dead() != 1 {
		t.Errorf("%d are marked, %d delivered, %d delayed and %d dead; want 10, 95, 1 and 1",
			len(marked), l.Unacked(), l.Delayed(), l.Dead())
	}
}

func TestRuleM25FailoverMarksAndAdmitsAllRecords(t *testing.T) {
	l := standbyOf(t, screenedState())
	apply(t, l, set(Standby, StandbyFailedOver))
	list := deliveriesOf(t, l)
	if len(list) == 0 || slices.ContainsFunc(list, func(d Delivery) bool { return d.Count < 2 }) {
		t.Errorf("after a failover, the deliveries are %+v; want all as redeliveries", list)
	}

	// The source may have turned on admission for a record that has arrived without that news.
	plain := New()
	plain.Extend(2)
	l = standbyOf(t, plain)
	apply(t, l, set(Standby, StandbyFailedOver))
	l = restored(t, l)
	if list := deliveriesOf(t, l); list != nil {
		t.Fatalf("%v are delivered without admission", list)
	}
	apply(t, l, Command{Kind: Admit, Admitted: []Admission{{N: 1, Due: 1 << 50}, {N: 1}}})
	l.EachUnacked(Consumer{Session{Broker: 9, Number: 1}, 1}, 0, func(d Delivery) bool {
		if d.Count != 2 {
			t.Errorf("a record behind the image is delivered as %+v, want a redelivery", d)
		}
		return true
	})
	l.Extend(3)
	if l.Unacked() != 2 || l.Delayed() != 1 {
		t.Errorf("%d records are delivered and %d delayed, want 2 and 1: new ones need no admission",
			l.Unacked(), l.Delayed())
	}
}

func TestChangeIsAsLargeAsTheDifference(t *testing.T) {
	source := New()
	source.Extend(100_000)
	apply(t, source, set(NeedsAdmission, 1), Command{Kind: Admit, Admitted: []Admission{{N: 100_000, Due: 1 << 50}}})
	l := standbyOf(t, source)
	apply(t, source, Command{Kind: EndDelay, First: 7, Until: 1 << 50})
	if frame := follow(t, l, source); len(frame) > 100 || l.Ready() != 1 {
		t.Errorf("the frame has %d bytes, and %d records are ready; want a few bytes and 1", len(frame), l.Ready())
	}
}

func TestPausedLedgerAssignsNothing(t *testing.T) {
	l := New()
	apply(t, l, set(Paused, 1))
	l.Extend(3)
	l = restored(t, l)
	if list := deliveriesOf(t, l); list != nil {
		t.Fatalf("a paused ledger delivers %v", list)
	}
	if apply(t, l, set(Paused, 0)); l.Unacked() != 3 {
		t.Errorf("%d records are delivered after the pause, want 3", l.Unacked())
	}
}

// Any bytes from another cluster are an error, or change a standby to another valid state.
func FuzzImage(f *testing.F) {
	f.Add(someState().Image().Encode())
	f.Add(screenedState().Image().Encode())
	f.Fuzz(func(t *testing.T, image []byte) {
		l := standbyOf(t, screenedState())
		frame, err := l.Image().ChangeTo(image, l.Copied(), l.End())
		if err != nil {
			return
		}
		if _, err := l.Apply(frame); err != nil {
			t.Fatal(err)
		}
		apply(t, restored(t, l), set(Standby, StandbyFailedOver))
		follow(t, l, someState())
		restored(t, l)
	})
}
