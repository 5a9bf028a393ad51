package queue_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/work"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	. "github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
)

var growthSeeds = flag.Uint64("growth.seeds", 3, "the number of seeds of TestQueueGrowsUnderLoadAndKills")

func grow(t *testing.T, s *Service, name string, partitions int32) {
	t.Helper()
	testkit.UntilOK(t, "the growth", func() error { return s.GrowQueue(t.Context(), "/", name, "", partitions, false) })
}

// sendKeyed publishes a message to the queue orders. Its body is also its message ID.
func sendKeyed(s *Service, key, body string, c Confirmer) {
	m := &message.Message{Properties: (&wire.Properties{MessageID: body}).Append(nil), Body: []byte(body)}
	s.Send([]router.Target{{Topic: s.Node.Image().Queue("/", "orders"), Key: key, Keyed: key != ""}}, m, c, 0)
}

func storeKeyed(t *testing.T, s *Service, key string, bodies ...string) {
	t.Helper()
	done := make(ConfirmChan, 1)
	for _, body := range bodies {
		sendKeyed(s, key, body, done)
		testkit.Must(t, <-done)
	}
}

// keyIn returns a key of a partition among the given number.
func keyIn(partition int32, among int, skip int) string {
	for i := 0; ; i++ {
		if key := strconv.Itoa(i); router.Partition(key, among) == partition {
			if skip == 0 {
				return key
			}
			skip--
		}
	}
}

func TestConsumersFollowTheGrowth(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "orders", nil)
		c, wake := SubscribeAs(t.Context(), t, s, Consume{Queue: "orders", Prefetch: 1, Exclusive: true})
		grow(t, s, "orders", 3)
		for p := range int32(3) {
			storeKeyed(t, s, keyIn(p, 3, 0), "a")
			c.Settle(Acked, TakeOne(t, c, wake).Number)
		}
		_, err := s.Consume(t.Context(), Consume{VHost: "/", Queue: "orders", Wake: func() {}})
		WantRefusal(t, err, refusal.Forbidden, "exclusive consumer")

		// A link shares its credit with the new partitions, and a cancelled consumer gets nothing from them.
		testkit.Must(t, c.Cancel(t.Context()))
		woken := make(chan struct{}, 1)
		link, err := s.OpenLink(t.Context(), Consume{VHost: "/", Queue: "orders", Wake: func() { work.Signal(woken) }})
		testkit.Must(t, err)
		link.Grant(3, false)
		grow(t, s, "orders", 5)
		storeKeyed(t, s, keyIn(4, 5, 0), "b", "c", "d", "e")
		for _, want := range []string{"b", "c", "d"} {
			WantText(t, string(TakeOne(t, link, woken).Message.Body), want)
		}
		WantText(t, fmt.Sprint(GetBodies(t, s, "orders", 1)), "[e]")

		// Programs may declare the old number or the new one.
		DeclareDurable(t, s, "orders", nil)
		DeclareDurable(t, s, "orders", fieldtable.Table{"x-partitions": int64(5)})
	})
}

func TestGrowthThatWouldBreakAPromiseIsRefused(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		testkit.Must(t, s.SetPolicy(t.Context(), Policy{
			VHost: "/", Name: "short", Operator: true, Pattern: "^operator", ApplyTo: "queues",
			Definition: map[string]any{"max-length": int64(10)},
		}))
		for words, arguments := range map[string]fieldtable.Table{
			"single active":       {"x-single-active-consumer": true},
			"multiple of 2":       {"x-order-by-key": true, "x-partitions": int64(2)},
			"drops duplicates":    {meta.Deduplication: true, "x-partitions": int64(2)},
			"none can be removed": {"x-partitions": int64(4)},
			"operator policy":     nil,
		} {
			DeclareDurable(t, s, words, arguments)
			WantRefusal(t, s.GrowQueue(t.Context(), "/", words, "", 3, false), refusal.Invalid, words)
		}
	})
}

