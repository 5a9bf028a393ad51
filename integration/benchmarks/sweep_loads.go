//go:build benchmarks

package main

import (
	"context"

	"github.com/balsa-broker/balsa/integration/benchmarks/sweep"
)

// sweptLoad is a load of the section sweep. Its result is a latency if its unit is "ms", and otherwise a rate.
type sweptLoad struct {
	name, unit string
	measure    func(*probe) (float64, error)
	conditions []sweep.Condition
}

// sweptLoads lists only the conditions that can affect each load. For example, a Kafka client always uses the leader,
// and reading committed records needs no sync.
var sweptLoads = []sweptLoad{
	{"produce", "records/s", (*probe).produce, onHardware(clientCount, partitionCount, messageSize)},
	{"consume", "records/s", (*probe).consume, []sweep.Condition{
		clientCount, withBase(partitionCount, 16), messageSize,
	}},
	{"keyed", "records/s", (*probe).keyed, onHardware(
		withBase(clientCount, 8), withBase(partitionCount, 16), messageSize,
	)},
	{"latency", "ms", (*probe).latency, onHardware(partitionCount, messageSize)},
	{"busy", "ms", (*probe).busy, onHardware(withBase(clientCount, 64), partitionCount)},
	{"publish", "messages/s", (*probe).publish, onHardware(clientCount, messageSize, usedBroker)},
	{"deliver", "messages/s", (*probe).deliver, onHardware(clientCount, messageSize, usedBroker)},
	{"stream", "messages/s", (*probe).stream, []sweep.Condition{
		brokerDistance, frameLoss, clientCount, partitionCount, messageSize, usedBroker,
	}},
	{"commit", "commits/s", (*probe).commit, onHardware(withBase(clientCount, 8), groupCount, partitionCount)},
	{"transaction", "transactions/s", (*probe).transaction, onHardware(clientCount, partitionCount, usedBroker)},
	{"share", "records/s", (*probe).share, onHardware(clientCount, groupCount, partitionCount, messageSize)},
	{"pull", "messages/s", (*probe).pull, []sweep.Condition{
		brokerDistance, clientCount, partitionCount, messageSize, usedBroker,
	}},
	{"pull-new", "messages/s", (*probe).pullNew, onHardware(clientCount, messageSize, usedBroker)},
	{"metadata", "changes/s", (*probe).metadata, onHardware(clientCount, partitionCount, usedBroker)},
}

// on binds the load to a cluster.
func (l sweptLoad) on(b *testbed) sweep.Load {
	return sweep.Load{
		Name: l.name, Unit: l.unit, IsLatency: l.unit == "ms", Conditions: l.conditions,
		Measure: func(ctx context.Context, p sweep.Point) (float64, error) {
			return b.measure(ctx, settingAt(p), l.measure)
		},
	}
}
