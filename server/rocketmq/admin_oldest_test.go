package rocketmq

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func TestSearchForTheOldestMessageIsSpreadOverRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var x oldestMessage
		list := func() []meta.PartitionKey { return []meta.PartitionKey{{Partition: 7}, {}, {Partition: 3}} }
		for _, want := range []int64{7, 7, 3, 3} {
			got := x.time(list, func(key meta.PartitionKey) int64 {
				time.Sleep(oldestStep)
				return int64(key.Partition)
			})
			if got != want {
				t.Fatalf("the time is %d, want %d", got, want)
			}
			time.Sleep(oldestLifetime)
		}
	})
}
