package producer_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

const (
	// Two messages fill a batch, which is then large enough for the data connection.
	batchLimit = 100_000
	halfBatch  = 40_000

	roundTrip = 40 * time.Millisecond
)

// distantQueue is a queue on three brokers. The first is the gateway, and is far from the others. The second leads.
type distantQueue struct {
	t       *testing.T
	brokers []*Broker
	gateway *Broker
	key     meta.PartitionKey

	published int
	heard     Confirms
}

func newDistantQueue(t *testing.T, arguments fieldtable.Table) *distantQueue {
	q := &distantQueue{t: t, brokers: Cluster(t, 3)}
	q.gateway = q.brokers[0]
	DeclareDurable(t, q.gateway.Service, "q", arguments)
	q.key = KeyOf(q.gateway.Service, "q")
	name := q.gateway.Node.Image().TopicByID(q.key.Topic).Name
	Configure(t, q.gateway.Service, name, "max.message.bytes", fmt.Sprint(batchLimit))

	// The first message wakes the partition, and gives the producer its ID.
	q.publish(4)
	q.awaitOutcomes()
	MoveLeader(t, q.brokers, q.key, q.brokers[1])
	Separate(t, q.gateway, q.brokers, roundTrip)
	return q
}

// publish publishes messages of the given sizes. Each body begins with the message's number.
func (q *distantQueue) publish(sizes ...int) {
	for _, size := range sizes {
		m := &message.Message{RoutingKey: "q", Body: make([]byte, size)}
		binary.BigEndian.PutUint32(m.Body, uint32(q.published))
		q.gateway.Enqueue(q.key, nil, m, &q.heard, uint64(q.published))
		q.published++
	}
}

// publishBacklog is publish for messages that all wait before the first batch is sent.
func (q *distantQueue) publishBacklog(sizes ...int) {
	testkit.Until(q.t, "the producer is idle", func() bool { return q.gateway.Idle(q.key) })
	resume := q.gateway.Stall(q.key)
	q.publish(sizes...)
	resume()
}

func fullBatches(count int) (sizes []int) { return slices.Repeat([]int{halfBatch}, 2*count) }

func (q *distantQueue) awaitOutcomes() {
	q.t.Helper()
	testkit.Until(q.t, "all messages have outcomes", func() bool { return q.heard.Count() == q.published })
}

// stored returns the numbers of the messages in the log.
func (q *distantQueue) stored() (numbers []int) {
	p, _ := LeaderOf(q.t, q.brokers, q.key).Node.Partition(q.key.Topic, q.key.Partition)
	for end := p.HighWatermark(); int64(len(numbers)) < end; {
		batch, err := p.ReadBatch(int64(len(numbers)), end, nil)
		testkit.Must(q.t, err)
		testkit.Must(q.t, record.ForEach(batch, record.Limits{}, func(r *record.Record) bool {
			numbers = append(numbers, int(binary.BigEndian.Uint32(r.Value)))
			return true
		}))
	}
	return numbers
}

// check waits for all outcomes. The log must then have exactly the confirmed messages, in order, and all memory must be
// free. Every other message must have the given refusal. The result is the number of those messages.
func (q *distantQueue) check(refusal error) (refused int) {
	q.t.Helper()
	q.awaitOutcomes()
	AwaitFreePools(q.t, q.brokers)

	var confirmed []int
	for i := range q.published {
		if err := q.heard.Errs[uint64(i)]; err == nil {
			confirmed = append(confirmed, i)
		} else if !errors.Is(err, refusal) {
			q.t.Errorf("message %d has the outcome %v, want a confirm or %v", i, err, refusal)
		}
	}
	if stored := q.stored(); !slices.Equal(stored, confirmed) {
		q.t.Errorf("the log has the messages\n%v, want the confirmed ones:\n%v", stored, confirmed)
	}
	return q.published - len(confirmed)
}