func TestRuleQ25OnlyTheKeysOfOlderMessagesWait(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "orders", fieldtable.Table{"x-order-by-key": true})
		slow, other := keyIn(3, 4, 0), keyIn(3, 4, 1)
		quiet := keyIn(3, 4, 3)
		storeKeyed(t, s, slow, "first")
		storeKeyed(t, s, quiet, "early")
		c, wake := SubscribeAs(t.Context(), t, s, Consume{Queue: "orders"})
		first, early := TakeOne(t, c, wake), TakeOne(t, c, wake)

		// The key moves twice, while its first message is unacknowledged.
		grow(t, s, "orders", 2)
		storeKeyed(t, s, slow, "second")
		grow(t, s, "orders", 4)
		storeKeyed(t, s, slow, "third", "fourth")
		storeKeyed(t, s, other, "other")
		WantText(t, string(TakeOne(t, c, wake).Message.Body), "other")

		// The wait outlasts the time for stale producers.
		for range 3 {
			testkit.Must(t, s.Sleep(11*time.Minute))
			storeKeyed(t, s, keyIn(3, 4, 2), "passes")
			d := TakeOne(t, c, wake)
			WantText(t, string(d.Message.Body), "passes")
			c.Settle(Acked, d.Number)
		}
		storeKeyed(t, s, slow, "fifth")
		storeKeyed(t, s, quiet, "late") // the first message of its key in the new partition
		for _, want := range []string{"second", "third", "fourth", "fifth"} {
			testkit.Must(t, s.Sleep(time.Second))
			if extra := c.Take(1); len(extra) > 0 {
				t.Fatalf("%s came while %s was unacknowledged", extra[0].Message.Body, first.Message.Body)
			}
			c.Settle(Acked, first.Number)
			first = TakeOne(t, c, wake)
			WantText(t, string(first.Message.Body), want)
		}

		c.Settle(Acked, early.Number)
		WantText(t, string(TakeOne(t, c, wake).Message.Body), "late")

		// The older partitions are drained, so the new one stops asking them.
		storeKeyed(t, s, slow, "last")
		l := s.LeadershipOf(meta.PartitionKey{Topic: KeyOf(s, "orders").Topic, Partition: 3})
		testkit.Until(t, "the partition is independent", func() (independent bool) {
			l.View(func(state *ledger.Ledger) { independent = state.Setting(ledger.Independent) == 1 })
			return independent
		})
	})
}

// A routing decision can be older than the growth, and the old partition can be slower than the new one.
func TestRuleQ25MessageWaitsForItsUnstoredPredecessor(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		brokers := Cluster(t, 3)
		DeclareDurable(t, brokers[0].Service, "orders", fieldtable.Table{"x-order-by-key": true})
		old := KeyOf(brokers[0].Service, "orders")
		undivided := brokers[0].Node.Image().Queue("/", "orders")
		PublishBodies(t, brokers[0].Service, "orders", "", "opens")
		delivers(t, brokers[0].Service, "opens")
		grow(t, brokers[0].Service, "orders", 4)

		// The key moves to a partition whose leader survives, while the old partition needs an election.
		victim, moved := LeaderOf(t, brokers, old), meta.PartitionKey{Topic: old.Topic, Partition: 1}
		for LeaderOf(t, brokers, moved) == victim {
			moved.Partition++
		}
		s, key := LeaderOf(t, brokers, moved).Service, keyIn(moved.Partition, 4, 0)
		storeKeyed(t, s, key, "opens")
		delivers(t, s, "opens")
		victim.Kill()
		before := []router.Target{{Topic: undivided, Key: key, Keyed: true}}
		s.Send(before, &message.Message{Body: []byte("first")}, make(ConfirmChan, 1), 0)
		storeKeyed(t, s, key, "second")

		if !slices.ContainsFunc(brokers, func(b *Broker) bool {
			if b == victim {
				return false
			}
			p, ok := b.Node.Partition(old.Topic, old.Partition)
			return ok && p.HighWatermark() == 2
		}) {
			t.Error("the second message was stored before the first")
		}
		delivers(t, s, "first", "second")
	})
}

// keyOrder checks that the numbers of each key arrive in order, without a gap, and again only as a redelivery.
type keyOrder struct {
	t    *testing.T
	mu   sync.Mutex
	last map[string]int
	seen int
}

