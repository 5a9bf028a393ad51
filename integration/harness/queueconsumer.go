package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/integration/deliveries"
	"github.com/balsa-broker/balsa/integration/history"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

func value(publisher, seq, size int) []byte { return history.Value(publisher, seq, size) }

// queueConsumer is one connection that consumes.
type queueConsumer struct {
	mu      sync.Mutex
	client  *amqpclient.Client
	seen    *deliveries.Consumer
	pending int    // the number of deliveries not yet acknowledged or requeued
	last    uint64 // the tag of the last delivery
}

// A consumer requeues one in every returnEvery messages, unless that message is a redelivery.
const returnEvery = 97

// consumeFrom consumes until the load has ended.
func (l *QueueLoad) consumeFrom(q *loadedQueue, index, prefetch int) {
	for run := 0; l.consume.Err() == nil; run++ {
		l.unexpected(l.consumeOnce(l.consume, q, fmt.Sprintf("consumer %d.%d", index, run), prefetch, index == 1))
	}
}

// consumeOnce consumes until its connection or ctx ends. A lazy consumer delays its acknowledgements, so that some
// messages are unacknowledged when a fault occurs.
func (l *QueueLoad) consumeOnce(ctx context.Context, q *loadedQueue, name string, prefetch int, lazy bool) error {
	k := &queueConsumer{}
	c, n := l.connect(ctx, amqpclient.Options{
		Name: name,
		Delivered: func(d *amqpclient.Delivery) {
			k.delivered(d)
			q.delivered.Store(time.Now().UnixNano())
		},
		Read: func() {
			if !lazy {
				k.settle()
			}
		},
	})
	if c == nil {
		return nil
	}
	k.mu.Lock()
	k.client, k.seen = c, q.history.Consumer(name, n.ID, prefetch)
	k.mu.Unlock()
	begin, cancel := context.WithTimeout(ctx, 20*time.Second)
	_, err := amqpclient.Call[*wire.BasicQosOk](begin, c, &wire.BasicQos{PrefetchCount: uint16(prefetch)})
	if err == nil {
		_, err = amqpclient.Call[*wire.BasicConsumeOk](begin, c, &wire.BasicConsume{Queue: q.name})
	}
	cancel()
	for err == nil {
		select {
		case <-c.Ended():
			return c.Err()
		case <-ctx.Done():
			return k.close()
		case <-time.After(30 * time.Millisecond):
			k.settle()
		}
	}
	return err
}

func (k *queueConsumer) delivered(d *amqpclient.Delivery) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seen.Delivered(d.Body, d.Redelivered)
	k.last = d.Tag
	if d.Tag%returnEvery != 0 || d.Redelivered {
		k.pending++
		return
	}
	if k.pending > 0 {
		k.ackLocked(d.Tag - 1)
	}
	k.seen.Returned(1)
	k.client.Nack(d.Tag, false)
}

// settle acknowledges all messages received so far.
func (k *queueConsumer) settle() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.pending > 0 {
		k.ackLocked(k.last)
	}
}

func (k *queueConsumer) ackLocked(last uint64) {
	k.seen.Acked(k.pending)
	k.pending = 0
	k.client.Ack(last, true)
}

// close closes the connection cleanly, after which the server has processed all acknowledgements.
func (k *queueConsumer) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	k.settle()
	err := k.client.Close(ctx)
	if err == nil {
		k.seen.Closed()
	}
	return err
}

