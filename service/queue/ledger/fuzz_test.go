package ledger

import (
	"bytes"
	"testing"
)

// consistent fails the test if l contradicts itself.
func consistent(t *testing.T, l *Ledger) {
	t.Helper()
	seen := map[int64]bool{}
	start := l.next
	note := func(offset int64) {
		if seen[offset] || offset < 0 || offset >= l.next {
			t.Fatalf("offset %d is twice below %d, or does not belong there", offset, l.next)
		}
		seen[offset] = true
		start = min(start, offset)
	}
	held := 0
	for _, s := range l.sessions {
		for _, c := range s.sorted() {
			c.unacked.each(0, func(d *delivery) bool { held++; note(d.offset); return true })
		}
	}
	l.republisher.unacked.each(0, func(d *delivery) bool { note(d.offset); return true })
	l.ready.each(func(r *pendingRecord) bool { note(r.offset); return true })
	l.delayed.each(func(r *pendingRecord) bool { note(r.offset); return true })
	behind := 0
	for _, list := range l.keys.blocked {
		for _, p := range list {
			behind++
			note(p.offset)
		}
	}
	for offset, key := range l.keys.heads {
		if _, ok := l.keys.blocked[key]; !ok || !seen[offset] {
			t.Fatalf("offset %d is the head of key %d, and not in the queue", offset, key)
		}
	}
	if behind != l.keys.waiting || len(l.keys.heads) != len(l.keys.blocked) {
		t.Fatalf("%d records wait behind others, want %d; %d keys, want %d", behind, l.keys.waiting, len(l.keys.heads), len(l.keys.blocked))
	}
	if l.Start() != start || l.unacked != held || len(seen) != held+l.pending() || l.next > l.end {
		t.Fatalf("start %d, want %d; %d held, want %d; %d unsettled; next %d, end %d", l.Start(), start, l.unacked, held, len(seen), l.next, l.end)
	}
}

// someState is a ledger with something of each kind in it.
func someState() *Ledger {
	l := New()
	l.Extend(100)
	s := Session{Broker: 1, Number: 7}
	frame, _ := l.AppendFrame(nil, 1000, []Command{
		{Kind: Set, Setting: DeadLetters, Value: 1},
		{Kind: Open, Session: s, Seq: 1},
		{Kind: Attach, Session: s, Seq: 2, Consumer: 1, Prefetch: 10},
		{Kind: Attach, Session: s, Seq: 3, Consumer: 2, Prefetch: 5},
	})
	if _, err := l.Apply(frame); err != nil {
		panic(err)
	}
	frame, _ = l.AppendFrame(nil, 1001, []Command{
		{Kind: Settle, Session: s, Seq: 4, Consumer: 1, Ranges: []Range{{1, 2}, {4, 4}}},
		{Kind: Settle, Session: s, Seq: 5, Consumer: 1, Outcome: Modified, Due: 5000, Ranges: []Range{{3, 3}}},
		{Kind: Settle, Session: s, Seq: 6, Consumer: 2, Outcome: Rejected, Ranges: []Range{{1, 1}}},
		{Kind: Attach, Session: s, Seq: 7, Consumer: 1, Once: true},
		{Kind: Detach, Session: s, Seq: 8, Consumer: 2, Outcome: Modified},
	})
	if _, err := l.Apply(frame); err != nil {
		panic(err)
	}
	return l
}

// screenedState is a ledger whose records have priorities, delays and keys.
func screenedState() *Ledger {
	l, s := New(), Session{Broker: 1, Number: 7}
	l.Extend(100)
	frame, _ := l.AppendFrame(nil, 1000, []Command{
		{Kind: Set, Setting: NeedsAdmission, Value: 1},
		{Kind: Set, Setting: OrderByKey, Value: 1},
		{Kind: Open, Session: s, Seq: 1},
		{Kind: Attach, Session: s, Seq: 2, Consumer: 1, Prefetch: 2, Priority: 5},
		{Kind: Admit, Admitted: []Admission{{N: 3, Priority: 9, Key: 1}, {N: 2, Due: 2000, Key: 2}, {N: 4, Discard: true}, {N: 8, Priority: 1}, {N: 1, Due: 5000}}},
	})
	if _, err := l.Apply(frame); err != nil {
		panic(err)
	}
	return l
}

// Any bytes are an error or change the ledger to another valid state.
func FuzzApply(f *testing.F) {
	frame, _ := New().AppendFrame(nil, 1002, every())
	f.Add(frame)
	frame, _ = someState().AppendFrame(nil, 1002, []Command{{Kind: Settle, Session: Session{1, 7}, Seq: 9, Consumer: 1, Ranges: []Range{{5, 6}}}})
	f.Add(frame)
	f.Fuzz(func(t *testing.T, frame []byte) {
		l := someState()
		if len(frame)%2 == 1 {
			l = screenedState()
		}
		if _, err := l.Apply(frame); err != nil {
			return
		}
		consistent(t, l)
		state := l.Snapshot()
		other := New()
		if err := other.Restore(state); err != nil {
			t.Fatal(err)
		}
		l.Extend(200)
		other.Extend(200)
		consistent(t, other)
		if !bytes.Equal(l.Snapshot(), other.Snapshot()) {
			t.Fatal("a restored ledger goes on in another way")
		}
	})
}

// Any bytes are an error or a valid state, which more records and commands change to other valid states.
func FuzzRestore(f *testing.F) {
	f.Add(New().Snapshot())
	f.Add(someState().Snapshot())
	f.Add(screenedState().Snapshot())
	f.Add([]byte("\x010000000\x040\x02010000")) // a record below offset 0
	f.Fuzz(func(t *testing.T, state []byte) {
		l := New()
		if err := l.Restore(state); err != nil {
			if len(l.Snapshot()) != len(New().Snapshot()) {
				t.Fatal("a state that was refused left something")
			}
			return
		}
		consistent(t, l)
		again := New()
		if err := again.Restore(l.Snapshot()); err != nil || !bytes.Equal(l.Snapshot(), again.Snapshot()) {
			t.Fatalf("its snapshot is another state: %v", err)
		}
		l.Extend(min(l.End(), 1<<40) + 100)
		for range 2 {
			frame, _ := l.AppendFrame(nil, 2000, every())
			if _, err := l.Apply(frame); err != nil {
				t.Fatal(err)
			}
			consistent(t, l)
		}
	})
}

func FuzzReadCommands(f *testing.F) {
	f.Add(AppendCommands(nil, every()[:7]))
	f.Fuzz(func(t *testing.T, b []byte) {
		commands, err := ReadCommands(b)
		if err != nil {
			return
		}
		again, err := ReadCommands(AppendCommands(nil, commands))
		if err != nil || len(again) != len(commands) {
			t.Fatalf("%d commands became %d: %v", len(commands), len(again), err)
		}
		l := someState()
		frame, n := l.AppendFrame(nil, 0, commands)
		if _, err := l.Apply(frame); err != nil || n == 0 && len(commands) > 0 {
			t.Fatalf("%d of %d commands fit, and the ledger says %v", n, len(commands), err)
		}
	})
}
