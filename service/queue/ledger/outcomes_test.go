package ledger

import (
	"errors"
	"testing"
)

// dead returns the Republisher's deliveries.
func dead(l *Ledger) (numbers []Delivery) {
	l.EachUnacked(Republisher, 0, func(d Delivery) bool { numbers = append(numbers, d); return true })
	return numbers
}

func TestDeliveryLimit(t *testing.T) {
	for _, letters := range []int64{0, 1} {
		l, s, seq := consumers(t, 1, 1)
		apply(t, l, Command{Kind: Set, Setting: DeliveryLimit, Value: 2}, Command{Kind: Set, Setting: DeadLetters, Value: letters})
		l.Extend(1)
		settle := func(number uint64, o Outcome) {
			seq++
			apply(t, l, Command{Kind: Settle, Session: s, Seq: seq, Consumer: 1, Outcome: o, Ranges: []Range{{number, number}}})
		}
		settle(1, Modified)
		settle(2, Released) // counts as a delivery, and not as a failure
		settle(3, Modified)
		expect(t, "after two failures", holds(l, Consumer{s, 1}), "4:0/4 ")
		settle(4, Modified)
		if l.Unacked() != 0 || l.Dead() != letters || l.Start() != 1-letters {
			t.Errorf("%d held, %d dead, start %d", l.Unacked(), l.Dead(), l.Start())
		}
		if letters == 0 {
			continue
		}
		if d := dead(l); d[0] != (Delivery{Number: 1, Offset: 0, Count: 4, Failures: 3, Reason: ReasonDeliveryLimit}) {
			t.Errorf("dead: %+v", d)
		}
		apply(t, l, Command{Kind: Settle, Ranges: []Range{{1, 1}}})
		if l.Start() != 1 || l.Dead() != 0 {
			t.Errorf("start %d, %d dead", l.Start(), l.Dead())
		}
	}
}

// A message with a retry delay becomes ready with the first frame at or after its due time.
func TestDelayedRetry(t *testing.T) {
	l, s, seq := consumers(t, 1, 1)
	l.Extend(1)
	apply(t, l, Command{Kind: Settle, Session: s, Seq: seq + 1, Consumer: 1, Outcome: Modified, Due: 5000, Ranges: []Range{{1, 1}}})
	if due, ok := l.NextDue(); due != 5000 || !ok || l.Unacked() != 0 || l.Ready() != 0 || l.Start() != 0 {
		t.Errorf("due %d, %d held, %d ready", due, l.Unacked(), l.Ready())
	}
	for _, time := range []int64{4999, 5000} {
		frame, _ := l.AppendFrame(nil, time, nil)
		if _, err := l.Apply(frame); err != nil {
			t.Fatal(err)
		}
		if l.Unacked() != time-4999 {
			t.Errorf("at %d: %d held", time, l.Unacked())
		}
	}
	if _, ok := l.NextDue(); ok {
		t.Error("still due")
	}
}

// With a queue's retry settings, the delay grows with each failure, up to a limit. A release that is not a failure is
// not delayed.
func TestRetrySettings(t *testing.T) {
	l, s, seq := consumers(t, 1, 1)
	apply(t, l, Command{Kind: Set, Setting: RetryOn, Value: RetryModified}, Command{Kind: Set, Setting: RetryDelay, Value: 3000},
		Command{Kind: Set, Setting: RetryDelayLimit, Value: 7000})
	l.Extend(1)
	number, now := uint64(0), l.Time()
	for i, want := range []int64{3000, 6000, 7000, 7000} {
		for _, o := range []Outcome{Released, Modified} {
			number++
			seq++
			apply(t, l, Command{Kind: Settle, Session: s, Seq: seq, Consumer: 1, Outcome: o, Ranges: []Range{{number, number}}})
			if _, delayed := l.NextDue(); delayed != (o == Modified) {
				t.Fatalf("failure %d: outcome %d is delayed: %v", i+1, o, delayed)
			}
		}
		due, _ := l.NextDue()
		if due-now != want {
			t.Errorf("failure %d waits for %d ms, want %d", i+1, due-now, want)
		}
		now = due
		frame, _ := l.AppendFrame(nil, now, nil)
		if _, err := l.Apply(frame); err != nil {
			t.Fatal(err)
		}
	}
}

