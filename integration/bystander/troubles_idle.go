package bystander

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the troubles whose clients wait for nothing. A broker may refuse some of them.

// admissions counts the idle clients that a broker accepts and refuses. It is safe for concurrent use.
type admissions struct {
	mu                sync.Mutex
	accepted, refused int
	reason            error // of the last refusal
}

func (a *admissions) add(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		a.accepted++
		return
	}
	a.refused++
	a.reason = err
}

// admit calls open for each of many connections. It fails if the broker accepts no client at all.
func (c *clients) admit(connections int, open func(i int, a *admissions)) error {
	var a admissions
	err := each(connections, func(i int) error {
		open(i, &a)
		return c.ctx.Err()
	})

	switch {
	case err != nil:
		return fmt.Errorf("the broker has accepted %d clients, and not answered the next: %w", a.accepted, err)
	case a.accepted == 0:
		return fmt.Errorf("the broker has refused all %d clients: %w", a.refused, a.reason)
	case a.refused > 0:
		c.scenario.options.Logf("%s: %d accepted, %d refused: %v", c.name, a.accepted, a.refused, a.reason)
	}
	return settle(c.ctx, &c.traffic)
}

// idleConnections has thousands of publishers that send nothing.
func idleConnections(s *Scenario, name string, protocols []Protocol) plan {
	d := s.plan(destination{name: name, kind: topic, hasPort: slices.Contains(protocols, ZeroMQ)})
	return plan{begin: func(c *clients) (ending, error) {
		return ending{}, c.admit(min(s.scaled(2000), 4000), func(i int, a *admissions) {
			if p := protocols[i%len(protocols)]; p == Kafka {
				a.add(c.greetKafka())
			} else {
				_, err := c.sender(p, d)
				a.add(err)
			}
		})
	}}
}

// greetKafka opens a connection with one request, because a client library connects only when it has work.
func (c *clients) greetKafka() error {
	socket, err := c.dial(c.scenario.product.Addrs[0])
	if err != nil {
		return err
	}
	request := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)
	if _, err := socket.Write(request); err != nil {
		return err
	}

	var length uint32
	if err := binary.Read(socket, binary.BigEndian, &length); err != nil {
		return err
	}
	_, err = io.CopyN(io.Discard, socket, int64(length))
	return err
}

// readersPerConnection is for the protocols whose connections carry several readers.
const readersPerConnection = 50

// attachIdle attaches the given number of readers for each protocol.
func (c *clients) attachIdle(from *destination, protocols []Protocol, readers map[Protocol]int) error {
	var connections []Protocol
	for _, p := range protocols {
		connections = append(connections, slices.Repeat([]Protocol{p}, readers[p]/readersPerConnection)...)
	}

	return c.admit(len(connections), func(i int, a *admissions) {
		conn, refused := c.connect(connections[i])
		for range readersPerConnection {
			if refused != nil {
				a.add(refused)
				continue
			}
			_, err := conn.receiver(from, 10)
			a.add(err)
		}
	})
}

// idleReaders has thousands of consumers of an empty queue, or at the end of a topic that another broker leads.
func idleReaders(k kind) planner {
	readers := map[Protocol]int{Kafka: 100, AMQP: 1000, AMQP10: 1000, RocketMQ: 500, GRPC: 200, ZeroMQ: 200}
	return func(s *Scenario, name string, protocols []Protocol) plan {
		d := s.plan(destination{
			name: name, kind: k, replicas: []broker{second, third, gateway},
			hasPort: slices.Contains(protocols, ZeroMQ),
		})
		return plan{begin: func(c *clients) (ending, error) { return ending{}, c.attachIdle(d, protocols, readers) }}
	}
}

// idleWideReaders has hundreds of consumers that each wait for all 100 partitions of a topic.
func idleWideReaders(s *Scenario, name string, protocols []Protocol) plan {
	d := s.plan(destination{name: name, kind: topic, partitions: 100})
	readers := map[Protocol]int{Kafka: 50, AMQP: s.scaled(150), AMQP10: s.scaled(150)}
	return plan{begin: func(c *clients) (ending, error) { return ending{}, c.attachIdle(d, protocols, readers) }}
}

// idleSubscriptions has hundreds of SUB sockets, each with 25 subscriptions to a topic with several partitions.
func idleSubscriptions(s *Scenario, name string, _ []Protocol) plan {
	d := s.plan(destination{name: name, kind: topic, partitions: 12, hasPort: true})
	return plan{begin: func(c *clients) (ending, error) {
		return ending{}, c.admit(s.scaled(400), func(i int, a *admissions) {
			var prefixes []string
			for k := range 25 {
				prefixes = append(prefixes, fmt.Sprintf("sensor.%d.%d.", i, k))
			}
			socket, err := zeroMQConnection{c}.open(d, "SUB")
			if err == nil {
				err = socket.subscribe(prefixes...)
			}
			a.add(err)
		})
	}}
}
