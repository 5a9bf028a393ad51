//go:build benchmarks

package main

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/sweep"
	"github.com/balsa-broker/balsa/integration/emulate"
)

// The conditions of the sweep. "The leader" is the broker that leads the load's queue or first partition, or else the
// controller.
var (
	leaderSync = sweep.Condition{
		Name: "leader-sync", Unit: " ms", Kind: sweep.Hardware, Ladder: []float64{0.5, 2, 8}, Base: 2,
	}
	followerSync = sweep.Condition{
		Name: "follower-sync", Unit: " ms", Kind: sweep.Hardware, Ladder: []float64{0.5, 2, 8}, Base: 2,
	}
	// slowFollower multiplies the sync time of one of the two followers.
	slowFollower = sweep.Condition{
		Name: "slow-follower", Unit: " times", Kind: sweep.Hardware, Ladder: []float64{1, 4}, Base: 1,
	}
	brokerDistance = sweep.Condition{
		Name: "distance", Unit: " ms", Kind: sweep.Hardware, Ladder: []float64{0.5, 2, 8, 32}, Base: 2,
	}
	frameLoss = sweep.Condition{Name: "loss", Unit: " %", Kind: sweep.Hardware, Ladder: []float64{0, 0.01, 0.04}}

	clientCount    = sweep.Condition{Name: "clients", Ladder: []float64{1, 8, 64}, Base: 1}
	partitionCount = sweep.Condition{Name: "partitions", Ladder: []float64{1, 16, 256}, Base: 1}
	groupCount     = sweep.Condition{Name: "groups", Ladder: []float64{1, 8, 64}, Base: 1}
	messageSize    = sweep.Condition{Name: "size", Unit: " B", Ladder: []float64{128, 1024, 8192, 65536}, Base: 1024}
	// usedBroker is 0 if the clients use the leader, and 1 if they use another broker.
	usedBroker = sweep.Condition{Name: "broker", Unit: " hops", Kind: sweep.Choice, Ladder: []float64{0, 1}}

	hardwareConditions = []sweep.Condition{leaderSync, followerSync, slowFollower, brokerDistance, frameLoss}
	sweptConditions    = onHardware(clientCount, partitionCount, groupCount, messageSize, usedBroker)
)

// onHardware returns the conditions of a load that depends on all disks and on the network.
func onHardware(others ...sweep.Condition) []sweep.Condition {
	return slices.Concat(hardwareConditions, others)
}

// withBase returns the condition with another base value.
func withBase(c sweep.Condition, base float64) sweep.Condition {
	c.Base = base
	return c
}

// setting has the values of all conditions for one measurement.
type setting struct {
	leaderSync, followerSync, otherFollowerSync time.Duration
	roundTrip                                   time.Duration
	loss                                        float64 // a fraction

	clients, partitions, groups int
	sizeBytes                   int
	hops                        int // 1 if the clients use another broker than the leader
}

// settingAt uses the base value for each condition that the point does not have.
func settingAt(p sweep.Point) setting {
	value := func(c sweep.Condition) float64 {
		if v, found := p[c.Name]; found {
			return v
		}
		return c.Base
	}
	duration := func(millis float64) time.Duration { return time.Duration(millis * float64(time.Millisecond)) }
	return setting{
		leaderSync:        duration(value(leaderSync)),
		followerSync:      duration(value(followerSync)),
		otherFollowerSync: duration(value(followerSync) * value(slowFollower)),
		roundTrip:         duration(value(brokerDistance)),
		loss:              value(frameLoss) / 100,
		clients:           int(value(clientCount)),
		partitions:        int(value(partitionCount)),
		groups:            int(value(groupCount)),
		sizeBytes:         int(value(messageSize)),
		hops:              int(value(usedBroker)),
	}
}

// profile assigns the disks to the brokers, given the index of the leader.
func (s setting) profile(leader int) emulate.Profile {
	delays := make([]time.Duration, replicaCount)
	delays[leader] = s.leaderSync
	delays[(leader+1)%replicaCount] = s.followerSync
	delays[(leader+2)%replicaCount] = s.otherFollowerSync
	return emulate.Profile{RoundTrip: s.roundTrip, Loss: s.loss, SyncDelays: delays}
}

// window returns the number of messages that each client may have in flight. The total does not depend on the number
// of clients, and a slow cluster can drain it within seconds.
func (s setting) window() int {
	const totalBytes, totalMessages = 16 << 20, 50_000
	return max(min(totalBytes/s.sizeBytes, totalMessages)/s.clients, 1)
}

// backlog returns the number of messages that are stored for a load that reads.
func (s setting) backlog() int {
	const totalBytes, totalMessages = 128 << 20, 400_000
	return min(totalBytes/s.sizeBytes, totalMessages)
}
