package gateway

import (
	"maps"
	"slices"
	"time"
)

// FrontEnd names a protocol through which clients reach messages.
type FrontEnd string

// The front ends.
const (
	Kafka        FrontEnd = "kafka"
	AMQP         FrontEnd = "amqp"
	AMQP10       FrontEnd = "amqp10"
	RocketMQ     FrontEnd = "rocketmq"
	RocketMQGRPC FrontEnd = "rocketmq-grpc"
	ZeroMQ       FrontEnd = "zeromq"
	HTTP         FrontEnd = "http"
)

// traits are all the ways in which the gateway treats one protocol differently. The zero value is the strictest.
type traits struct {
	// namesPartitions is set if requests name their partitions, so that old metadata cannot misroute a message. Only
	// clients whose access depends on stored users or ACLs then need the metadata lease.
	namesPartitions bool
	// sendsThrottleTimes is set if responses tell the client to pause (KIP-219). A write then neither waits for the
	// quota nor charges it; see throttle_times.go.
	sendsThrottleTimes bool
	// storesFromFrames is set if messages stay in their request's frame, which the pool Produce already counts.
	storesFromFrames bool
	// window bounds the bytes of a session's unstored messages, if a session can have more than one request.
	window int64
	// grantsCredit is set if the front end asks Writer.Room how much a client may send. What it has granted is then
	// accepted even for a stalled destination, so that the reader can continue with the connection's other links.
	grantsCredit bool
	// patience, if set, is the longest pause for a quota. A request that would have to wait longer is refused.
	patience time.Duration
	// refusesChanges is set if a change that is over its quota is refused without any pause.
	refusesChanges bool
	// memoryPatience, if set, is how long a write waits for memory. It does not wait for a stalled destination.
	memoryPatience time.Duration
	// auditsRequests is set if the front end writes its own audit line for each request that makes a change.
	auditsRequests bool
}

// Patience is how long a request of RocketMQ or HTTP may wait for its quota.
const Patience = time.Second

var frontEnds = map[FrontEnd]traits{
	Kafka: {namesPartitions: true, sendsThrottleTimes: true, storesFromFrames: true},

	AMQP:   {window: maxWindow},
	AMQP10: {window: creditWindow, grantsCredit: true},

	// Clients give up on a request after a few seconds.
	RocketMQ: {
		namesPartitions: true, window: maxWindow, patience: Patience, refusesChanges: true,
		memoryPatience: 20 * time.Second,
	},
	RocketMQGRPC: {window: maxWindow, patience: Patience, refusesChanges: true, memoryPatience: 20 * time.Second},

	// A PUSH socket gets no confirms, so its window is what a crash can lose.
	ZeroMQ: {window: 4 << 20},
	// A waiting request occupies one of a few slots that all users share.
	HTTP: {patience: Patience, memoryPatience: 20 * time.Second, auditsRequests: true},
}

// FrontEnds lists the front ends that can open a session. They are the columns of the table in integration/rules.
func FrontEnds() []FrontEnd { return slices.Sorted(maps.Keys(frontEnds)) }
