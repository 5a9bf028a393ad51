//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
)

const (
	shareTopic      = "jobs"
	shareGroup      = "workers"
	sharePartitions = 4
)

// TestShareGroupUnderKills loses brokers in three ways, and then all of them at once, while records are written and a share group works on
// them. The segments are small, so brokers come back from checkpoints.
func TestShareGroupUnderKills(t *testing.T) {
	t.Parallel()
	c := start(t, harness.Options{Nodes: 3, Set: []string{"offsets.topic.num.partitions=3"}})
	ctx := deadline(t, 10*time.Minute)
	h := newShareHistory(ctx, t, c, map[string]*string{"segment.bytes": new("1048576")})
	stopWriting, stopReading := h.write(ctx), h.read(ctx, seed(t))
	defer stopReading()
	defer stopWriting()
	h.waitMoving(t, "the start")
	for round := range rounds(1) {
		for i, fault := range []func(*harness.Node) error{
			func(n *harness.Node) error { return errors.Join(n.Kill(), n.Start()) },
			func(n *harness.Node) error { return errors.Join(n.Stop(), n.Start()) },
			func(n *harness.Node) error {
				err := n.Pause()
				time.Sleep(3 * time.Second) // long enough for the others to choose new leaders
				return errors.Join(err, n.Resume())
			},
			func(n *harness.Node) error { return errors.Join(n.Kill(), n.Start()) },
			func(*harness.Node) error {
				return errors.Join(c.Nodes[0].Kill(), c.Nodes[1].Kill(), c.Nodes[2].Kill(), c.Nodes[0].Start(), c.Nodes[1].Start(), c.Nodes[2].Start())
			},
		} {
			leader, err := c.Leader(ctx, shareTopic, int32((round+i)%sharePartitions))
			must(t, err)
			must(t, fault(c.Node(leader)))
			must(t, c.WaitReady(ctx))
			h.waitMoving(t, fmt.Sprint("fault ", i))
		}
	}
	stopWriting()
	until(t, "the group has settled all records", h.settled)
	stopReading()
	must(t, h.check())
	t.Logf("%d records, %d deliveries", len(h.written), h.deliveries)
}

// shareHistory is what producers and the members of a share group saw. The members speak the protocol themselves: a client library does not
// tell when it asked for a record, nor which accept was confirmed.
type shareHistory struct {
	c  *harness.Cluster
	cl *kgo.Client
	id [16]byte

	accepted [sharePartitions]atomic.Int64

	mu         sync.Mutex
	written    map[place]string // the values that the brokers have acknowledged
	records    map[place]*sharedRecord
	deliveries int
	violations []error
}

type place struct {
	partition int32
	offset    int64
}

type sharedRecord struct {
	value     string
	counts    map[int16]bool
	accepts   bool      // a member has sent an accept
	confirmed time.Time // when the first accept was confirmed
}

func newShareHistory(ctx context.Context, t *testing.T, c *harness.Cluster, configs map[string]*string) *shareHistory {
	must(t, c.CreateTopic(ctx, shareTopic, sharePartitions, 3, configs))
	cl, err := c.Client(kgo.DefaultProduceTopic(shareTopic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	must(t, err)
	t.Cleanup(cl.Close)
	h := &shareHistory{c: c, cl: cl, written: map[place]string{}, records: map[place]*sharedRecord{}}
	offsets := kadm.Offsets{}
	for p := range int32(sharePartitions) {
		offsets.Add(kadm.Offset{Topic: shareTopic, Partition: p})
	}
	until(t, "the group begins at offset 0", func(ctx context.Context) error {
		m, err := c.Metadata(ctx, []string{shareTopic})
		if err != nil {
			return err
		}
		h.id = m.Topics[shareTopic].ID
		altered, err := kadm.NewClient(cl).AlterShareGroupOffsets(ctx, shareGroup, offsets)
		return errors.Join(err, altered.Error())
	})
	return h
}

// background runs f in n goroutines. The result ends them and waits.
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

func (h *shareHistory) write(whole context.Context) (stop func()) {
	return background(whole, 1, func(ctx context.Context, _ int) {
		for n := 0; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			for range 20 {
				n++
				h.cl.Produce(whole, kgo.StringRecord(fmt.Sprintf("%0500d", n)), func(r *kgo.Record, err error) {
					h.mu.Lock()
					defer h.mu.Unlock()
					if err == nil {
						h.written[place{r.Partition, r.Offset}] = string(r.Value)
					}
				})
			}
		}
		_ = h.cl.Flush(whole)
	})
}

// read runs two sessions with each broker, which ask it for all partitions.
func (h *shareHistory) read(ctx context.Context, seed uint64) (stop func()) {
	return background(ctx, 2*len(h.c.Nodes), func(ctx context.Context, i int) {
		rnd := rand.New(rand.NewPCG(seed, uint64(i)))
		cl, err := h.c.Client()
		if err != nil {
			h.violate(err)
			return
		}
		defer cl.Close()
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			h.session(ctx, cl.Broker(h.c.Nodes[i/2].ID), strconv.Itoa(i), rnd)
		}
	})
}

