package ledger

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
)

// seeds returns how many seeds a random test tries: quick, or quick times BALSA_LEDGER (make ledger-tests).
func seeds(t *testing.T, quick uint64) uint64 {
	if s := os.Getenv("BALSA_LEDGER"); s != "" {
		times, err := strconv.ParseUint(s, 10, 32)
		if err != nil {
			t.Fatal(err)
		}
		return quick * times
	}
	return quick
}

// compare says how l differs from the naive ledger.
func compare(l *Ledger, n *naive) error {
	start := n.next
	for o := range n.records {
		start = min(start, o)
		if got, want := l.Annotations(o), n.records[o].notes; !maps.Equal(got, want) {
			return fmt.Errorf("record %d has the annotations %v, want %v", o, got, want)
		}
	}
	for _, x := range []struct {
		name      string
		got, want int64
	}{
		{"start", l.Start(), start},
		{"next", l.Next(), n.next},
		{"end", l.End(), n.end},
		{"ready", l.Ready(), n.ready()},
		{"delayed", l.Delayed(), int64(len(n.delayed()))},
		{"behind others", l.Blocked(), int64(n.count(func(r *naiveRecord) bool { return r.behind }))},
		{"held", l.Unacked(), int64(n.held())},
		{"dead", l.Dead(), int64(len(n.holds(n.worker)))},
		{"consumers", int64(l.Consumers()), int64(len(n.active()))},
		{"known consumers", int64(l.known), int64(len(n.consumers))},
	} {
		if x.got != x.want {
			return fmt.Errorf("%s: %d, want %d", x.name, x.got, x.want)
		}
	}
	for _, below := range []int64{n.next - 2, n.next + 2, n.end + 2} {
		var got []int64
		for _, r := range l.OldestReady(4, below) {
			for o := r.First; o <= r.Last; o++ {
				got = append(got, int64(o))
			}
		}
		if want := n.oldest(4, below); !slices.Equal(got, want) {
			return fmt.Errorf("the oldest below %d are %v, want %v", below, got, want)
		}
	}
	if l.Closed() != n.closed || l.HadConsumer() != n.used {
		return fmt.Errorf("closed %v, used %v", l.Closed(), l.HadConsumer())
	}
	for b, s := range n.sessions {
		if number, last, open := l.Session(b); number != s.number || last != s.last || open != s.open {
			return fmt.Errorf("session of broker %d: %d, %d, %v, want %+v", b, number, last, open, s)
		}
	}
	for _, c := range append([]*naiveConsumer{n.worker}, n.consumers...) {
		if l.Attached(c.name) != (c.prefetch > 0) {
			return fmt.Errorf("consumer %+v attached: %v", c, l.Attached(c.name))
		}
		var got, want []Delivery
		l.EachUnacked(c.name, 0, func(d Delivery) bool { got = append(got, d); return true })
		for _, o := range n.holds(c) {
			r := n.records[o]
			want = append(want, Delivery{r.number, o, uint32(r.count), uint32(r.failures), r.reason, r.prompt})
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("consumer %+v holds %v, want %v", c, got, want)
		}
	}
	return nil
}

