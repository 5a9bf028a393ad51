package bystander

import (
	"fmt"
	"slices"
	"strings"
)

// A Trouble is something legal that clients do to a cluster, or suffer from.
type Trouble struct {
	Name string
	// NeedsOutage is set if the trouble's destinations have replicas on the spare broker.
	NeedsOutage bool
	// Busy is set if the trouble keeps using CPU time or the disk. The others only wait once they have begun.
	Busy bool

	protocols []Protocol // its clients use those that the product has
	onlyBalsa bool       // other products have no such request
	wide      bool       // it needs topics with several partitions, which RabbitMQ lacks
	plan      planner
}

type (
	// A planner plans the destinations of a trouble. The protocols are those that its clients may use.
	planner func(s *Scenario, name string, protocols []Protocol) plan

	// A plan starts a trouble, in any number of rounds.
	plan struct {
		stranded []*destination // the queues and topics that the outage affects
		// begin returns when the trouble is in effect. The trouble lasts until its clients are closed.
		begin func(*clients) (ending, error)
		// prepare stores the messages that the trouble needs, before any trouble of the round begins. It may be nil.
		prepare func(*clients) error
	}

	// An ending has the optional steps that precede the closing of a trouble's clients.
	ending struct {
		check       func() error // runs while the outage lasts
		afterOutage func() error
	}
)

var (
	bothAMQP     = []Protocol{AMQP, AMQP10}
	queueClients = []Protocol{AMQP, AMQP10, ZeroMQ}
)

// Troubles lists all troubles. The functions that plan them say what they do.
var Troubles = []*Trouble{
	{Name: "dead-queue", NeedsOutage: true, protocols: queueClients, plan: deadQueue},
	{Name: "dead-queues", NeedsOutage: true, protocols: bothAMQP, plan: deadQueues},
	{Name: "dead-fanout", NeedsOutage: true, protocols: bothAMQP, plan: deadFanout},
	{Name: "abandoned-messages", NeedsOutage: true, protocols: queueClients, plan: abandonedMessages},
	{Name: "no-majority", NeedsOutage: true, protocols: Protocols, plan: noMajority},
	{Name: "strict-topic", NeedsOutage: true, protocols: []Protocol{Kafka}, plan: strictTopic},
	{Name: "blocked-link", NeedsOutage: true, protocols: []Protocol{AMQP10}, plan: blockedSender(consumerSession)},
	{Name: "blocked-session", NeedsOutage: true, protocols: []Protocol{AMQP10}, plan: blockedSender(besideProducer)},

	{Name: "paused-kafka", protocols: []Protocol{Kafka}, plan: slowReaders(topic, notReading)},
	{Name: "paused-amqp", protocols: []Protocol{AMQP}, plan: slowReaders(queue, notReading)},
	{Name: "paused-amqp10", protocols: []Protocol{AMQP10}, plan: slowReaders(queue, notReading)},
	{Name: "paused-stream-readers", protocols: bothAMQP, plan: slowReaders(topic, notReading)},
	{Name: "paused-rocketmq", protocols: []Protocol{RocketMQ, GRPC}, plan: slowReaders(topic, notReading)},
	{Name: "paused-zeromq-workers", protocols: []Protocol{ZeroMQ}, plan: slowReaders(queue, notReading)},
	{Name: "paused-subscribers", protocols: []Protocol{ZeroMQ}, plan: slowReaders(topic, notReading)},
	{Name: "unacknowledged", protocols: queueClients, plan: slowReaders(queue, notAcknowledging)},
	{Name: "closed-window", protocols: []Protocol{AMQP10}, plan: slowReaders(queue, closedWindow)},

	{Name: "idle-connections", protocols: Protocols, plan: idleConnections},
	{Name: "idle-consumers", protocols: queueClients, plan: idleReaders(queue)},
	{Name: "idle-stream-readers", protocols: Protocols, plan: idleReaders(topic)},
	{Name: "idle-wide-readers", protocols: []Protocol{Kafka, AMQP, AMQP10}, wide: true, plan: idleWideReaders},
	{Name: "idle-subscriptions", protocols: []Protocol{ZeroMQ}, plan: idleSubscriptions},

	{Name: "flood-small", Busy: true, protocols: Protocols, plan: flood(100)},
	{Name: "flood-large", Busy: true, protocols: Protocols, plan: flood(900_000)},
	{Name: "zstd-12", Busy: true, protocols: []Protocol{Kafka}, plan: expensiveCompression},
	{Name: "peek", Busy: true, protocols: []Protocol{AMQP}, onlyBalsa: true, plan: largePeeks},
}

// Find returns the troubles with the given names, which commas separate.
func Find(names string) (found []*Trouble, err error) {
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(Troubles, func(t *Trouble) bool { return t.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no trouble %q, only %v", name, Troubles)
		}
		found = append(found, Troubles[i])
	}
	return found, nil
}

func (t *Trouble) String() string { return t.Name }

// protocolsOf returns the trouble's protocols that the product has.
func (t *Trouble) protocolsOf(product *Product) []Protocol {
	lacks := func(p Protocol) bool { return !slices.Contains(product.Protocols, p) }
	return slices.DeleteFunc(slices.Clone(t.protocols), lacks)
}

// AppliesToPeer reports whether the trouble can run on another product than Balsa that has the given protocols.
func (t *Trouble) AppliesToPeer(protocols []Protocol) bool {
	if t.onlyBalsa || (t.wide && !slices.Contains(protocols, Kafka)) {
		return false
	}
	return len(t.protocolsOf(&Product{Protocols: protocols})) > 0
}
