//go:build benchmarks

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

const (
	delayedQueue = "delayed"
	duePerSecond = 5000
)

// delayRun is the state of the section "delays". Message i is due i/duePerSecond seconds after delayRun.first. The
// messages are published in random order.
type delayRun struct {
	*Run
	c     *harness.Cluster
	count int
	first time.Time

	mu              sync.Mutex // guards the following
	late            []float64  // the lateness of each message in milliseconds
	received        []bool
	got, duplicated int
}

// delays publishes a million delayed messages to a queue, and kills the queue's leader halfway through. Then it kills
// and restarts all brokers. The first four fifths of the messages become due without a fault, and the last fifth
// becomes due while brokers are killed again.
func delays(r *Run) error {
	c, err := r.cluster(3, "cluster", "balsa.http.pprof.enable=true")
	if err != nil {
		return err
	}
	defer c.Close()
	d := &delayRun{Run: r, c: c, count: r.rounds(1_000_000, 200_000)}
	d.late, d.received = make([]float64, d.count), make([]bool, d.count)
	d.first = time.Now().Add(time.Duration(r.rounds(60, 30)) * time.Second)
	empty, err := d.largestHeap()
	if err != nil {
		return err
	}
	if err := d.publish(); err != nil {
		return err
	}
	for _, step := range []func(*harness.Node) error{(*harness.Node).Kill, (*harness.Node).Start} {
		for _, n := range c.Nodes {
			err = errors.Join(err, step(n))
		}
	}
	if err := errors.Join(err, c.WaitReady(r.timeout(time.Minute))); err != nil {
		return err
	}
	consumer, at, err := d.consume()
	if err != nil {
		return err
	}
	full, err := d.largestHeap()
	if err != nil {
		return err
	}
	if time.Now().After(d.first) {
		return errors.New("the first messages were due before the consumer was there")
	}
	if err := d.killWhileDue(at); err != nil {
		return err
	}
	err = harness.Until(r.timeout(2*time.Minute), 100*time.Millisecond, "all messages come", func() error {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.got < d.count {
			return fmt.Errorf("%d are missing", d.count-d.got)
		}
		return nil
	})
	err = errors.Join(err, consumer.Close(r.timeout(time.Minute)))
	d.report((full - empty) / float64(d.count))
	return err
}

func (d *delayRun) due(i int) time.Time {
	return time.UnixMilli(d.first.UnixMilli() + int64(i)*1000/duePerSecond)
}

// largestHeap returns the largest heap of a broker after a garbage collection, in bytes.
func (d *delayRun) largestHeap() (most float64, err error) {
	for _, n := range d.c.Nodes {
		response, err := http.Get("http://" + n.HTTPAddr + "/debug/pprof/heap?gc=1")
		if err != nil {
			return 0, err
		}
		_ = response.Body.Close()
		m, err := n.Metrics(d.timeout(time.Minute))
		if err != nil {
			return 0, err
		}
		most = max(most, m["go_memstats_heap_alloc_bytes"])
	}
	return most, nil
}

// leader returns the broker that leads the queue, and a broker that does not.
func (d *delayRun) leader() (leader, other *harness.Node, err error) {
	err = harness.Until(d.timeout(time.Minute), 50*time.Millisecond, "the queue has a leader", func() error {
		id, err := d.c.Leader(d.timeout(time.Minute), delayedQueue, 0)
		for _, n := range d.c.Nodes {
			if int32(n.ID) == id {
				leader = n
			} else {
				other = n
			}
		}
		return err
	})
	return leader, other, err
}

func (d *delayRun) restart(n *harness.Node) error {
	return errors.Join(n.Kill(), n.Start(), n.WaitReady(d.timeout(time.Minute)))
}

