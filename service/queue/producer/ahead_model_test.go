package producer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// unreliableLeader is a model of a leader and of the network before it. It checks sequence numbers as a partition does.
// At random, it reorders, refuses and splits batches, loses answers, and stores batches after their attempt has ended.
type unreliableLeader struct {
	late sync.WaitGroup // the requests that are still on their way

	mu       sync.Mutex // guards the fields below
	random   *rand.Rand
	batches  map[int64][]sequences // for each producer ID
	log      []uint64              // the numbers of the stored messages
	outcomes map[uint64]error
}

// sequences is the half-open range of a batch's sequence numbers.
type sequences struct{ first, end int32 }

func (l *unreliableLeader) intN(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.random.IntN(n)
}

func (l *unreliableLeader) serve(_ context.Context, _ int32, request []byte) ([]byte, error) {
	flags, batch := request[requestHead-1], record.Batch(request[requestHead:])
	l.travel(batch)

	// A leader applies its limits only to a batch that cannot be stored already.
	mayRefuse := flags&rpc.FlagResent == 0
	switch fate := l.intN(20); {
	case fate == 0 && mayRefuse:
		return rpc.AppendRefused.Answer(flags), nil
	case fate == 1 && mayRefuse && batch.Count() > 1:
		return rpc.SplitAnswer(1), nil
	case fate == 2:
		return rpc.AppendTooLarge.Answer(flags), nil // the limit was lowered for a moment
	case fate == 3:
		return rpc.AppendNotStored.Answer(flags), nil
	case fate <= 5:
		l.store(batch)
		return nil, errors.New("the answer was lost")
	case fate <= 7:
		delay := time.Duration(l.intN(5000)) * time.Microsecond
		l.late.Go(func() {
			time.Sleep(delay)
			l.store(batch)
		})
		return rpc.AppendRetry.Answer(flags), nil
	}
	return l.store(batch).Answer(flags), nil
}

// travel delays a request. Most requests of a producer arrive in the order of their sequence numbers.
func (l *unreliableLeader) travel(batch record.Batch) {
	time.Sleep(time.Millisecond + time.Duration(batch.BaseSequence()))
	if l.intN(10) == 0 {
		time.Sleep(time.Duration(l.intN(1000)) * time.Microsecond)
	}
}

// store appends a batch that follows its producer's last one, and recognizes a repetition of the last five.
func (l *unreliableLeader) store(batch record.Batch) rpc.AppendOutcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	earlier := l.batches[batch.ProducerID()]
	numbers := sequences{batch.BaseSequence(), batch.BaseSequence() + batch.Count()}
	if slices.Contains(earlier[max(len(earlier)-5, 0):], numbers) {
		return rpc.AppendStored
	}

	var next int32
	if len(earlier) > 0 {
		next = earlier[len(earlier)-1].end
	}
	if numbers.first != next {
		return rpc.AppendUnknownProducer
	}

	l.batches[batch.ProducerID()] = append(earlier, numbers)
	_ = record.ForEach(batch, record.Limits{}, func(r *record.Record) bool { // the caller checks the whole log
		l.log = append(l.log, binary.BigEndian.Uint64(r.Value))
		return true
	})
	return rpc.AppendStored
}

func (l *unreliableLeader) Confirmed(tags []uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, tag := range tags {
		l.outcomes[tag] = err
	}
}

// Whatever happens to the attempts of a producer that has a backlog of full batches:
//   - every message gets an outcome, and no message is stored twice;
//   - the confirmed messages are stored, in the order of publishing (rule Q7);
//   - no refused message is ever stored (safety rule 27).
func TestRule27OutcomesOfBatchesAheadAgreeWithTheLog(t *testing.T) {
	for seed := range uint64(2) {
		testbed.SimulateCase(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			const messages = 12_000
			l := &unreliableLeader{
				random: rand.New(rand.NewPCG(seed, 0)), batches: map[int64][]sequences{}, outcomes: map[uint64]error{},
			}
			s, key := producersFor(t, l)
			for number := range uint64(messages) {
				body := binary.BigEndian.AppendUint64(nil, number)
				s.Enqueue(key, nil, &message.Message{Body: append(body, make([]byte, 300)...)}, l, number)

				// Each backlog of about six batches begins when the pause after a failed attempt is over. In every
				// second one, the first batch is sent before the others exist.
				if number%12 == 11 {
					time.Sleep(2 * aheadPause)
				} else if number%24 == 1 {
					time.Sleep(time.Microsecond)
				}
			}

			testkit.Until(t, "the producer is idle", func() bool { return s.Idle(key) })
			l.late.Wait()
			l.check(t, messages)
		})
	}
}

// producersFor returns producers whose requests for a topic with batches of at most 1 KiB go to the model.
func producersFor(t *testing.T, l *unreliableLeader) (*Producers, meta.PartitionKey) {
	n := clustertest.Start(t, cluster.Options{})
	clustertest.WaitReady(t, n)
	n.OnCall(clusterwire.KindAppend, l.serve)
	spec := admin.TopicSpec{
		Name: "t", Partitions: 1, ReplicationFactor: 1, Configs: map[string]string{"max.message.bytes": "1024"},
	}
	topics, errs := n.Admin.CreateTopics(t.Context(), []admin.TopicSpec{spec}, false)
	testkit.Must(t, errs[0])

	s := New(&rpc.Client{Host: host.New(nil, nil)}, nil)
	s.Attach(n)
	t.Cleanup(s.Stop)
	return s, meta.PartitionKey{Topic: topics[0].ID}
}

func (l *unreliableLeader) check(t *testing.T, messages uint64) {
	copies := map[uint64]int{}
	for _, number := range l.log {
		copies[number]++
	}
	for number := range messages {
		err, answered := l.outcomes[number]
		unknown := errors.Is(err, rpc.ErrUnknownOutcome)
		if n := copies[number]; !answered || n > 1 || (!unknown && (n == 1) != (err == nil)) {
			t.Fatalf("message %d is stored %d times; answered: %v, with the outcome %v", number, n, answered, err)
		}
	}

	confirmed := slices.DeleteFunc(l.log, func(number uint64) bool { return l.outcomes[number] != nil })
	if !slices.IsSorted(confirmed) {
		t.Errorf("the confirmed messages are stored out of order: %v", confirmed)
	}
	if uint64(len(confirmed)) < messages/2 {
		t.Errorf("%d of %d messages are confirmed, want most", len(confirmed), messages)
	}
}
