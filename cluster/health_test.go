package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker that cannot apply metadata loses its lease, so most clients cannot use the partitions that it leads.
func TestRule24LaggingBrokerHandsOver(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		var stalled atomic.Int32
		defer stalled.Store(0)
		c := newSleepyCluster(t, 3, func(o *Options) {
			o.ControllerStore = func() {
				for stalled.Load() == o.NodeID {
					time.Sleep(time.Second)
				}
			}
		})
		controller := c.nodes[c.nodes[0].Controller()-1]
		sick := c.nodes[controller.self%3]
		setSleepTime(t, controller, time.Hour)
		topic := placed(t, controller, "t", sick.self, sick.self%3+1, controller.self)
		produceOne(t, c.nodes, topic, 0, "first")
		c.untilLedBy(topic, sick.self)
		stalled.Store(sick.self)
		setSleepTime(t, controller, 2*time.Hour)
		testkit.Until(t, "another broker leads", func() bool {
			l, ok := controller.Leader(topic.ID, 0)
			return ok && l.Node != sick.self
		})
		if !sick.Outdated() || controller.Outdated() {
			t.Errorf("outdated: the sick broker %t, the controller %t", sick.Outdated(), controller.Outdated())
		}
	})
}
