package rocketmq

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestStalledPartitionLeavesRoomForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b backlog
		stalled, slow := meta.PartitionKey{Partition: 1}, meta.PartitionKey{Partition: 2}
		testkit.Must(t, errors.Join(b.add(stalled, 1), b.add(slow, 1), b.add(slow, 1)))
		time.Sleep(storeTime)
		b.remove(slow, 1)
		time.Sleep(time.Second)
		if err := b.add(stalled, 1); !errors.Is(err, errStalled) {
			t.Errorf("the stalled partition: %v", err)
		}
		testkit.Must(t, b.add(slow, 1))
		b.remove(stalled, 1)
		testkit.Must(t, b.add(stalled, 1))
	})
}