// The retry delay grows with each failure.
func TestRetryGrowth(t *testing.T) {
	const s, m, h = 1000, 60_000, 3_600_000
	for _, c := range []struct {
		retry retry
		want  []int64
	}{
		{retry{RetryModified, 100, 250, BackoffLinear}, []int64{100, 200, 250}},
		{retry{RetryModified, 100, 1000, BackoffExponential}, []int64{100, 200, 400, 800, 1000, 1000}},
		{retry{RetryModified, 0, 0, BackoffRocketMQ}, []int64{10 * s, 30 * s, m, 2 * m, 3 * m, 4 * m, 5 * m, 6 * m, 7 * m, 8 * m, 9 * m, 10 * m, 20 * m, 30 * m, h, 2 * h, 2 * h}},
	} {
		for i, want := range c.want {
			if got := c.retry.due(0, Modified, uint16(i+1)); got != want {
				t.Errorf("%+v: %d ms after failure %d, want %d", c.retry, got, i+1, want)
			}
		}
	}
	if got := (&retry{RetryModified, maxDelay, 0, BackoffExponential}).due(0, Modified, 60_000); got != maxDelay {
		t.Errorf("the longest delay is %d", got)
	}
}

func TestGet(t *testing.T) {
	l, s, seq := consumers(t, 0, 0)
	get := func(id uint64) string {
		seq++
		apply(t, l, Command{Kind: Attach, Session: s, Seq: seq, Consumer: id, Prefetch: 1, Once: true})
		return holds(l, Consumer{s, id})
	}
	expect(t, "from an empty queue", get(1), "")
	l.Extend(2)
	expect(t, "the one that found nothing", holds(l, Consumer{s, 1}), "")
	expect(t, "first", get(2), "1:0/1 ")
	expect(t, "second", get(3), "1:1/1 ")
	if l.Consumers() != 0 || l.HadConsumer() || l.known != 2 {
		t.Errorf("%d consumers, %d known, used %v", l.Consumers(), l.known, l.HadConsumer())
	}
	apply(t, l, Command{Kind: Settle, Session: s, Seq: seq + 1, Consumer: 2, Ranges: []Range{{1, 1}}})
	if l.known != 1 || l.Start() != 1 {
		t.Errorf("%d known, start %d", l.known, l.Start())
	}
}

func TestExclusive(t *testing.T) {
	l, s, seq := consumers(t, 1, 1)
	attach := func(id uint64, exclusive bool) bool {
		seq++
		apply(t, l, Command{Kind: Attach, Session: s, Seq: seq, Consumer: id, Prefetch: 1, Exclusive: exclusive})
		return l.Attached(Consumer{s, id})
	}
	if !errors.Is(l.CheckAttach(true, false), ErrConsumers) || attach(2, true) {
		t.Error("an exclusive consumer beside another one")
	}
	seq++
	apply(t, l, Command{Kind: Detach, Session: s, Seq: seq, Consumer: 1, Outcome: Modified})
	if !attach(3, true) || !errors.Is(l.CheckAttach(false, false), ErrExclusive) || attach(4, false) {
		t.Error("a consumer beside an exclusive one")
	}
}

// With a single active consumer, the others wait until it detaches.
func TestSingleActive(t *testing.T) {
	l, s, seq := consumers(t, 2, 1)
	apply(t, l, Command{Kind: Set, Setting: SingleActive, Value: 1})
	l.Extend(3)
	expect(t, "the first", holds(l, Consumer{s, 1}), "1:0/1 ")
	expect(t, "the second", holds(l, Consumer{s, 2}), "")
	apply(t, l, Command{Kind: Detach, Session: s, Seq: seq + 1, Consumer: 1, Outcome: Released})
	expect(t, "the second", holds(l, Consumer{s, 2}), "1:0/2 ")
}

// A purge removes the records that no consumer holds. Other removals dead-letter each record, up to the pending limit.
func TestRemove(t *testing.T) {
	l, s, _ := consumers(t, 1, 2)
	l.Extend(10)
	apply(t, l, Command{Kind: Set, Setting: DeadLetters, Value: 1}, Command{Kind: Set, Setting: PendingLimit, Value: 3})
	all := []Range{{0, 1<<63 - 1}}
	remove := func(reason Reason) int64 {
		frame, _ := l.AppendFrame(nil, 1, []Command{{Kind: Remove, Reason: reason, Ranges: all}})
		removed, err := l.Apply(frame)
		if err != nil {
			t.Fatal(err)
		}
		return removed
	}
	if n := remove(ReasonExpired); n != 3 || l.Dead() != 3 || l.Next() != 5 {
		t.Errorf("%d removed, %d dead, next %d", n, l.Dead(), l.Next())
	}
	if n := remove(ReasonPurged); n != 5 || l.Ready() != 0 || l.Unacked() != 2 || l.Dead() != 3 {
		t.Errorf("%d removed, %d ready, %d held, %d dead", n, l.Ready(), l.Unacked(), l.Dead())
	}
	expect(t, "the consumer", holds(l, Consumer{s, 1}), "1:0/1 2:1/1 ")
}

