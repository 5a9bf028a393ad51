package ledger

import (
	"bytes"
	"math"
	"testing"
)

// applyAndCopy applies commands, and returns a ledger that was restored from the resulting snapshot.
func applyAndCopy(t *testing.T, l *Ledger, commands ...Command) *Ledger {
	t.Helper()
	frame, _ := l.AppendFrame(nil, 0, commands)
	if _, err := l.Apply(frame); err != nil {
		t.Fatal(err)
	}
	restored := New()
	if err := restored.Restore(l.Snapshot()); err != nil || !bytes.Equal(restored.Snapshot(), l.Snapshot()) {
		t.Fatalf("after %+v, a restored ledger differs from its original: %v", commands, err)
	}
	return restored
}

func TestKeepFailedBlamesOnlyTheOldestDeliveryAndDropsNothing(t *testing.T) {
	for keep, want := range map[int64]struct{ ready, dead, dropped int64 }{0: {0, 0, 5}, 1: {4, 1, 0}} {
		l, s := New(), Session{Broker: 1, Number: 1}
		l.Extend(5)
		l = applyAndCopy(t, l,
			Command{Kind: Set, Setting: DeliveryLimit, Value: 0}, Command{Kind: Set, Setting: KeepFailed, Value: keep},
			Command{Kind: Open, Session: s, Seq: 1},
			Command{Kind: Attach, Session: s, Seq: 2, Consumer: 1, Prefetch: 5})
		applyAndCopy(t, l, Command{Kind: Detach, Session: s, Seq: 3, Consumer: 1, Outcome: Modified})

		dropped := l.TakeDropped()[ReasonDeliveryLimit]
		if l.Ready() != want.ready || l.Dead() != want.dead || dropped != want.dropped {
			t.Errorf("with KeepFailed=%d, a lost consumer leaves %d ready, %d dead and %d dropped records, want %+v",
				keep, l.Ready(), l.Dead(), dropped, want)
		}
	}
}

func TestRecordKeepsTheTTLOfItsArrival(t *testing.T) {
	l := New()
	for _, ttl := range []int64{-1, 50, 7, -1} {
		l = applyAndCopy(t, l, Command{Kind: Set, Setting: TTL, Value: 1}, Command{Kind: Set, Setting: TTL, Value: ttl})
		l.Extend(l.End() + 2)
	}
	l = applyAndCopy(t, l, Command{Kind: Set, Setting: BacklogTTL, Value: 3})

	for offset, want := range map[int64][2]int64{1: {-1, 2}, 2: {50, 4}, 5: {7, 6}, 6: {-1, math.MaxInt64}} {
		if ttl, below := l.TTLs().At(offset); [2]int64{ttl, below} != want {
			t.Errorf("record %d has the TTL %d up to offset %d, want %v", offset, ttl, below, want)
		}
	}
}

func TestForgottenTTLIsNeverShortened(t *testing.T) {
	const changes = 2 * maxTTLPeriods
	l := New()
	for ttl := int64(changes); ttl > 0; ttl-- {
		l = applyAndCopy(t, l, Command{Kind: Set, Setting: TTL, Value: ttl})
		l.Extend(l.End() + 1)
	}
	for offset := range int64(changes) {
		if ttl, _ := l.TTLs().At(offset); ttl < changes-offset {
			t.Errorf("record %d has the TTL %d, want at least %d", offset, ttl, changes-offset)
		}
	}
}
