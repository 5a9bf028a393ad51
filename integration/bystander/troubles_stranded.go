package bystander

import (
	"errors"
	"fmt"
	"slices"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
)

// This file has the troubles whose destinations cannot store messages during an outage of the spare broker.

// strandedSizes are the sizes of messages for stranded destinations. A broker may treat small messages differently.
var strandedSizes = []int{500_000, 12_000, 900_000, 1000}

// strandedQueue plans a queue whose only replica is on the spare.
func (s *Scenario) strandedQueue(name string, protocols []Protocol) *destination {
	return s.plan(destination{
		name: name, replicas: []broker{spare}, arguments: rabbit.Table{"x-max-length": 10},
		hasPort: slices.Contains(protocols, ZeroMQ),
	})
}

// strandedQueues plans three dozen such queues.
func (s *Scenario) strandedQueues(name string) (queues []*destination) {
	for i := range 36 {
		queues = append(queues, s.strandedQueue(fmt.Sprint(name, "-", i), nil))
	}
	return queues
}

// wake stores a message in a destination. It retries, because the previous outage may just have ended.
func (c *clients) wake(d *destination) error {
	return harness.Until(c.ctx, 100*time.Millisecond, "wake "+d.name, func() error { return c.fill(d, 1, idBytes) })
}

// block starts publishers whose messages cannot be stored, and waits until the broker takes no more of them.
func (c *clients) block(count int, describe func(i int) publisher) (ending, error) {
	t, err := c.publish(count, describe)
	if err != nil {
		return ending{}, err
	}
	err = settle(c.ctx, &c.traffic)
	return ending{check: t.expectBlocked()}, err
}

// expectBlocked returns a function that fails if further messages have been stored, because the outage then has no
// effect. Earlier messages may have been stored while the outage began.
func (t *tally) expectBlocked() func() error {
	before := t.stored.Load()
	return func() error {
		if stored := t.stored.Load() - before; stored > 0 {
			return fmt.Errorf("%d messages were stored during the outage, but none should be", stored)
		}
		return nil
	}
}

// mixed describes publishers that take turns with the protocols, the destinations and the sizes.
func mixed(protocols []Protocol, to ...*destination) func(int) publisher {
	return func(i int) publisher {
		size := strandedSizes[i/len(protocols)%len(strandedSizes)]
		return publisher{protocols[i%len(protocols)], to[i%len(to)], noise()[:size]}
	}
}

// deadQueue has publishers that wait for one queue without a leader.
func deadQueue(s *Scenario, name string, protocols []Protocol) plan {
	d := s.strandedQueue(name, protocols)
	return plan{stranded: []*destination{d}, begin: func(c *clients) (ending, error) {
		return c.block(48, mixed(protocols, d))
	}}
}

// deadQueues has a publisher for each of many such queues.
func deadQueues(s *Scenario, name string, protocols []Protocol) plan {
	queues := s.strandedQueues(name)
	return plan{stranded: queues, begin: func(c *clients) (ending, error) {
		return c.block(len(queues), mixed(protocols, queues...))
	}}
}

// deadFanout has publishers whose every message is routed to many such queues.
func deadFanout(s *Scenario, name string, protocols []Protocol) plan {
	queues := s.strandedQueues(name)
	exchange := s.plan(destination{name: name, kind: fanout, bound: queues})
	return plan{stranded: queues, begin: func(c *clients) (ending, error) {
		return c.block(32, mixed(protocols, exchange))
	}}
}

// abandonedMessages has waves of publishers that give up on a queue without a leader, and disconnect.
func abandonedMessages(s *Scenario, name string, protocols []Protocol) plan {
	d := s.strandedQueue(name, protocols)
	return plan{stranded: []*destination{d}, begin: func(c *clients) (ending, error) {
		for range 3 {
			wave := s.newClients(c.ctx, c.name)
			_, err := wave.block(12, mixed(protocols, d))
			wave.close()
			if err != nil {
				return ending{}, err
			}
		}
		return ending{}, nil
	}}
}

// noMajority has publishers of a topic whose leader, the gateway, loses its only follower.
func noMajority(s *Scenario, name string, protocols []Protocol) plan {
	d := s.plan(destination{
		name: name, kind: topic, replicas: []broker{gateway, spare}, hasPort: slices.Contains(protocols, ZeroMQ),
	})
	return plan{stranded: []*destination{d}, begin: func(c *clients) (ending, error) {
		return c.block(40, mixed(protocols, d))
	}}
}

// strictTopic has producers of a topic that commits their records, but falls below min.insync.replicas.
func strictTopic(s *Scenario, name string, _ []Protocol) plan {
	// Without retention, because a follower with a full disk counts as having the records that retention has deleted.
	d := s.plan(destination{
		name: name, kind: topic, replicas: []broker{gateway, second, spare},
		settings: map[string]string{"min.insync.replicas": "3", "retention.bytes": "-1"},
	})

	// A client sends only one request of 4 MB until it gets a response.
	return plan{stranded: []*destination{d}, begin: func(c *clients) (ending, error) {
		return c.block(s.scaled(12), func(int) publisher { return publisher{Kafka, d, noise()} })
	}}
}

// consumerSession returns the session of a bystander's consumer.
func consumerSession(b *bystander) (*amqp10Connection, error) {
	return b.consumer.(*amqp10Connection), nil
}

// besideProducer returns a new session on the connection of a bystander's producer. The producer's own session would
// not do, because its window is the only way to stop a sender of large messages.
func besideProducer(b *bystander) (*amqp10Connection, error) {
	shared := *b.producer.(*amqp10Connection)
	var err error
	shared.session, err = shared.conn.NewSession(b.ctx, nil)
	return &shared, err
}

// blockedSender adds a sender for a queue without a leader to a connection of each AMQP 1.0 bystander.
func blockedSender(sessionOf func(*bystander) (*amqp10Connection, error)) planner {
	return func(s *Scenario, name string, _ []Protocol) plan {
		const windowBytes = 32 << 20 // more than a broker takes from one connection
		d := s.strandedQueue(name, nil)
		body := noise()[:[]int{12_000, 900_000}[s.choose(2)]]

		return plan{stranded: []*destination{d}, begin: func(c *clients) (ending, error) {
			var t tally
			stop := make(chan struct{})
			var results []chan error
			for _, b := range s.bystanders {
				if b.protocol != AMQP10 {
					continue
				}
				shared, err := sessionOf(b)
				if err != nil {
					return ending{}, err
				}
				link, err := shared.session.NewSender(c.ctx, "/queues/"+d.name, nil)
				if err != nil {
					return ending{}, err
				}

				// The link closes only between messages, because the bystander still needs the connection.
				result := make(chan error, 1)
				results = append(results, result)
				c.running.Go(func() {
					err := c.pump(shared.sendOn(link), body, windowBytes, &t, stop)
					result <- errors.Join(err, link.Close(c.ctx))
				})
			}

			afterOutage := func() (err error) {
				for _, result := range results {
					err = errors.Join(err, <-result)
				}
				return err
			}
			err := settle(c.ctx, &t.sent)
			checkBlocked := t.expectBlocked()
			check := func() error {
				close(stop)
				return checkBlocked()
			}
			return ending{check, afterOutage}, err
		}}
	}
}
