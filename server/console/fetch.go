package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/record"
)

// fetcher fetches records of one topic from the leaders of its partitions, up to a limit on the total bytes read.
type fetcher struct {
	kafka     *kgo.Client
	topic     string
	id        kadm.TopicID
	committed bool         // use read_committed isolation
	budget    atomic.Int64 // bytes that may still be read

	largestBatch int // uncompressed
}

var errBudget = errors.New("the page has read enough")

// fetchRequest asks for the batches of a partition from offset on. Records before keepFrom are dropped.
type fetchRequest struct {
	partition, leader, maxBytes int32
	offset, keepFrom            int64
}

type fetched struct {
	records []*kgo.Record
	next    int64 // the next offset to fetch, or math.MaxInt64 at the end of the log
	bytes   int
	noRoom  bool // the partition's first batch did not fit into the response
	err     error
}

// fetch combines the requests into one Fetch per leader, and sends these concurrently. It returns one result for each
// element of the slice, in the same order.
func (f *fetcher) fetch(ctx context.Context, requests []fetchRequest) []fetched {
	out := make([]fetched, len(requests))
	byLeader := map[int32]map[int32]int{} // leader -> partition -> index in the slice of requests
	for i, w := range requests {
		if byLeader[w.leader] == nil {
			byLeader[w.leader] = map[int32]int{}
		}
		byLeader[w.leader][w.partition] = i
	}
	var wg sync.WaitGroup
	for leader, indexes := range byLeader {
		wg.Go(func() { f.fetchFrom(ctx, leader, indexes, requests, out) })
	}
	wg.Wait()
	return out
}

func (f *fetcher) fetchFrom(ctx context.Context, leader int32, indexes map[int32]int, requests []fetchRequest, out []fetched) {
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = fetchBytes
	isolation := kgo.ReadUncommitted()
	if f.committed {
		req.IsolationLevel, isolation = 1, kgo.ReadCommitted()
	}
	topic := kmsg.FetchRequestTopic{Topic: f.topic, TopicID: f.id}
	for partition, i := range indexes {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, requests[i].offset, requests[i].maxBytes
		topic.Partitions = append(topic.Partitions, p)
	}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, f.kafka.Broker(int(leader)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	for _, i := range indexes {
		out[i].err = cmp.Or(err, errors.New("the leader did not answer for it"))
	}
	if err != nil {
		return
	}
	var parts []kmsg.FetchResponseTopicPartition
	for _, t := range resp.Topics {
		parts = append(parts, t.Partitions...)
	}
	some := slices.ContainsFunc(parts, func(p kmsg.FetchResponseTopicPartition) bool { return len(p.RecordBatches) > 0 })
	for _, p := range parts {
		i, asked := indexes[p.Partition]
		if !asked {
			continue
		}
		got, next := kgo.ProcessFetchPartition(
			kgo.ProcessFetchPartitionOpts{Offset: requests[i].keepFrom, IsolationLevel: isolation, Topic: f.topic, Partition: p.Partition}, &p, f, nil)
		f.budget.Add(-int64(len(p.RecordBatches)))
		out[i] = fetched{records: got.Records, next: next, bytes: len(p.RecordBatches), err: got.Err}
		switch {
		case next > requests[i].offset:
			if errors.Is(got.Err, errBudget) { // keep the batches that were decoded within the budget
				out[i].err = nil
			}
		case some: // this partition got no room: only the first partition with records may exceed its size limit
			out[i].noRoom = true
		default:
			out[i].next = math.MaxInt64
		}
	}
}

// Decompress implements kgo.Decompressor. A small response can expand to gigabytes, so it fails once the budget is
// spent, and for a batch that is too large for the broker's memory.
func (f *fetcher) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if f.budget.Load() <= 0 {
		return nil, errBudget
	}
	plain, err := record.Decompress(int8(codec), src, f.largestBatch)
	if errors.Is(err, record.ErrTooLarge) {
		f.budget.Add(-int64(f.largestBatch))
		return nil, fmt.Errorf("a batch is too large for the console, but balsa consume can read it: %w", err)
	}
	f.budget.Add(-int64(len(plain)))
	return plain, err
}

// largestBatch returns the uncompressed size of the largest batch that a page reads.
func (v *visit) largestBatch() int {
	return int(min(v.c.o.Node().Memory().LargestBatch(), math.MaxInt32))
}

// reserveRead waits until the broker has the memory for one more page with messages. A small broker reads one such page
// at a time. The pool Responses would not do, because a page's own requests to the management API wait for it.
func (v *visit) reserveRead() (release func(), err error) {
	pool := v.c.reads
	pool.SetCeiling(v.c.o.Node().Memory().Heap() / 4)
	if pool.Acquire(v.ctx, readBytes) != nil {
		return nil, errBusy
	}
	return func() { pool.Release(readBytes) }, nil
}
