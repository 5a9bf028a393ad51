package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/retry"
)

// SharePartitions is how many partitions the topic of a ShareLoad has.
const SharePartitions = 4

// ShareLoad runs a producer and the members of a share group, and records what they see. The members send raw requests,
// because a client library reveals neither when it requested a record nor which acknowledgements the broker confirmed.
type ShareLoad struct {
	c    *Cluster
	cl   *kgo.Client
	id   [16]byte
	name string        // the name of both the topic and the group
	pace time.Duration // the pause between batches of 20 records

	stopWriting, stopReading func()
	closed                   sync.Once

	accepted [SharePartitions]atomic.Int64

	mu         sync.Mutex
	written    map[sharePlace]string // the values that the brokers have acknowledged
	records    map[sharePlace]*sharedRecord
	violations []error
}

type sharePlace struct {
	partition int32
	offset    int64
}

type sharedRecord struct {
	value     string
	counts    map[int16]bool
	accepts   bool      // a member has acknowledged the record with the type Accept
	confirmed time.Time // when a broker first confirmed such an acknowledgement
}

// background runs f in n goroutines. stop cancels them and waits until they return.
func background(ctx context.Context, n int, f func(ctx context.Context, i int)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { f(ctx, i) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (h *ShareLoad) write(whole context.Context) (stop func()) {
	return background(whole, 1, func(ctx context.Context, _ int) {
		for n := 0; ctx.Err() == nil; _ = retry.Sleep(ctx, h.pace) {
			for range 20 {
				n++
				h.cl.TryProduce(whole, kgo.StringRecord(fmt.Sprintf("%0500d", n)), func(r *kgo.Record, err error) {
					h.mu.Lock()
					defer h.mu.Unlock()
					if err == nil {
						h.written[sharePlace{r.Partition, r.Offset}] = string(r.Value)
					}
				})
			}
		}
	})
}

// read runs two sessions with each broker. Every session requests all partitions.
func (h *ShareLoad) read(ctx context.Context, seed uint64) (stop func()) {
	return background(ctx, 2*len(h.c.Nodes), func(ctx context.Context, i int) {
		rnd := rand.New(rand.NewPCG(seed, uint64(i)))
		cl, err := h.c.Client()
		if err != nil {
			h.violate(err)
			return
		}
		defer cl.Close()
		for ; ctx.Err() == nil; _ = retry.Sleep(ctx, max(h.pace, 50*time.Millisecond)) {
			h.session(ctx, cl.Broker(h.c.Nodes[i/2].ID), strconv.Itoa(i), rnd)
		}
	})
}

// session fetches and acknowledges until a request fails. It releases some records on their first delivery, and accepts
// all others.
func (h *ShareLoad) session(ctx context.Context, broker *kgo.Broker, member string, rnd *rand.Rand) {
	var acks [SharePartitions][]kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	for epoch := int32(0); ; epoch++ {
		topic := kmsg.ShareFetchRequestTopic{TopicID: h.id}
		for p, batches := range acks {
			topic.Partitions = append(topic.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: int32(p), AcknowledgementBatches: batches})
		}
		req := &kmsg.ShareFetchRequest{
			GroupID: new(h.name), MemberID: &member, ShareSessionEpoch: epoch, MaxWaitMillis: 100, MaxBytes: 1 << 20,
			MaxRecords: 1 + rnd.Int32N(200), ShareAcquireMode: int8(rnd.IntN(2)), Topics: []kmsg.ShareFetchRequestTopic{topic},
		}
		asked := time.Now()
		resp, err := req.RequestWith(ctx, broker)
		if err != nil || resp.ErrorCode != 0 {
			return
		}
		idle := true
		for _, p := range resp.Topics[0].Partitions {
			if p.AcknowledgeErrorCode == 0 {
				h.confirm(p.Partition, acks[p.Partition])
			}
			acks[p.Partition] = h.receive(&p, asked, rnd)
			idle = idle && len(p.AcquiredRecords) == 0
		}
		if idle {
			// Avoid a busy loop: the broker answers immediately if it does not lead all partitions.
			_ = retry.Sleep(ctx, h.pace)
		}
	}
}

func (h *ShareLoad) violate(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.violations = append(h.violations, err)
}

func (h *ShareLoad) confirm(partition int32, acks []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range acks {
		if r := h.records[sharePlace{partition, a.FirstOffset}]; a.AcknowledgeTypes[0] == int8(kgo.AckAccept) && r.confirmed.IsZero() {
			r.confirmed = time.Now()
			h.accepted[partition].Add(1)
		}
	}
}

// receive records the deliveries in a response, and returns their acknowledgements.
func (h *ShareLoad) receive(p *kmsg.ShareFetchResponseTopicPartition, asked time.Time, rnd *rand.Rand,
) (acks []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch) {
	read, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: p.Records}, kgo.DefaultDecompressor(), nil)
	values := map[int64]string{}
	for _, r := range read.Records {
		values[r.Offset] = string(r.Value)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range p.AcquiredRecords {
		for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
			at := sharePlace{p.Partition, offset}
			if h.records[at] == nil {
				h.records[at] = &sharedRecord{value: values[offset], counts: map[int16]bool{}}
			}
			r := h.records[at]
			switch {
			case !r.confirmed.IsZero() && r.confirmed.Before(asked):
				h.violations = append(h.violations, fmt.Errorf("%v is delivered after its accept was confirmed", at))
			case r.counts[a.DeliveryCount]:
				h.violations = append(h.violations, fmt.Errorf("%v is delivered twice with the count %d", at, a.DeliveryCount))
			case values[offset] == "" || values[offset] != r.value:
				h.violations = append(h.violations, fmt.Errorf("%v comes without its value", at))
			}
			r.counts[a.DeliveryCount] = true
			outcome := kgo.AckAccept
			if a.DeliveryCount == 1 && rnd.IntN(10) == 0 {
				outcome = kgo.AckRelease
			}
			r.accepts = r.accepts || outcome == kgo.AckAccept
			acks = append(acks, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{int8(outcome)}})
		}
	}
	return acks
}

