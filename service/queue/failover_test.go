package queue_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// history is what clients saw of one queue.
type history struct {
	mu        sync.Mutex
	confirmed map[string]bool
	delivered map[string]int
	faults    []string
}

func (h *history) faultf(format string, args ...any) {
	h.faults = append(h.faults, fmt.Sprintf(format, args...))
}

// publisher publishes numbered messages at one broker, with at most window of them unconfirmed.
type publisher struct {
	name   string
	h      *history
	window chan struct{}
}

func (p *publisher) Confirmed(tags []uint64, err error) {
	p.h.mu.Lock()
	defer p.h.mu.Unlock()
	for _, tag := range tags {
		if err == nil {
			p.h.confirmed[fmt.Sprintf("%s-%d", p.name, tag)] = true
		}
		<-p.window
	}
}

// While the leader of a queue is killed again and again, every confirmed message is delivered, and each repeated delivery says so.
func TestKilledLeaders(t *testing.T) { testbed.Simulate(t, testKilledLeaders) }

func testKilledLeaders(t *testing.T) {
	brokers := Cluster(t, 3)
	key := NewQueue(t, brokers[0], "orders")
	h := &history{confirmed: map[string]bool{}, delivered: map[string]int{}}
	stop := make(chan struct{})
	var publishers, clients sync.WaitGroup
	for round := range 4 {
		victim := LeaderOf(t, brokers, key)
		for i, broker := range brokers {
			b := new(*broker) // Boot replaces the victim's service, and these clients belong to the present one.
			publishers.Go(func() {
				publishAt(b, key, &publisher{name: fmt.Sprintf("%d.%d", round, i), h: h, window: make(chan struct{}, 50)}, 400)
			})
			clients.Go(func() { consumeAt(b, h, uint64(round), stop) })
		}
		testkit.Until(t, "some messages came", func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return len(h.delivered) > round*1000+200
		})
		victim.Kill()
		victim.Boot(t, 0)
	}
	publishers.Wait() // the queue may be empty before
	testkit.Until(t, "all confirmed messages were delivered, and the queue is empty", func() bool {
		st, err := brokers[0].RPC.Status(t.Context(), key)
		return err == nil && st.Ready+st.Unacked == 0
	})
	close(stop)
	clients.Wait()
	for id := range h.confirmed {
		if h.delivered[id] == 0 {
			t.Errorf("message %s was confirmed and never delivered", id)
		}
	}
	for _, f := range h.faults {
		t.Error(f)
	}
	t.Logf("%d confirmed, %d delivered", len(h.confirmed), len(h.delivered))
}

func publishAt(b *Broker, key meta.PartitionKey, p *publisher, count int) {
	s := b.Service
	for i := range count {
		select {
		case p.window <- struct{}{}:
		case <-s.Ctx.Done():
			return
		}
		m := message.Message{RoutingKey: "orders", Body: fmt.Appendf(nil, "%s-%d", p.name, i)}
		s.Enqueue(key, nil, &m, p, uint64(i))
	}
	for range cap(p.window) { // until all are confirmed
		select {
		case p.window <- struct{}{}:
		case <-s.Ctx.Done():
			return
		}
	}
}

// consumeAt consumes until stop is closed or the broker is killed. It acknowledges at random times, and returns some messages.
func consumeAt(b *Broker, h *history, seed uint64, stop <-chan struct{}) {
	s := b.Service
	random := rand.New(rand.NewPCG(seed, uint64(b.ID)))
	wake := make(chan struct{}, 1)
	c, err := s.Consume(s.Ctx, Consume{VHost: "/", Queue: "orders", Prefetch: 1 + random.IntN(100), Wake: func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}})
	if err != nil {
		return
	}
	for {
		for _, d := range c.Take(10) {
			id := string(d.Message.Body)
			h.mu.Lock()
			if h.delivered[id]++; h.delivered[id] > 1 && d.Count == 1 {
				h.faultf("message %s came again at broker %d, as if it were new", id, b.ID)
			}
			h.mu.Unlock()
			outcome := Acked
			if random.IntN(20) == 0 {
				outcome = Released
			}
			c.Settle(outcome, d.Number)
		}
		select {
		case <-wake:
		case <-stop:
			c.Close()
			return
		case <-s.Ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// What the clients of a broker held returns when it has started again, also if it has no consumers yet. Its end counts as a failure.
func TestRestartWithoutConsumers(t *testing.T) {
	t.Parallel()
	b := Cluster(t, 1)[0]
	key := NewQueue(t, b, "work")
	PublishBodies(t, b.Service, "work", "", "1")
	c, wake := Subscribe(t, b, key, 1)
	TakeOne(t, c, wake)
	b.Kill()
	b.Boot(t, 0)
	testkit.Until(t, "the message is ready", func() bool {
		reports := b.Reports()
		return len(reports) == 1 && reports[0].Ready == 1
	})
	if d := GetOne(t, b.Service, "work", Acked); d.Failed != 1 {
		t.Errorf("the message has failed %d times: its consumer was taken for a silent one", d.Failed)
	}
}
