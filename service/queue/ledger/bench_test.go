package ledger

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
)

// consumers makes a ledger with n consumers of one session.
func consumers(tb testing.TB, n int, prefetch uint32) (l *Ledger, s Session, seq uint64) {
	l, s = New(), Session{Broker: 1, Number: 1}
	commands := []Command{{Kind: Open, Session: s, Seq: 1}}
	for i := range n {
		commands = append(commands, Command{Kind: Attach, Session: s, Seq: uint64(i + 2), Consumer: uint64(i + 1), Prefetch: prefetch})
	}
	apply(tb, l, commands...)
	return l, s, uint64(n + 1)
}

func apply(tb testing.TB, l *Ledger, commands ...Command) {
	frame, n := l.AppendFrame(nil, 1, commands)
	if _, err := l.Apply(frame); err != nil || n != len(commands) {
		tb.Fatal(n, err)
	}
}

// One operation is one message: it is assigned, and settled in order.
func BenchmarkInOrder(b *testing.B) {
	for _, n := range []int{1, 8} {
		b.Run(fmt.Sprintf("consumers=%d", n), func(b *testing.B) {
			const prefetch = 1000
			l, s, seq := consumers(b, n, prefetch)
			commands, frame := make([]Command, n), []byte(nil)
			settled := uint64(0) // by each consumer
			b.ResetTimer()
			for done := 0; done < b.N; done += n * prefetch {
				l.Extend(l.End() + int64(n*prefetch))
				for i := range commands {
					seq++
					commands[i] = Command{Kind: Settle, Session: s, Seq: seq, Consumer: uint64(i + 1), Ranges: []Range{{settled + 1, settled + prefetch}}}
				}
				settled += prefetch
				frame, _ = l.AppendFrame(frame[:0], 1, commands)
				if _, err := l.Apply(frame); err != nil || l.Unacked() > 0 {
					b.Fatal(l.Unacked(), err)
				}
			}
		})
	}
}

const million = 1_000_000

// One operation is one of a million records: they are assigned to 8 consumers, return with the session, and are
// assigned again.
func BenchmarkMillionReturned(b *testing.B) {
	for b.Loop() {
		l, s, _ := consumers(b, 8, million)
		l.Extend(million)
		apply(b, l, Command{Kind: Detach, Session: s, Outcome: Modified})
		if l.Ready() != million || l.ready.n != million {
			b.Fatal(l.Ready())
		}
		s.Number++
		apply(b, l, Command{Kind: Open, Session: s, Seq: 1}, Command{Kind: Attach, Session: s, Seq: 2, Consumer: 1, Prefetch: million})
		if l.Unacked() != million {
			b.Fatal(l.Unacked())
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/million/float64(b.N), "ns/record")
}

// One operation is one snapshot of a million held records.
func BenchmarkSnapshot(b *testing.B) {
	l, _, _ := consumers(b, 8, million)
	l.Extend(million)
	for b.Loop() {
		b.SetBytes(int64(len(l.Snapshot())))
	}
}

func BenchmarkRestore(b *testing.B) {
	l, _, _ := consumers(b, 8, million)
	l.Extend(million)
	state := l.Snapshot()
	b.SetBytes(int64(len(state)))
	for b.Loop() {
		if err := l.Restore(state); err != nil {
			b.Fatal(err)
		}
	}
}

// One operation admits a million delayed records whose times are in a random order.
func BenchmarkMillionDelayed(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for b.Loop() {
		before, l, r := heap(), New(), rand.New(rand.NewPCG(1, 1))
		l.Extend(million)
		apply(b, l, Command{Kind: Set, Setting: NeedsAdmission, Value: 1})
		for list := make([]Admission, 2500); l.Next() < million; {
			for i := range list {
				list[i] = Admission{N: 1, Due: 1<<42 + r.Int64N(200_000)}
			}
			apply(b, l, Command{Kind: Admit, First: l.Next(), Admitted: list})
		}
		b.ReportMetric((heap()-before)/float64(l.Delayed()), "bytes/record")
		runtime.KeepAlive(l)
	}
}