// session fetches and acknowledges until something fails. It releases some records in their first delivery, and accepts all others.
func (h *shareHistory) session(ctx context.Context, broker *kgo.Broker, member string, rnd *rand.Rand) {
	var acks [sharePartitions][]kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	for epoch := int32(0); ; epoch++ {
		topic := kmsg.ShareFetchRequestTopic{TopicID: h.id}
		for p, batches := range acks {
			topic.Partitions = append(topic.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: int32(p), AcknowledgementBatches: batches})
		}
		req := &kmsg.ShareFetchRequest{
			GroupID: new(shareGroup), MemberID: &member, ShareSessionEpoch: epoch, MaxWaitMillis: 100, MaxBytes: 1 << 20,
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
			time.Sleep(10 * time.Millisecond) // the answer comes at once, for the partitions that the broker does not lead
		}
	}
}

func (h *shareHistory) violate(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.violations = append(h.violations, err)
}

func (h *shareHistory) confirm(partition int32, acks []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range acks {
		if r := h.records[place{partition, a.FirstOffset}]; a.AcknowledgeTypes[0] == int8(kgo.AckAccept) && r.confirmed.IsZero() {
			r.confirmed = time.Now()
			h.accepted[partition].Add(1)
		}
	}
}

// receive notes the deliveries of an answer, and returns their acknowledgements.
func (h *shareHistory) receive(p *kmsg.ShareFetchResponseTopicPartition, asked time.Time, rnd *rand.Rand,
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
			at := place{p.Partition, offset}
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
			h.deliveries++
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

// waitMoving waits until more accepts are confirmed in each partition.
func (h *shareHistory) waitMoving(t *testing.T, after string) {
	t.Helper()
	for p := range h.accepted {
		goal := h.accepted[p].Load() + 300
		until(t, fmt.Sprintf("accepts in partition %d after %s", p, after), func(context.Context) error {
			if n := h.accepted[p].Load(); n < goal {
				return fmt.Errorf("%d of %d", n, goal)
			}
			return nil
		})
	}
}

func (h *shareHistory) settled(ctx context.Context) error {
	described, err := kadm.NewClient(h.cl).DescribeShareGroupOffsets(ctx, shareGroup)
	offsets := described[shareGroup].Offsets.Sorted()
	if err != nil || len(offsets) != sharePartitions {
		return fmt.Errorf("%v: %w", described, err)
	}
	for _, o := range offsets {
		if o.Err != nil || o.Lag != 0 {
			return fmt.Errorf("%+v", o)
		}
	}
	return nil
}

// check returns the first violations. The group has settled all records, so a member must have accepted each one that was written.
func (h *shareHistory) check() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for at, value := range h.written {
		if r := h.records[at]; r == nil || !r.accepts || r.value != value {
			h.violations = append(h.violations, fmt.Errorf("%v is settled, and nobody has accepted it", at))
		}
	}
	return errors.Join(h.violations[:min(len(h.violations), 20)]...)
}
