package storemaint

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

// createTiered creates a tiered topic with one replica, which is on this broker.
func (b *broker) createTiered(t *testing.T, localRetentionMillis string) *meta.Topic {
	t.Helper()
	topics, errs := b.node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{{
		Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {b.node.Self()}},
		Configs: map[string]string{
			config.RemoteStorageEnable: "true", "segment.bytes": "524288", "local.retention.ms": localRetentionMillis,
		},
	}}, false)
	testkit.Must(t, errs[0])
	return topics[0]
}

func TestBrokerWithoutAStoreReportsTieredTopics(t *testing.T) {
	testbed.Simulate(t, testBrokerWithoutAStoreReportsTieredTopics)
}

func testBrokerWithoutAStoreReportsTieredTopics(t *testing.T) {
	brokers := start(t, &remotetest.Memory{}, nil)
	b := brokers[1]
	if s := b.Status(t.Context()); len(s.Brokers) > 0 || b.health().Cause != "" {
		t.Errorf("without tiered topics, the status is %+v, and the health is %+v", s, b.health())
	}
	brokers[0].createTiered(t, "-2")
	testkit.Must(t, brokers[0].node.Lease.Everywhere(t.Context()))
	if s := b.Status(t.Context()); len(s.Brokers) != 1 || s.Brokers[0].Location != "" || b.health().Cause == "" {
		t.Errorf("with a tiered topic, the status is %+v, and the health is %+v", s, b.health())
	}
}

// The times in this test are simulated.
func TestRuleT3ClusterThatWasTakenOverEvictsNothing(t *testing.T) {
	testbed.Simulate(t, testRuleT3ClusterThatWasTakenOverEvictsNothing)
}

func testRuleT3ClusterThatWasTakenOverEvictsNothing(t *testing.T) {
	store := &remotetest.Memory{}
	b := start(t, store)[0]
	topic := b.createTiered(t, "30000")
	var p *partition.Partition
	for range 2 {
		testkit.UntilOK(t, "a batch is stored", func() error {
			var ok bool
			if p, ok = b.node.Partition(topic.ID, 0); !ok {
				return partition.ErrNotLeader
			}
			var batch record.Builder
			batch.Add(time.Now().UnixMilli(), nil, make([]byte, 300<<10))
			return p.Append(batch.Build(), -1, testkit.Timeout).Result().Err
		})
	}
	testkit.Until(t, "a segment is uploaded", func() bool { return len(p.Tier().Objects()) > 0 })
	store.Age(remote.TakeOverAfter)
	other := remotetest.NewClient(t, store, "other")
	testkit.Must(t, other.TakeOver(t.Context(), b.store.ClusterID()))
	_ = b.store.CheckMarker(t.Context()) // the hour has not passed for the broker's cache
	time.Sleep(time.Minute)
	if p.LocalStart() > 0 {
		t.Fatal("the records exist only in an object that another cluster may delete")
	}
	testkit.Must(t, other.UndoTakeOver(t.Context(), b.store.ClusterID(), false))
	testkit.Until(t, "the segment is evicted", func() bool { return p.LocalStart() > 0 })
}