// submitted returns the bytes that the leaders have tried to append, including batches that were out of order.
func (q *distantQueue) submitted() (bytes int64) {
	for _, b := range q.brokers {
		p, _ := b.Node.Partition(q.key.Topic, q.key.Partition)
		bytes += p.Traffic().Written.Load()
	}
	return bytes
}

func TestDistantPublisherStoresSeveralBatchesInARoundTrip(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const batches = 100
		q := newDistantQueue(t, nil)
		began := time.Now()
		q.publishBacklog(fullBatches(batches)...)
		q.awaitOutcomes()

		if trips := int(time.Since(began) / roundTrip); trips > batches/3 {
			t.Errorf("%d batches took %d round trips, want at most %d", batches, trips, batches/3)
		}
		q.check(nil)
	})
}

// Requests are not ordered: each has its own goroutine at the leader, and small ones use another connection.
func TestBatchesThatOvertakeEachOtherAreSentOnce(t *testing.T) {
	for name, leader := range map[string]int{"at the gateway": 0, "at another broker": 1} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			q := newDistantQueue(t, nil)
			MoveLeader(t, q.brokers, q.key, q.brokers[leader])
			sizes := slices.Repeat([]int{90_000, 20_000, 90_000, 90_000}, 25) // each is a batch
			before := q.submitted()
			q.publishBacklog(sizes...)
			q.check(nil)

			// The headers of all batches together are smaller than one message.
			repeated := q.submitted() - before
			for _, size := range sizes {
				repeated -= int64(size)
			}
			if repeated >= 20_000 {
				t.Errorf("the leader was sent %d bytes more than were published, want each batch once", repeated)
			}
		})
	}
}

// The partition must still recognize the first batch when it has stored all those that were sent ahead.
func TestRuleQ7BatchesWhoseAnswersAreLostAreStoredOnce(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		q := newDistantQueue(t, nil)
		network, leader := testbed.Network(t), q.brokers[1]
		network.Cut(leader.IP, q.gateway.IP)
		q.publishBacklog(fullBatches(10)...)
		time.Sleep(5 * roundTrip)
		if stored, confirmed := len(q.stored()), q.heard.Count(); stored < confirmed+4 {
			t.Errorf("%d messages are stored and %d have outcomes, want several batches without", stored, confirmed)
		}

		network.Reset(leader.IP, q.gateway.IP)
		network.Heal(leader.IP, q.gateway.IP)
		q.check(nil)
	})
}

// It does not matter whether a deleted queue had a message, so no publisher must lose its connection over that.
func TestBatchesAheadOfADeletedQueueAreConfirmed(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		q := newDistantQueue(t, nil)
		network, leader := testbed.Network(t), q.brokers[1]
		network.Cut(leader.IP, q.gateway.IP)
		q.publishBacklog(fullBatches(4)...)
		time.Sleep(5 * roundTrip)
		network.Reset(leader.IP, q.gateway.IP)

		_, err := q.brokers[2].DeleteQueue(t.Context(), "/", "q", "", false, false)
		testkit.Must(t, err)
		network.Heal(leader.IP, q.gateway.IP)
		q.awaitOutcomes()
		for number, err := range q.heard.Errs {
			if err != nil {
				t.Errorf("message %d has the outcome %v, want a confirm", number, err)
			}
		}
	})
}

// With resets, cuts, transfers of the leadership and failovers during a stream of full batches:
//   - every message is confirmed;
//   - the log has each confirmed message once, in the order of publishing, and no other;
//   - all memory is returned.
func TestRuleQ7BatchesAheadUnderFaults(t *testing.T) {
	for seed := range uint64(6) {
		testbed.SimulateCase(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			q := newDistantQueue(t, nil)
			random := rand.New(rand.NewPCG(seed, 0))
			if seed%2 == 1 { // Batches move to files while their attempts are in flight.
				q.gateway.Memory.Publishes.SetCeiling(2 << 20)
				q.gateway.Memory.Spill.Use(vfs.OS(), t.TempDir())
			}

			for range 8 {
				for range 30 {
					q.publish(4 + random.IntN(2*halfBatch))
				}
				time.Sleep(time.Duration(random.Int64N(int64(3 * roundTrip))))
				q.disturb(random)
			}
			q.check(nil)
		})
	}
}