// WaitProgress waits until every queue has confirmed one more message and delivered one more message.
func (l *QueueLoad) WaitProgress(ctx context.Context) error {
	start := time.Now().UnixNano()
	for _, q := range l.queues {
		err := Until(ctx, 5*time.Millisecond, "wait for messages", func() error {
			if q.confirmed.Load() < start {
				return fmt.Errorf("queue %s confirms nothing", q.name)
			}
			if q.delivered.Load() < start {
				return fmt.Errorf("queue %s delivers nothing", q.name)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ready returns the number of ready messages in a queue.
func (l *QueueLoad) ready(ctx context.Context, q *loadedQueue) (n uint32, err error) {
	err = l.call(ctx, "count "+q.name, func(ctx context.Context, c *amqpclient.Client) error {
		ok, err := amqpclient.Call[*wire.QueueDeclareOk](ctx, c, &wire.QueueDeclare{Queue: q.name, Passive: true})
		if err == nil {
			n = ok.MessageCount
		}
		return err
	})
	return n, err
}

// within waits for the workers to finish. If ctx ends first, it returns an error with the text in the argument
// otherwise.
func within(ctx context.Context, workers *sync.WaitGroup, otherwise string) error {
	done := make(chan struct{})
	go func() { workers.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return errors.New(otherwise)
	}
}

// Finish stops the publishers, waits until every queue is empty, and deletes the queues. All faults must have ended. It
// returns the number of confirmed messages, and an error that joins all violations.
func (l *QueueLoad) Finish(ctx context.Context) (confirmed int, err error) {
	defer l.Stop()
	l.stopPublishing()
	errs := []error{within(ctx, &l.publishing, "messages are not confirmed")}
	for _, q := range l.queues {
		errs = append(errs, Until(ctx, 50*time.Millisecond, "queue "+q.name+" is stuck", func() error {
			n, err := l.ready(ctx, q)
			if missing := q.history.Missing(); err == nil && (n > 0 || missing > 0) {
				err = fmt.Errorf("%d messages are ready, %d confirmed ones were never delivered", n, missing)
			}
			return err
		}))
	}
	l.stopConsuming()
	errs = append(errs, within(ctx, &l.publishing, "publishers do not end"), within(ctx, &l.consuming, "consumers do not end"))
	for _, q := range l.queues {
		if ctx.Err() == nil {
			errs = append(errs, l.readRest(ctx, q))
		}
		l.c.silentBrokers(q.name, q.history.Silent)
		for _, v := range q.history.Check() {
			errs = append(errs, fmt.Errorf("%s: %s", q.name, v))
		}
		n, _ := q.history.Counts()
		confirmed += n
		errs = append(errs, l.call(ctx, "delete "+q.name, q.delete))
	}
	if s := l.fault.Load(); s != nil {
		errs = append(errs, errors.New(*s))
	}
	return confirmed, errors.Join(errs...)
}

// Stop ends the load without checking its history.
func (l *QueueLoad) Stop() {
	l.stopPublishing()
	l.stopConsuming()
}

// Names lists the queues.
func (l *QueueLoad) Names() (names []string) {
	for _, q := range l.queues {
		names = append(names, q.name)
	}
	return names
}

var silentBroker = regexp.MustCompile(deliveries.SilenceWarning + `.* (?:peer|silent)=(\d+)`) // older builds: silent

// silentBrokers searches the brokers' logs for cases in which the queue's leader lost contact with a running broker and
// redelivered the messages of that broker's consumers. It calls f with the ID of each such broker.
func (c *Cluster) silentBrokers(queue string, f func(broker int)) {
	for _, n := range c.Nodes {
		b, _ := os.ReadFile(n.Log)
		for line := range bytes.Lines(b) {
			if m := silentBroker.FindSubmatch(line); m != nil && bytes.Contains(line, []byte("queue="+queue+" ")) {
				id, _ := strconv.Atoi(string(m[1]))
				f(id)
			}
		}
	}
}

// readRest fetches the messages that were still unacknowledged when the consumers stopped.
func (l *QueueLoad) readRest(ctx context.Context, q *loadedQueue) error {
	return l.call(ctx, "read the rest of "+q.name, func(ctx context.Context, c *amqpclient.Client) error {
		last := q.history.Consumer("the last reader", 0, 0)
		for {
			answer, err := amqpclient.Call[any](ctx, c, &wire.BasicGet{Queue: q.name})
			if err != nil {
				return err
			}
			got, ok := answer.(*amqpclient.Get)
			if !ok {
				last.Closed()
				return nil
			}
			last.Delivered(got.Body, got.Redelivered)
			last.Acked(1)
			c.Ack(got.Tag, false)
		}
	})
}
