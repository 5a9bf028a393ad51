package admin

import (
	"reflect"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// A status describes a replica that was never written without loading it, and in the same way as after loading it.
func TestStatusLoadsNoUnwrittenReplica(t *testing.T) {
	brokers := queuetest.Cluster(t, 3)
	testkit.Until(t, "partitions may sleep", func() bool {
		return brokers[0].Node.Image().Feature(meta.FeatureBalsa) >= meta.LightLevel
	})
	queuetest.SetForCluster(t, brokers[0].Service, "balsa.replica.sleep.ms", "100")
	queuetest.DeclareDurable(t, brokers[0].Service, "unused", nil)
	topic := brokers[0].Node.Image().Queue("/", "unused")
	for _, b := range brokers {
		n := b.Node
		testkit.Until(t, "all replicas are in sync", func() bool {
			return len(n.InSync(topic.ID, 0)) == 3 && n.Unwritten(topic.ID, 0)
		})
		before := Status(n, nil, StatusQuery{Topic: topic.Name}).Local
		if !n.Unwritten(topic.ID, 0) {
			t.Errorf("broker %d loaded the replica", b.ID)
		}
		n.Partition(topic.ID, 0)
		if after := Status(n, nil, StatusQuery{Topic: topic.Name}).Local; len(after) != 1 || !reflect.DeepEqual(before, after) {
			t.Errorf("broker %d:\nunloaded %+v\nloaded   %+v", b.ID, before, after)
		}
	}
}
