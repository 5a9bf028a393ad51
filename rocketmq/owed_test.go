package rocketmq

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOffsetPassesAnOwedMessageAfterItsDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var x owedMessages
		key := owedQueue{group: "g"}
		expect := func(want int64) {
			t.Helper()
			time.Sleep(2 * owedGrace)
			if got := x.limit(key, 100); got != want {
				t.Fatalf("the offset is %d, want %d", got, want)
			}
		}
		x.add("g", 7)
		d, _ := x.get(key)
		x.add("g", 5) // during the read
		x.repay(key, d, 1)
		expect(5)
		for _, want := range []int64{5, 5, 100} {
			d, _ = x.get(key)
			x.repay(key, d, 1)
			expect(want)
		}
	})
}
