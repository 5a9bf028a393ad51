//go:build benchmarks

package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// grpcLoad has the clients of one topic. As with RocketMQ's own clients, each send and each acknowledgement is a call.
type grpcLoad struct {
	name                 string // of the topic and the group
	producers, consumers []*rocketmqtest.GRPC
	request              *messaging.ReceiveMessageRequest

	ctx  context.Context // ends when a consumer fails
	pass atomic.Pointer[grpcPass]
}

// grpcShape describes a pass. Each sender has one message in flight, and begins at most one in each interval.
type grpcShape struct {
	senders, size int
	interval      time.Duration
}

// grpcPass has the latencies of a pass, in milliseconds.
type grpcPass struct {
	mu                sync.Mutex // guards the latencies
	sends, deliveries []float64
	seconds           float64
}

// createGRPCTopic creates a topic and a group of the same name, with the requests of mqadmin.
func createGRPCTopic(ctx context.Context, broker, name string) error {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", broker)
	if err != nil {
		return err
	}
	defer func() { _ = socket.Close() }()

	c := &pullClient{socket: socket, in: bufio.NewReader(socket)}
	for _, r := range []wire.Command{
		{Code: wire.UpdateSubscriptionGroup, Body: fmt.Appendf(nil, `{"groupName":%q}`, name)},
		{Code: wire.UpdateAndCreateTopic, Fields: []wire.Field{
			wire.Text("topic", name), wire.Text("defaultTopic", wire.DefaultTopic), wire.Int("readQueueNums", 8),
			wire.Int("writeQueueNums", 8), wire.Int("perm", 6), wire.Text("topicFilterType", "SINGLE_TAG"),
			wire.Text("attributes", "+message.type=NORMAL"),
		}},
	} {
		if err := c.request(r.Code, r.Body, r.Fields); err != nil {
			return err
		}
		if _, err := c.response(); err != nil {
			return err
		}
	}
	return nil
}

// startGRPCConsumer connects a simple consumer, which lasts until ctx ends.
func startGRPCConsumer(ctx context.Context, client *rocketmqtest.GRPC, group string) error {
	settings, err := client.Telemetry(ctx, &messaging.Settings{
		ClientType: messaging.SimpleConsumer, Subscription: &messaging.Subscription{Group: rocketmqtest.Name(group)},
	})
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { settings.Close(); client.Close() })
	return settings.Next(&messaging.TelemetryCommand{})
}

// startGRPCLoad creates a topic, and connects three producers and three consumers, in turn to each endpoint.
func startGRPCLoad(ctx context.Context, broker, endpoints string) (*grpcLoad, error) {
	l := &grpcLoad{name: newTopicName()}
	l.pass.Store(&grpcPass{})
	if err := createGRPCTopic(ctx, broker, l.name); err != nil {
		return nil, err
	}
	list := strings.Split(endpoints, ";")
	for i := range 3 {
		producer := rocketmqtest.DialGRPC(list[i%len(list)])
		context.AfterFunc(ctx, producer.Close)
		consumer := rocketmqtest.DialGRPC(list[i%len(list)])
		if err := startGRPCConsumer(ctx, consumer, l.name); err != nil {
			return nil, err
		}
		l.producers, l.consumers = append(l.producers, producer), append(l.consumers, consumer)
	}

	// The first message waits for the route and the replicas, which must not count.
	l.request = rocketmqtest.ReceiveRequest(l.name, l.name, time.Minute, 5*time.Second)
	err := harness.Until(ctx, 200*time.Millisecond, "send the first message", func() error {
		var assigned messaging.QueryAssignmentResponse
		err := l.consumers[0].Call(ctx, "QueryAssignment", &messaging.QueryAssignmentRequest{
			Topic: l.request.Group, Group: l.request.Group,
			Endpoints: &messaging.Endpoints{Scheme: 1, Addresses: []*messaging.Address{{Host: "127.0.0.1", Port: 1}}},
		}, &assigned)
		if err != nil || len(assigned.Assignments) == 0 {
			return fmt.Errorf("there is no assignment: %v (%w)", assigned.Status, err)
		}
		l.request.MessageQueue = assigned.Assignments[0].MessageQueue
		return l.produce(ctx, l.producers[0], grpcShape{size: 100}, time.Time{}, l.pass.Load())
	})
	if err != nil {
		return nil, err
	}

	// The consumers last as long as the load, because RocketMQ may hand messages to a canceled call.
	var consumers *errgroup.Group
	consumers, l.ctx = errgroup.WithContext(ctx)
	for _, consumer := range slices.Concat(l.consumers, l.consumers) {
		consumers.Go(func() error { return l.consume(consumer) })
	}
	for _, consumer := range l.consumers {
		consumers.Go(func() error { return l.beat(consumer) })
	}
	return l, l.await(l.pass.Load())
}