// disturb injects one fault, and returns when it has ended.
func (q *distantQueue) disturb(random *rand.Rand) {
	network, leader := testbed.Network(q.t), LeaderOf(q.t, q.brokers, q.key)
	others := slices.DeleteFunc(slices.Clone(q.brokers), func(b *Broker) bool { return b == leader })
	cut := func(length time.Duration, links ...[2]*Broker) {
		for _, l := range links {
			network.Cut(l[0].IP, l[1].IP)
			defer network.Heal(l[0].IP, l[1].IP)
		}
		time.Sleep(time.Duration(random.Int64N(int64(length))))
		if random.IntN(2) == 0 {
			network.Reset(leader.IP, others[0].IP)
		}
	}

	// The first of the other brokers is the gateway, unless that leads.
	switch random.IntN(6) {
	case 0:
		network.Reset(leader.IP, others[0].IP)
	case 1: // Requests are delayed or lost.
		cut(time.Second, [2]*Broker{others[0], leader})
	case 2: // Answers are delayed or lost.
		cut(time.Second, [2]*Broker{leader, others[0]})
	case 3: // The leader accepts batches that it cannot commit.
		cut(15*time.Second, [2]*Broker{leader, others[0]}, [2]*Broker{leader, others[1]})
	case 4:
		_ = Transfer(q.t, leader, others[random.IntN(2)], q.key) // an earlier fault may make it fail
	case 5:
		if leader != q.gateway {
			leader.Kill()
			leader.Boot(q.t, 0)
			Separate(q.t, q.gateway, q.brokers, roundTrip)
		}
	}
}

func TestRefusedBatchDoesNotAffectThoseBehindIt(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		q := newDistantQueue(t, nil)
		tooLarge := []int{2 * batchLimit}
		q.publishBacklog(slices.Concat(tooLarge, fullBatches(2), tooLarge, tooLarge, fullBatches(6))...)
		if refused := q.check(rpc.ErrTooLarge); refused != 3 {
			t.Errorf("%d messages were refused, want the 3 large ones", refused)
		}
	})
}

// The leader drops the requests for which it has no memory, and all batches behind them must be sent again.
func TestSendingAheadDoesNotSlowALeaderWithLittleMemory(t *testing.T) {
	for _, room := range []int64{1, 2, 3} {
		testbed.SimulateCase(t, fmt.Sprint("room for ", room), func(t *testing.T) {
			const batches = 40
			q := newDistantQueue(t, nil)
			q.brokers[1].Memory.Forwarded.SetCeiling(room * batchLimit)
			began := time.Now()
			q.publishBacklog(fullBatches(batches)...)
			q.awaitOutcomes()

			if trips := int(time.Since(began) / roundTrip); trips > batches*3/2 {
				t.Errorf("%d batches took %d round trips, want about one for each", batches, trips)
			}
			q.check(nil)
		})
	}
}

func TestLengthLimitHoldsForADistantPublisher(t *testing.T) {
	// A quorum queue accepts the whole batch that reaches its limit.
	const limit = 6
	for kind, want := range map[string]int{"classic": limit, "quorum": limit + 1} {
		testbed.SimulateCase(t, kind, func(t *testing.T) {
			q := newDistantQueue(t, fieldtable.Table{
				"x-queue-type": kind, "x-max-length": int64(limit), "x-overflow": "reject-publish",
			})
			q.publishBacklog(fullBatches(10)...)
			if stored := q.published - q.check(rpc.ErrQueueFull); stored != want {
				t.Errorf("the queue has stored %d messages, want %d", stored, want)
			}
		})
	}
}