// someCommand makes a command that the ledger may or may not accept.
func someCommand(r *rand.Rand, n *naive, before []Command) Command {
	broker := r.Int32N(3)
	c := Command{Session: Session{Broker: broker, Number: 1}}
	if s := n.sessions[broker]; s != nil {
		c.Session.Number, c.Seq = s.number, s.last+1
	}
	for _, b := range before {
		if b.Session == c.Session {
			c.Seq = max(c.Seq, b.Seq+1)
		}
	}
	if r.IntN(20) == 0 {
		c.Seq += r.Uint64N(3) - 1
	}
	if r.IntN(20) == 0 {
		c.Session.Number += r.Uint64N(3) - 1
	}
	c.Consumer = 1 + r.Uint64N(4)
	ranges := func(most uint64) {
		for range 1 + r.IntN(3) {
			first := r.Uint64N(most + 2)
			c.Ranges = append(c.Ranges, Range{first, first + r.Uint64N(4)})
		}
	}
	open := n.sessions[broker] != nil && n.sessions[broker].open
	switch k := r.IntN(40); {
	case k == 0 || !open:
		c.Kind, c.Seq = Open, 1
		c.Session.Number++
	case k < 6:
		c.Kind, c.Prefetch = Attach, r.Uint32N(5)
		c.Once, c.Exclusive = r.IntN(3) == 0, r.IntN(6) == 0
		if n.more {
			c.Priority = r.Int32N(3) - 1
		}
		if n.links && !c.Once && r.IntN(3) > 0 {
			c.Credited, c.Drain, c.Limit = true, r.IntN(3) == 0, r.Uint64N(6)
			if found := n.find(Consumer{c.Session, c.Consumer}); found != nil {
				c.Limit += max(found.last, 1) - 1
			}
		}
	case k < 8:
		c.Kind, c.Outcome = Detach, Released+Outcome(r.IntN(2))
		if r.IntN(4) == 0 {
			c.Consumer = 0
		}
	case k < 32:
		c.Kind, c.Outcome = Settle, Outcome(r.IntN(5))
		if r.IntN(2) == 0 {
			c.Outcome = Acked
		}
		if c.Outcome == Released || c.Outcome == Modified {
			c.Due = max(0, n.time+r.Int64N(30)-20)
		}
		if n.links && c.Due == 0 && r.IntN(2) == 0 {
			c.Annotations = Annotations{fmt.Sprint("x-", r.IntN(3)): fmt.Sprint(r.IntN(9))}
		}
		if r.IntN(6) == 0 { // dead letters
			c.Session, c.Seq, c.Consumer = Session{}, 0, 0
		}
		last := uint64(0)
		if found := n.find(Consumer{c.Session, c.Consumer}); found != nil {
			last = found.last
			if held := n.holds(found); len(held) > 0 && r.IntN(2) == 0 { // in order
				first := n.records[held[0]].number
				c.Ranges = []Range{{first, first + r.Uint64N(3)}}
				return c
			}
		}
		ranges(last)
	case k < 36:
		c = Command{Kind: Remove, Reason: Reason(r.IntN(5))}
		ranges(uint64(n.next))
	case k < 38 && n.more && r.IntN(4) > 0:
		c = Command{Kind: Admit, First: n.next}
		if r.IntN(8) == 0 {
			c.First++
		}
		for range 1 + r.IntN(4) {
			a := Admission{N: 1 + r.Uint32N(3), Discard: r.IntN(4) == 0, Priority: uint8(r.IntN(3) * 100), Key: r.Uint64N(4)}
			if r.IntN(3) == 0 {
				a.Due = n.time + r.Int64N(20) - 5
			}
			c.Admitted = append(c.Admitted, a)
		}
	case k < 39 && n.more:
		c = Command{Kind: EndDelay, First: r.Int64N(n.end + 1), Discard: r.IntN(2) == 0}
		if delayed := n.delayed(); len(delayed) > 0 {
			c.First = delayed[r.IntN(len(delayed))]
			c.Until = n.records[c.First].due
		}
		switch r.IntN(5) {
		case 2:
			c.Kind, c.Discard, c.Copy = Relocate, false, n.next+r.Int64N(5)/4
		case 0:
			c.Kind, c.Discard, c.Due = Reschedule, false, max(0, n.time+r.Int64N(20)-5)
		case 1:
			c.Kind, c.Discard = DeadLetterDelayed, false
		}
	default:
		settings := int(NeedsAdmission)
		if n.more {
			settings = int(Purged)
		}
		c = Command{Kind: Set, Setting: 1 + Setting(r.IntN(settings-1))}
		switch c.Setting {
		case DeliveryLimit:
			c.Value = r.Int64N(4) - 1
		case Start:
			c.Value = r.Int64N(n.end + 2)
		case UnackedLimit, PendingLimit:
			c.Value = r.Int64N(20)
		case Closed:
			c.Value = r.Int64N(8) * r.Int64N(2)
		case Recovered:
			c.Value = 0
		case MaxLength:
			c.Value = r.Int64N(10) - 1
		case RetryOn, RetryDelay, RetryDelayLimit:
			c.Value = r.Int64N(4)
		case RetryBackoff:
			c.Value = r.Int64N(3)
		default:
			c.Value = r.Int64N(2)
		}
	}
	if c.Kind == Detach || c.Kind == Settle {
		if r.IntN(8) == 0 {
			c.Seq = 0
		}
	}
	return c
}

// A Ledger behaves like the naive one at every step. Each record is ready, held by one consumer, or settled. A copy
// restored from a snapshot continues identically, and equal logs give equal bytes.
func TestLikeANaiveLedger(t *testing.T) {
	for seed := range seeds(t, 40) {
		r := rand.New(rand.NewPCG(seed, 2))
		l, n, absolute := New(), newNaive(), New()
		n.more, n.links = seed%2 == 1, seed%4 == 3
		for step := range 300 {
			var what []Command
			if r.IntN(4) == 0 {
				n.extend(r.Int64N(5))
				l.Extend(n.end)
				absolute.Extend(n.end)
			} else {
				for range r.IntN(4) {
					what = append(what, someCommand(r, n, what))
				}
				time := n.time + r.Int64N(5) - 1
				frame, _ := l.AppendFrame(nil, time, what)
				long, _ := New().AppendFrame(nil, time, what) // it knows no consumers, so it uses the long encoding
				if len(frame) > len(long) {
					t.Fatalf("seed %d: %d bytes instead of %d", seed, len(frame), len(long))
				}
				n.apply(time, what)
				if _, err := l.Apply(frame); err != nil {
					t.Fatal(err)
				}
				if _, err := absolute.Apply(long); err != nil {
					t.Fatal(err)
				}
			}
			if err := compare(l, n); err != nil {
				t.Fatalf("seed %d, step %d, after %+v: %v", seed, step, what, err)
			}
			state := l.Snapshot()
			if !bytes.Equal(state, absolute.Snapshot()) {
				t.Fatalf("seed %d, step %d: the same log gives other bytes", seed, step)
			}
			if r.IntN(5) > 0 {
				continue
			}
			l = New()
			if err := l.Restore(state); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
			if !bytes.Equal(state, l.Snapshot()) {
				t.Fatalf("seed %d, step %d: a restored ledger gives other bytes", seed, step)
			}
		}
	}
}

// The purged offset only rises, stops at the end of the log, and is part of a snapshot but not of a rewound log.
func TestPurgedOffset(t *testing.T) {
	l := New()
	l.Extend(5)
	for _, step := range []struct{ set, want int64 }{{-1, 0}, {3, 3}, {2, 3}, {9, 5}} {
		frame, _ := l.AppendFrame(nil, 0, []Command{{Kind: Set, Setting: Purged, Value: step.set}})
		if _, err := l.Apply(frame); err != nil || SettingsOf(frame) != nil {
			t.Fatalf("setting %d gives the error %v, and the settings %v", step.set, err, SettingsOf(frame))
		}
		restored := New()
		if err := restored.Restore(l.Snapshot()); err != nil || restored.Setting(Purged) != step.want {
			t.Errorf("after %d, a copy has %d (%v), want %d", step.set, restored.Setting(Purged), err, step.want)
		}
		if l.Ready() != 5 {
			t.Errorf("after setting %d, %d records are ready, want all 5", step.set, l.Ready())
		}
	}
}
