package rocketmq

import (
	"testing"
	"testing/synctest"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

func TestOffsetPassesAnOwedMessageAfterItsDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var x owedMessages
		key := owedQueue{group: "g"}
		// pull expects a delivery of the message at an offset, or none for 0, and then a committed offset.
		pull := func(status reader.Status, want, wantCommitted int64) {
			t.Helper()
			time.Sleep(owedPause)
			var got int64
			_, repaid, err := x.read(key, &reader.Request{Offset: 100, MaxMessages: 32},
				func(q *reader.Request) (reader.Result, error) {
					if status == reader.NoNews {
						return reader.Result{Status: status, Next: q.Offset}, nil
					}
					got = q.Offset
					return reader.Result{Status: status, Count: q.MaxMessages, Next: got + int64(q.MaxMessages)}, nil
				})
			if repaid != nil {
				repaid()
			}
			time.Sleep(2 * owedGrace)
			if committed := x.limit(key, 100); err != nil || got != want || committed != wantCommitted {
				t.Fatalf("delivered %d and committed %d, want %d and %d: %v", got, committed, want, wantCommitted, err)
			}
		}
		for _, p := range []wire.Position{5, 6, 90} {
			x.add("g", p)
		}
		pull(reader.NoNews, 0, 5) // from a new leader
		pull(reader.Found, 5, 5)
		x.add("g", 5) // it has failed again
		pull(reader.Found, 90, 5)
		pull(reader.Found, 5, 100)

		for i := range wire.Position(2 * maxOwed) {
			x.add("g", 2*i)
		}
		if runs := x.debts[key].runs; len(runs) != maxOwed || runs[maxOwed-1].last != 4*maxOwed-2 {
			t.Errorf("there are %d runs, and the last is %v", len(runs), runs[len(runs)-1])
		}
	})
}