func (h *ShareLoad) settled(ctx context.Context) error {
	described, err := kadm.NewClient(h.cl).DescribeShareGroupOffsets(ctx, h.name)
	offsets := described[h.name].Offsets.Sorted()
	if err != nil || len(offsets) != SharePartitions {
		return fmt.Errorf("%v: %w", described, err)
	}
	for _, o := range offsets {
		if o.Err != nil || o.Lag != 0 {
			return fmt.Errorf("%+v", o)
		}
	}
	return nil
}

// check returns up to 20 violations. Call it when the group has no lag left. By then a member must have accepted every
// record that was written.
func (h *ShareLoad) check() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for at, value := range h.written {
		if r := h.records[at]; r == nil || !r.accepts || r.value != value {
			h.violations = append(h.violations, fmt.Errorf("%v is settled, and nobody has accepted it", at))
		}
	}
	return errors.Join(h.violations[:min(len(h.violations), 20)]...)
}

// StartShareLoad starts a load on a new topic with SharePartitions partitions. Its share group has the topic's name. Finish or Stop ends it.
func (c *Cluster) StartShareLoad(ctx context.Context, topic string, pace time.Duration, seed uint64) (*ShareLoad, error) {
	cl, err := c.Client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return nil, err
	}
	h := &ShareLoad{c: c, cl: cl, name: topic, pace: pace, written: map[sharePlace]string{}, records: map[sharePlace]*sharedRecord{}}
	offsets := kadm.Offsets{}
	for p := range int32(SharePartitions) {
		offsets.Add(kadm.Offset{Topic: topic, Partition: p})
	}
	err = Until(ctx, 50*time.Millisecond, "the share group begins at offset 0", func() error {
		m, err := c.Metadata(ctx, []string{topic})
		if err != nil {
			return err
		}
		h.id = m.Topics[topic].ID
		altered, err := kadm.NewClient(cl).AlterShareGroupOffsets(ctx, topic, offsets)
		return errors.Join(err, altered.Error())
	})
	if err != nil {
		cl.Close()
		return nil, err
	}
	h.stopWriting, h.stopReading = h.write(context.WithoutCancel(ctx)), h.read(context.WithoutCancel(ctx), seed)
	return h, nil
}

// WaitProgress waits until the brokers have confirmed n more accepted records in each partition.
func (h *ShareLoad) WaitProgress(ctx context.Context, n int64) error {
	for p := range h.accepted {
		goal := h.accepted[p].Load() + n
		err := Until(ctx, 10*time.Millisecond, fmt.Sprint("accepts in partition ", p), func() error {
			if n := h.accepted[p].Load(); n < goal {
				return fmt.Errorf("%d of %d", n, goal)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Finish stops the producer, waits until the group has no lag, and checks the history. All faults must have ended. It
// returns the number of records that were written successfully.
func (h *ShareLoad) Finish(ctx context.Context) (written int, err error) {
	defer h.Stop()
	h.stopWriting()
	if err := h.cl.Flush(ctx); err != nil {
		return 0, fmt.Errorf("records for a share group are not acknowledged: %w", err)
	}
	if err := Until(ctx, 50*time.Millisecond, "the share group settles all records", func() error { return h.settled(ctx) }); err != nil {
		return 0, err
	}
	h.stopReading()
	return len(h.written), h.check()
}

// Stop ends the load without checking its history.
func (h *ShareLoad) Stop() {
	h.stopWriting()
	h.stopReading()
	h.closed.Do(h.cl.Close)
}
