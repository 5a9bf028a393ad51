package ledger

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

// mixIn adds IDs to the admissions of random commands, and sometimes a setting of balsa.version 24.
func mixIn(r *rand.Rand, l *Ledger, commands []Command) []Command {
	for _, c := range commands {
		for i := range c.Admitted {
			c.Admitted[i].ID, c.Admitted[i].At = ID{byte(r.IntN(12))}, l.Time()
		}
	}
	switch r.IntN(30) {
	case 0:
		return append(commands, set(DedupSize, r.Int64N(10)), set(DedupWindow, r.Int64N(3)*20))
	case 1:
		return append(commands, set(Independent, 1))
	case 2:
		return append(commands, set(Replay, r.Int64N(l.End()+2)))
	}
	return commands
}

// randomFrame returns a frame that fits the ledger. The naive ledger only supplies the sessions and consumers.
func randomFrame(r *rand.Rand, l *Ledger, n *naive) []byte {
	var commands []Command
	for range r.IntN(4) {
		commands = append(commands, someCommand(r, n, commands))
	}
	time := n.time + r.Int64N(5)
	n.apply(time, commands)

	commands = append(commands, set(NeedsAdmission, 1), Command{
		Kind: Admit, First: l.Next(), Admitted: []Admission{{N: 1, Key: r.Uint64N(4), Due: time + r.Int64N(20) - 10}},
	})
	frame, _ := New().AppendFrame(nil, time, mixIn(r, l, commands))
	return frame
}

// With IDs and replays, a ledger stays consistent and bounded, equals its snapshot, and can be followed by a standby.
func TestRuleQ26IDsAreInSnapshotsAndImages(t *testing.T) {
	remembered := 0
	for seed := range seeds(t, 60) {
		r, n := rand.New(rand.NewPCG(seed, 4)), newNaive()
		n.more = true
		l, twin := New(), New()
		standby := standbyOf(t, l)
		for step := range 300 {
			frame := randomFrame(r, l, n)
			n.extend(r.Int64N(3))
			for _, each := range []*Ledger{l, twin} {
				if _, err := each.Apply(frame); err != nil {
					t.Fatal(err)
				}
				each.Extend(n.end)
			}
			if !bytes.Equal(l.Snapshot(), twin.Snapshot()) || l.IDs() > l.seen.size {
				t.Fatalf("seed %d, step %d: a restored ledger differs, or %d IDs are too many", seed, step, l.IDs())
			}
			twin = restored(t, l)

			if r.IntN(5) == 0 {
				follow(t, standby, l)
				standby = restored(t, standby)
				if !slices.Equal(standby.seen.list, l.seen.list) {
					t.Fatalf("seed %d, step %d: the standby has %v instead of %v", seed, step, standby.seen, l.seen)
				}
				remembered += l.IDs()
			}
		}
	}
	if remembered == 0 {
		t.Fatal("no ID was remembered")
	}
}

// A backlog is admitted late, but its IDs count by the times of arrival.
func TestWindowIsMeasuredBetweenArrivals(t *testing.T) {
	l := New()
	apply(t, l, set(NeedsAdmission, 1), set(DedupSize, 10), set(DedupWindow, 100))
	l.Extend(4)
	for offset, at := range []int64{1000, 1099, 1100, 1150} {
		admit := Command{Kind: Admit, First: int64(offset), Admitted: []Admission{{N: 1, ID: ID{1}, At: at}}}
		frame, _ := l.AppendFrame(nil, 9000, []Command{admit})
		if _, err := l.Apply(frame); err != nil {
			t.Fatal(err)
		}
	}

	dropped := l.TakeDropped()[ReasonDuplicate]
	if got := l.Waiting(0, 4, 4); !slices.Equal(got, []int64{0, 2}) || dropped != 2 || l.IDs() != 0 {
		t.Errorf("%v are ready, %d dropped and %d remembered; want [0 2], 2 and 0", got, dropped, l.IDs())
	}
}
