//go:build linux

package simulation

import (
	"context"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue"
)

// A message that comes back because its consumer's broker was cut off has not failed: the client may still work on it. If the client's channel
// ends, the message has failed once.
func TestFailuresOfMessages(t *testing.T) {
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		c := startCluster(t, Options{Seed: 5, Brokers: 3, Dir: dir, Policy: "fsync"})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		first, _ := c.Brokers[0].Queues()
		if _, err := first.DeclareQueue(ctx, queue.Declare{VHost: vhost, Name: "work", Durable: true}); err != nil {
			t.Fatal(err)
		}
		leader := -1
		if err := c.wait(time.Minute, func() (err error) {
			for i, b := range c.Brokers {
				s, _ := b.Queues()
				if len(s.Reports()) > 0 {
					leader = i
				}
			}
			return nil
		}); err != nil || leader < 0 {
			t.Fatalf("no leader: %v", err)
		}
		victim, other := c.Brokers[(leader+1)%3], c.Brokers[(leader+2)%3]
		publish(ctx, t, other, "work")
		d, cut := deliver(ctx, t, victim, "work")
		if d.Count != 1 || d.Failed != 0 {
			t.Fatalf("the first delivery is %+v", d)
		}
		for _, o := range c.Brokers {
			if o != victim {
				c.net.Cut(victim.ip(), o.ip())
				c.net.Cut(o.ip(), victim.ip())
			}
		}
		d, closed := deliver(ctx, t, other, "work")
		if d.Count != 2 || d.Failed != 0 {
			t.Errorf("after a cut: delivery %d, %d failures", d.Count, d.Failed)
		}
		for _, o := range c.Brokers {
			if o != victim {
				c.net.Heal(victim.ip(), o.ip())
				c.net.Heal(o.ip(), victim.ip())
			}
		}
		cut.Close()
		closed.Close()
		if d, _ = deliver(ctx, t, victim, "work"); d.Count != 3 || d.Failed != 1 {
			t.Errorf("after the end of a channel: delivery %d, %d failures", d.Count, d.Failed)
		}
	})
}

func publish(ctx context.Context, t *testing.T, b *Broker, name string) {
	t.Helper()
	s, _ := b.Queues()
	testkit.Must(t, session{Queues: s}.publish(ctx, name))
}

// deliver waits for a message at a broker. Its consumer keeps it.
func deliver(ctx context.Context, t *testing.T, b *Broker, name string) (queue.Delivery, queue.Consumer) {
	t.Helper()
	s, _ := b.Queues()
	wake := make(chan struct{}, 1)
	c, err := s.Consume(ctx, queue.Consume{VHost: vhost, Queue: name, Prefetch: 1, Wake: func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	for {
		if list := c.Take(1); len(list) > 0 {
			return list[0], c
		}
		select {
		case <-wake:
		case <-ctx.Done():
			t.Fatalf("nothing comes at broker %d", b.ID)
		}
	}
}