func (o *keyOrder) note(d *Delivery) {
	var key string
	var n int
	_, _ = fmt.Sscan(string(d.Message.Body), &key, &n)
	o.mu.Lock()
	defer o.mu.Unlock()
	switch last := o.last[key]; {
	case n == last+1:
		o.seen++
	case n != last || d.Count == 1:
		o.t.Errorf("key %s: %d came after %d, as delivery %d", key, n, last, d.Count)
	}
	o.last[key] = n
}

func (o *keyOrder) count() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.seen
}

// work consumes at one broker until that stops. Its pauses leave a backlog in the old partitions.
func (o *keyOrder) work(s *Service, r *rand.Rand) {
	wake := make(chan struct{}, 1)
	c, err := s.Consume(s.Ctx, Consume{VHost: "/", Queue: "orders", Prefetch: 20, Wake: func() { work.Signal(wake) }})
	for err == nil {
		list := c.Take(20)
		for i := range list {
			o.note(&list[i])
			if err = s.Sleep(time.Duration(r.IntN(20)) * time.Millisecond); err == nil {
				c.Settle([]Outcome{Acked, Released}[r.IntN(20)/19], list[i].Number)
			}
		}
		if len(list) == 0 {
			select {
			case <-wake:
			case <-s.Ctx.Done():
				return
			}
		}
	}
}

// The publisher repeats earlier messages throughout, so the same check also finds each duplicate that passes.
func TestQueueGrowsUnderLoadAndKills(t *testing.T) {
	for seed := range *growthSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testbed.Simulate(t, func(t *testing.T) { growUnderLoadAndKills(t, seed) })
		})
	}
}

func growUnderLoadAndKills(t *testing.T, seed uint64) {
	const keys, perKey = 50, 60
	brokers, r := Cluster(t, 3), rand.New(rand.NewPCG(seed, 1))
	gateway := brokers[seed%3].Service
	DeclareDurable(t, gateway, "orders", fieldtable.Table{
		"x-order-by-key": true, meta.Deduplication: true, meta.CacheTTL: Never,
	})
	order := &keyOrder{t: t, last: map[string]int{}}
	work := func(b *Broker) {
		s, own := b.Service, rand.New(rand.NewPCG(r.Uint64(), 2))
		s.Go(func() { order.work(s, own) })
	}
	for _, b := range brokers {
		work(b)
	}

	var sent atomic.Int64
	confirms := make(ConfirmChan, 2*keys*perKey)
	gateway.Go(func() {
		own := rand.New(rand.NewPCG(seed, 3))
		for n := 1; n <= perKey && gateway.Sleep(200*time.Millisecond) == nil; n++ {
			for k := range keys {
				key := strconv.Itoa(k)
				sendKeyed(gateway, key, fmt.Sprint(key, " ", n), confirms)
				if own.IntN(4) == 0 {
					sendKeyed(gateway, key, fmt.Sprint(key, " ", 1+own.IntN(n)), confirms)
				}
				sent.Add(1)
			}
		}
	})

	// Each step follows a kill, so that it meets elections and messages that wait for a leader.
	steps := [][]int32{{8}, {2, 4, 8}, {4, 8}}[r.IntN(3)]
	for i, partitions := range append(steps, 8) {
		testkit.Until(t, "more messages", func() bool { return sent.Load() >= int64(i+1)*keys*perKey/6 })
		victim := brokers[(int(seed)+1+r.IntN(2))%3]
		victim.Kill()
		testkit.Must(t, gateway.Sleep(time.Duration(r.IntN(1500))*time.Millisecond))
		victim.Boot(t, 0)
		work(victim)
		grow(t, gateway, "orders", partitions)
	}

	for range 10 { // the consumers need minutes
		before := order.count()
		testkit.Until(t, "more deliveries", func() bool { return order.count() >= min(before+300, keys*perKey) })
	}
	AwaitReady(t, gateway, "orders", 0)
}

func TestDeletionCountsMessagesThatWaitForTheirKey(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		s := OneBroker(t, meta.BalsaLevel)
		DeclareDurable(t, s, "orders", fieldtable.Table{"x-order-by-key": true})
		storeKeyed(t, s, "key", "a", "b", "c")
		testkit.Must(t, s.Sleep(time.Second))
		messages, err := s.DeleteQueue(t.Context(), "/", "orders", "", false, false)
		WantText(t, fmt.Sprint(messages, err), "3 <nil>")
	})
}