func (d *delayRun) publish() error {
	ctx := d.timeout(5 * time.Minute)
	declaring, err := d.c.DialAMQP(ctx, d.c.Nodes[0], amqpclient.Options{})
	if err != nil {
		return err
	}
	declare := &wire.QueueDeclare{Queue: delayedQueue, Durable: true, Arguments: wire.Table{"x-max-delayed": int32(2_000_000)}}
	_, err = amqpclient.Call[*wire.QueueDeclareOk](ctx, declaring, declare)
	if err := errors.Join(err, declaring.Close(ctx)); err != nil {
		return err
	}
	leader, other, err := d.leader()
	if err != nil {
		return err
	}
	var confirmed atomic.Int64
	c, err := d.c.DialAMQP(ctx, other, amqpclient.Options{Confirmed: func(_ uint64, ok bool) {
		if ok {
			confirmed.Add(1)
		}
	}})
	if err != nil {
		return err
	}
	err = c.Confirm(ctx)
	body := make([]byte, 100)
	for sent, i := range rand.Perm(d.count) {
		if err != nil {
			return err
		}
		binary.BigEndian.PutUint32(body, uint32(i))
		p := wire.Properties{Headers: wire.Table{"balsa-deliver-at": d.due(i).UnixMilli()}}
		if _, err = c.Publish("", delayedQueue, false, p.Append(nil), body); err == nil && sent == d.count/2 {
			err = d.restart(leader)
		}
	}
	return errors.Join(err, harness.Until(ctx, 10*time.Millisecond, "all messages are confirmed", func() error {
		if n := confirmed.Load(); n < int64(d.count) {
			return fmt.Errorf("%d are", n)
		}
		return nil
	}), c.Close(ctx))
}

// consume starts a consumer at a broker that does not lead the queue.
func (d *delayRun) consume() (c *amqpclient.Client, at *harness.Node, err error) {
	if _, at, err = d.leader(); err != nil {
		return nil, nil, err
	}
	ctx := d.timeout(time.Minute)
	var last, acked uint64
	c, err = d.c.DialAMQP(ctx, at, amqpclient.Options{
		Delivered: func(m *amqpclient.Delivery) {
			i := int(binary.BigEndian.Uint32(m.Body))
			last = m.Tag
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.received[i] {
				d.duplicated++
				return
			}
			d.received[i], d.late[i] = true, float64(time.Since(d.due(i)))/float64(time.Millisecond)
			d.got++
		},
		Read: func() {
			if last > acked {
				c.Ack(last, true)
				acked = last
			}
		},
	})
	if err == nil {
		// A passive declaration returns only after the queue's leader has loaded the queue's state.
		_, err = amqpclient.Call[*wire.QueueDeclareOk](ctx, c, &wire.QueueDeclare{Queue: delayedQueue, Passive: true})
	}
	if err == nil {
		_, err = amqpclient.Call[*wire.BasicConsumeOk](ctx, c, &wire.BasicConsume{Queue: delayedQueue})
	}
	return c, at, err
}

// killWhileDue kills the leader three times while the last fifth of the messages becomes due. It spares the consumer's broker.
func (d *delayRun) killWhileDue(spared *harness.Node) error {
	for round := range 3 {
		if err := retry.Sleep(d.ctx, time.Until(d.due(d.count*4/5+d.count/20*(round+1)))); err != nil {
			return err
		}
		victim, other, err := d.leader()
		if victim == spared {
			victim = other
		}
		if err != nil {
			return err
		}
		if err := d.restart(victim); err != nil {
			return err
		}
	}
	return nil
}

func (d *delayRun) report(bytesEach float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	early := 0
	for _, ms := range d.late {
		if ms < 0 {
			early++
		}
	}
	calm, faults := d.late[:d.count*4/5], d.late[d.count*4/5:]
	d.info("Delayed messages in the queue", "", float64(d.count), nil)
	d.atMost("Messages delivered early", "", float64(early), 0, nil)
	d.atMost("Messages lost", "", float64(d.count-d.got), 0, nil)
	d.atMost("Messages duplicated", "", float64(d.duplicated), 0, nil)
	d.info("Lateness with 5,000 messages due per second, median", "ms", median(calm), nil)
	d.atMost("Lateness with 5,000 messages due per second, 99th percentile", "ms", percentile(calm, 0.99), 100, nil)
	d.info("Lateness while brokers are killed, 99th percentile", "ms", percentile(faults, 0.99), nil)
	d.atMost("Heap of a broker per delayed message", "B", bytesEach, 34, nil)
}
