package queue

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/loopback"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue/message"
)

// testBroker is a broker without a front door: its part of the cluster and its queues.
type testBroker struct {
	*Service
	id   int32
	dir  string
	join []string
	now  func() time.Time // default: time.Now

	setBack uint64 // ms by which its clock was set back before its start
}

// hangs bounds waits that only a fault can make longer.
const hangs = 90 * time.Second

func testLogger() *slog.Logger {
	w := io.Discard
	if os.Getenv("BALSA_TEST_LOG") != "" {
		w = os.Stderr
	}
	return slog.New(slog.NewTextHandler(w, nil))
}

func (b *testBroker) start(t testing.TB, expect int) {
	t.Helper()
	s := New(Options{Logger: testLogger().With("on", b.id)})
	s.run.Store(s.run.Load() - b.setBack)
	n, err := cluster.Start(t.Context(), cluster.Options{
		NodeID: b.id, DataDir: b.dir, ClusterListen: loopback.Any(t), GossipListen: loopback.Any(t), Join: b.join, BootstrapExpect: expect,
		Version: "test", Listeners: []meta.Listener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 9000 + b.id}}, Logger: testLogger().With("on", b.id), Now: b.now,
		Machine: func(t *meta.Topic, p int32) partition.StateMachine { return s.Machine(t, p) },
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Start(n)
	b.Service = s
}

// kill ends the broker as a crash would.
func (b *testBroker) kill() {
	b.cancel()
	b.node.Kill()
	b.Close()
}

func testCluster(t testing.TB, size int) []*testBroker { return testClusterWith(t, size, nil) }

// testClusterWith starts a cluster whose last broker has another clock.
func testClusterWith(t testing.TB, size int, now func() time.Time) []*testBroker {
	t.Helper()
	var brokers []*testBroker
	var join []string
	for i := range size {
		b := &testBroker{id: int32(i + 1), dir: t.TempDir(), join: slices.Clone(join)}
		if i == size-1 {
			b.now = now
		}
		b.start(t, size)
		t.Cleanup(func() { b.kill() })
		_, gossip := b.node.Addresses()
		join = append(join, gossip)
		brokers = append(brokers, b)
	}
	for _, b := range brokers {
		b.join = join
		until(t, "a broker is ready", func() bool { return b.node.Ready() == nil && len(b.node.Image().Brokers) == size })
	}
	return brokers
}

func until(t testing.TB, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(hangs); !f(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("still waiting: %s", what)
		}
	}
}

// testQueue makes a queue with one replica on each broker.
func testQueue(t testing.TB, b *testBroker, name string) meta.PartitionKey {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	if _, err := b.DeclareQueue(ctx, Declare{VHost: "/", Name: name, Durable: true}); err != nil {
		t.Fatal(err)
	}
	return meta.PartitionKey{Topic: b.node.Image().Queue("/", name).ID}
}

// confirms collects what a publisher hears.
type confirms struct {
	mu   sync.Mutex
	errs map[uint64]error
}

func (c *confirms) Confirmed(tags []uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.errs == nil {
		c.errs = map[uint64]error{}
	}
	for _, tag := range tags {
		if _, twice := c.errs[tag]; twice {
			err = fmt.Errorf("message %d was confirmed twice", tag)
		}
		c.errs[tag] = err
	}
}

func (c *confirms) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.errs)
}

func consume(t testing.TB, b *testBroker, key meta.PartitionKey, prefetch int) (*member, <-chan struct{}) {
	t.Helper()
	wake := make(chan struct{}, 1)
	c := &member{o: Consume{Queue: "test", Prefetch: prefetch, Wake: func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}}}
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	if err := b.attach(ctx, c, []meta.PartitionKey{key}, false); err != nil {
		t.Fatal(err)
	}
	return c, wake
}

// Messages that are published at one broker reach a consumer at another, once, in order, and leave the queue when they are acknowledged.
func TestPublishAndConsume(t *testing.T) {
	brokers := testCluster(t, 3)
	key := testQueue(t, brokers[0], "orders")
	const count = 5000
	var heard confirms
	go func() {
		for i := range count {
			m := message.Message{RoutingKey: "orders", Body: fmt.Appendf(nil, "%d", i)}
			brokers[1].pipeTo(key, nil, &m, &heard, uint64(i))
		}
	}()
	c, wake := consume(t, brokers[2], key, 300)
	for next := 0; next < count; {
		list := c.Take(100)
		for _, d := range list {
			if string(d.Message.Body) != fmt.Sprint(next) || d.Count != 1 || d.Message.RoutingKey != "orders" {
				t.Fatalf("delivery %d is %+v, body %s", next, d, d.Message.Body)
			}
			next++
			c.Settle(Done, d.Number)
		}
		if len(list) == 0 {
			select {
			case <-wake:
			case <-time.After(hangs):
				t.Fatalf("no delivery after %d", next)
			}
		}
	}
	until(t, "all are confirmed", func() bool { return heard.count() == count })
	for tag, err := range heard.errs {
		if err != nil {
			t.Fatalf("message %d: %v", tag, err)
		}
	}
	until(t, "the queue is empty", func() bool {
		st, err := brokers[0].status(t.Context(), key)
		return err == nil && st.ready == 0 && st.held == 0 && st.members == 1
	})
}

// Messages of any size up to the limit go through, however many are published at once.
func TestLargeMessages(t *testing.T) {
	brokers := testCluster(t, 3)
	key := testQueue(t, brokers[0], "films")
	sizes := []int{1 << 20, 10, 600 << 10, 500 << 10, 100, maxMessage - recordOverhead}
	for len(sizes) < 30 {
		sizes = append(sizes, 900<<10)
	}
	var heard confirms
	for i, size := range sizes {
		body := bytes.Repeat([]byte{byte(i)}, size)
		brokers[1].pipeTo(key, nil, &message.Message{RoutingKey: "films", Body: body}, &heard, uint64(i))
	}
	c, wake := consume(t, brokers[2], key, 0)
	for next := 0; next < len(sizes); {
		list := c.Take(10)
		for _, d := range list {
			if len(d.Message.Body) != sizes[next] || d.Message.Body[0] != byte(next) {
				t.Fatalf("message %d has %d bytes, want %d", next, len(d.Message.Body), sizes[next])
			}
			next++
			c.Settle(Done, d.Number)
		}
		if len(list) == 0 {
			select {
			case <-wake:
			case <-time.After(hangs):
				t.Fatalf("no delivery after %d", next)
			}
		}
	}
	until(t, "all are confirmed", func() bool { return heard.count() == len(sizes) })
	for tag, err := range heard.errs {
		if err != nil {
			t.Errorf("message %d: %v", tag, err)
		}
	}
	if _, err := brokers[0].Publish("/", &message.Message{RoutingKey: "films", Body: make([]byte, maxMessage)}, &heard, 0); err == nil {
		t.Error("a message over the limit is taken")
	}
}
