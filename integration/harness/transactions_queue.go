package harness

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/integration/history"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// transactionsQueue is the AMQP consumer of a run whose transactions go into a queue.
type transactionsQueue struct {
	load QueueLoad // only its connections are used

	mu        sync.Mutex
	delivered map[string]bool // by body
}

// declareQueue creates the topic of the run as a queue. The queue keeps acknowledged records, so that the checks can read them.
func (x *transactions) declareQueue(ctx context.Context) error {
	x.queue = &transactionsQueue{load: QueueLoad{c: x.c}, delivered: map[string]bool{}}
	err := x.queue.load.call(ctx, "declare "+txnTopic, func(ctx context.Context, c *amqpclient.Client) error {
		declare := &wire.QueueDeclare{Queue: txnTopic, Durable: true, Arguments: wire.Table{"x-partitions": x.o.Partitions}}
		_, err := amqpclient.Call[*wire.QueueDeclareOk](ctx, c, declare)
		return err
	})
	if err != nil {
		return err
	}
	cl, err := x.c.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	altered, err := kadm.NewClient(cl).AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("86400000")}}, txnTopic)
	if err != nil {
		return err
	}
	if err := altered[0].Err; err != nil {
		return err
	}
	return x.c.WaitMetadata(ctx)
}

// consume records and acknowledges every message until ctx ends.
func (q *transactionsQueue) consume(ctx context.Context) {
	for ctx.Err() == nil {
		var c *amqpclient.Client
		c, _ = q.load.connect(ctx, amqpclient.Options{Name: "consumer", Delivered: func(d *amqpclient.Delivery) {
			q.mu.Lock()
			q.delivered[string(d.Body)] = true
			q.mu.Unlock()
			c.Ack(d.Tag, false)
		}})
		if c == nil {
			return
		}
		if _, err := amqpclient.Call[*wire.BasicConsumeOk](ctx, c, &wire.BasicConsume{Queue: txnTopic}); err == nil {
			select {
			case <-c.Ended():
			case <-ctx.Done():
			}
		}
		_ = c.Close(ctx)
	}
}

// check waits until the AMQP consumer has received every record that a read_committed reader gets. It returns an error
// if the consumer received any other record.
func (q *transactionsQueue) check(ctx context.Context, final map[int32][]history.Final) error {
	var others map[string]bool
	err := Until(ctx, 100*time.Millisecond, "the queue delivers every committed record", func() error {
		q.mu.Lock()
		others = maps.Clone(q.delivered)
		q.mu.Unlock()
		for p, records := range final {
			for _, r := range records {
				if !r.Control && !others[string(r.Value)] {
					return fmt.Errorf("%q at offset %d of partition %d was not delivered", r.Value, r.Offset, p)
				}
				delete(others, string(r.Value))
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for body := range others {
		return fmt.Errorf("the queue delivered %d records that were not committed, such as %q", len(others), body)
	}
	return nil
}