// Only ready records count toward the length of a queue, and the oldest is dropped.
func TestMaxLength(t *testing.T) {
	l, s, _ := consumers(t, 1, 2)
	apply(t, l, Command{Kind: Set, Setting: MaxLength, Value: 3}, Command{Kind: Set, Setting: DeadLetters, Value: 1})
	l.Extend(5)
	if l.Ready() != 3 || l.Dead() != 0 {
		t.Errorf("%d ready, %d dead", l.Ready(), l.Dead())
	}
	l.Extend(7)
	if d := dead(l); l.Ready() != 3 || len(d) != 2 || d[0].Offset != 2 || d[1].Offset != 3 || d[0].Reason != ReasonMaxLength {
		t.Errorf("%d ready, dead are %v", l.Ready(), d)
	}
	apply(t, l, Command{Kind: Detach, Session: s, Consumer: 1, Outcome: Released})
	if d := dead(l); l.Ready() != 3 || len(d) != 4 || d[2].Offset != 0 || d[3].Offset != 1 {
		t.Errorf("%d ready, dead are %v", l.Ready(), d)
	}
}

// At the unacked or pending limit, no new records are assigned.
func TestLimits(t *testing.T) {
	l, s, seq := consumers(t, 1, 100)
	apply(t, l, Command{Kind: Set, Setting: UnackedLimit, Value: 4}, Command{Kind: Set, Setting: PendingLimit, Value: 2})
	l.Extend(100)
	if l.Unacked() != 4 {
		t.Errorf("%d held", l.Unacked())
	}
	apply(t, l, Command{Kind: Settle, Session: s, Seq: seq + 1, Consumer: 1, Outcome: Modified, Due: 5000, Ranges: []Range{{1, 3}}})
	if l.Unacked() != 1 || l.Next() != 4 || l.Delayed() != 3 {
		t.Errorf("%d held, next %d, %d delayed", l.Unacked(), l.Next(), l.Delayed())
	}
}

// Acks in order take three bytes for each consumer.
func TestAcksAreShort(t *testing.T) {
	l, s, seq := consumers(t, 8, 60)
	settled := uint64(0)
	for range 1000 {
		l.Extend(l.End() + 8*60)
		var commands []Command
		for id := range uint64(8) {
			seq++
			commands = append(commands, Command{Kind: Settle, Session: s, Seq: seq, Consumer: id + 1, Ranges: []Range{{settled + 1, settled + 60}}})
		}
		settled += 60
		empty, _ := l.AppendFrame(nil, 1, []Command{{Kind: Open, Session: s, Seq: seq}})
		frame, _ := l.AppendFrame(nil, 1, commands)
		if n := len(frame) - len(empty) + 1; n > 3*8 {
			t.Fatalf("%d bytes", n)
		}
		if _, err := l.Apply(frame); err != nil || l.Unacked() > 0 {
			t.Fatal(l.Unacked(), err)
		}
	}
}

// A redrive removes up to a thousand single records with one command. That must not copy the delayed records for each.
func TestRemovingReadyRecordsLeavesDelayedAlone(t *testing.T) {
	l := New()
	l.Extend(101_000)
	apply(t, l, Command{Kind: Set, Setting: NeedsAdmission, Value: 1}, Command{Kind: Admit, Admitted: []Admission{{N: 1000}, {N: 100_000, Due: 1 << 42}}})
	offset := uint64(0)
	allocations := testing.AllocsPerRun(10, func() {
		apply(t, l, Command{Kind: Remove, Reason: ReasonPurged, Ranges: []Range{{offset, offset}}})
		offset += 2
	})
	if allocations > 20 || l.Delayed() != 100_000 || l.Ready() != 1000-11 {
		t.Errorf("%v allocations, %d delayed, %d ready", allocations, l.Delayed(), l.Ready())
	}
}