// run sends for the given time, and returns when as many messages are acknowledged.
func (l *grpcLoad) run(ctx context.Context, shape grpcShape, length time.Duration) (*grpcPass, error) {
	p, began := &grpcPass{}, time.Now()
	l.pass.Store(p)
	var senders errgroup.Group
	for i := range shape.senders {
		senders.Go(func() error { return l.produce(ctx, l.producers[i%3], shape, began.Add(length), p) })
	}
	if err := senders.Wait(); err != nil {
		return nil, err
	}
	err := l.await(p)
	p.seconds = time.Since(began).Seconds()
	return p, err
}

func (l *grpcLoad) await(p *grpcPass) error {
	err := harness.Until(l.ctx, 5*time.Millisecond, "receive all messages", func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.deliveries) < len(p.sends) {
			return fmt.Errorf("%d of %d are acknowledged", len(p.deliveries), len(p.sends))
		}
		return nil
	})
	return errors.Join(err, context.Cause(l.ctx))
}

// beat sends heartbeats, without which RocketMQ forgets a consumer.
func (l *grpcLoad) beat(c *rocketmqtest.GRPC) (err error) {
	heartbeat := &messaging.HeartbeatRequest{Group: l.request.Group, ClientType: messaging.SimpleConsumer}
	for err == nil {
		err = cmp.Or(c.Do(l.ctx, "Heartbeat", heartbeat), retry.Sleep(l.ctx, 10*time.Second))
	}
	return err
}

// consume acknowledges the messages of a batch concurrently, and then asks for the next one.
func (l *grpcLoad) consume(c *rocketmqtest.GRPC) error {
	for {
		ctx, cancel := context.WithTimeout(l.ctx, 30*time.Second)
		messages, err := c.Receive(ctx, l.request)
		now, p := time.Now(), l.pass.Load()
		var acks errgroup.Group
		for _, m := range messages {
			acks.Go(func() error {
				defer p.note(&p.deliveries, now.Sub(time.Unix(0, int64(binary.BigEndian.Uint64(m.Body)))))
				return c.Ack(ctx, l.name, m)
			})
		}
		err = errors.Join(err, acks.Wait())
		cancel()
		if err != nil {
			return fmt.Errorf("consuming: %w", err)
		}
	}
}

func (l *grpcLoad) produce(
	ctx context.Context, c *rocketmqtest.GRPC, shape grpcShape, end time.Time, p *grpcPass,
) error {
	body := make([]byte, shape.size)
	rand.Read(body)
	for {
		began, m := time.Now(), rocketmqtest.Message(l.name, "")
		binary.BigEndian.PutUint64(body, uint64(began.UnixNano()))
		m.Body = body
		if _, err := c.Send(ctx, m); err != nil {
			return fmt.Errorf("sending: %w", err)
		}
		p.note(&p.sends, time.Since(began))
		if time.Now().After(end) || retry.Sleep(ctx, shape.interval-time.Since(began)) != nil {
			return ctx.Err()
		}
	}
}

func (p *grpcPass) note(latencies *[]float64, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*latencies = append(*latencies, d.Seconds()*1000)
}
