package recordio

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cli/base"
)

const (
	maxLastBytes    = 1 << 30 // limits the records that Last holds in memory
	parallelFetches = 16
)

// Last returns the n newest selected records of a plan, oldest first, and moves the plan's starts past the existing
// records. It merges the partitions backwards by timestamp, so each partition keeps its order even if its timestamps
// do not ascend. It fails if a partition is unreadable for the duration of timeout.
func (p *ReadPlan) Last(
	ctx context.Context, cl *kgo.Client, r ReadRange, n int, timeout time.Duration,
) ([]*kgo.Record, error) {
	var all tails
	var held atomic.Int64
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelFetches)
	for part, end := range p.existing {
		t := &tail{
			scanner: scanner{cl, p.topics[part.Topic], part, r.Committed, timeout},
			selects: r.Selects, held: &held,
			start: p.Next[part], end: end, step: min(int64(n/len(p.existing)), end) + 2,
		}
		all = append(all, t)
		p.Starts[part.Topic][part.Partition] = kgo.NewOffset().At(end)
		group.Go(func() error { return t.fill(groupCtx, n) })
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(t *tail) bool { return len(t.records) == 0 })
	heap.Init(&all)
	var found []*kgo.Record
	for len(all) > 0 && len(found) < n {
		t := heap.Pop(&all).(*tail)
		found = append(found, t.newest())
		t.records = t.records[:len(t.records)-1]
		if err := t.fill(ctx, n-len(found)); err != nil {
			return nil, err
		}
		if len(t.records) > 0 {
			heap.Push(&all, t)
		}
	}
	slices.Reverse(found)
	return found, nil
}

// tail reads one partition backwards, in ranges that double in size.
type tail struct {
	scanner
	selects    func(*kgo.Record) bool
	held       *atomic.Int64 // bytes in the records of all tails
	start, end int64         // the range that has not been read
	step       int64
	records    []*kgo.Record // read but not yet taken, in ascending order
}

func (t *tail) newest() *kgo.Record { return t.records[len(t.records)-1] }

// fill reads until the tail has a record or reaches its start. It keeps no more records than are still needed.
func (t *tail) fill(ctx context.Context, needed int) error {
	for needed > 0 && len(t.records) == 0 && t.start < t.end {
		from := max(t.start, t.end-t.step)
		err := t.scan(ctx, from, t.end, func(r *kgo.Record) error {
			if !t.selects(r) {
				return nil
			}
			if len(t.records) == needed {
				t.held.Add(-memoryOf(t.records[0]))
				t.records[0] = nil
				t.records = t.records[1:]
			}
			if t.held.Add(memoryOf(r)) > maxLastBytes {
				return base.Usagef("--last needs more than 1 GiB of memory; --from -N and --from @TIME have no limit")
			}
			t.records = append(t.records, detached(r))
			return nil
		})
		if err != nil {
			return err
		}
		t.end, t.step = from, 2*min(t.step, 1<<60)
	}
	return nil
}

func memoryOf(r *kgo.Record) int64 {
	const perRecord, perHeader = 200, 40
	n := perRecord + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += perHeader + len(h.Key) + len(h.Value)
	}
	return int64(n)
}

// detached copies a record, so that it does not keep its whole fetch response in memory.
func detached(r *kgo.Record) *kgo.Record {
	own := *r
	own.Key, own.Value, own.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), nil
	for _, h := range r.Headers {
		own.Headers = append(own.Headers, kgo.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
	}
	return &own
}

// tails is a heap whose first tail has the newest record.
type tails []*tail

func (h tails) Len() int      { return len(h) }
func (h tails) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *tails) Push(t any)   { *h = append(*h, t.(*tail)) }

func (h tails) Less(i, j int) bool {
	a, b := h[i].newest(), h[j].newest()
	return cmp.Or(a.Timestamp.Compare(b.Timestamp), cmp.Compare(a.Offset, b.Offset),
		cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition)) > 0
}

func (h *tails) Pop() any {
	t := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return t
}
