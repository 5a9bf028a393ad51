package recordio

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// ReadRange selects the records to read.
type ReadRange struct {
	Topics      []string
	From, Until Position  // Until is exclusive; its kind is AtEnd, AtOffset or AtTime.
	Partitions  []int     // empty means all
	Follow      bool      // wait for records that do not exist yet
	Deadline    time.Time // when to stop following; zero means never
	Committed   bool      // omit records of aborted or open transactions
	// Selects reports whether a record is printed.
	Selects func(*kgo.Record) bool
}

// ReadPlan holds the start offset and, for a bounded read, the end offset of each partition.
type ReadPlan struct {
	Starts map[string]map[int32]kgo.Offset
	Ends   map[base.TopicPartition]int64 // end offsets of the partitions that are not finished; nil if unbounded
	Next   map[base.TopicPartition]int64 // next offset to read, for a bounded read
	// Notes has a sentence for each partition that does not start or end at the requested position.
	Notes []string

	topics   kadm.TopicDetails
	existing map[base.TopicPartition]int64 // the end of the planned records that already exist
}

func (p *ReadPlan) PastEnd(part base.TopicPartition, offset int64) bool {
	if p.Ends == nil {
		return false
	}
	end, open := p.Ends[part]
	return !open || offset >= end
}

func (p *ReadPlan) Advance(part base.TopicPartition, offset int64) {
	if p.Ends == nil {
		return
	}
	if p.Next[part] = offset + 1; offset+1 >= p.Ends[part] {
		delete(p.Ends, part)
	}
}

func (p *ReadPlan) Complete() bool { return p.Ends != nil && len(p.Ends) == 0 }

// Missing names the offsets that have not been read.
func (p *ReadPlan) Missing() string {
	var names []string
	for _, part := range slices.SortedFunc(maps.Keys(p.Ends), func(a, b base.TopicPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), int(a.Partition-b.Partition))
	}) {
		names = append(names, fmt.Sprintf("%s offsets %d to %d", part, p.Next[part], p.Ends[part]-1))
	}
	return strings.Join(names, ", ")
}

// Skip advances each partition past aborted and deleted records, to its next readable record or to its end. It reports
// whether any partition advanced. The Kafka client does not report such records, so a partition whose last records are
// aborted or deleted would otherwise never be complete.
func (p *ReadPlan) Skip(ctx context.Context, cl *kgo.Client, committed bool) (moved bool) {
	ctx, cancel := context.WithTimeout(ctx, SkipTime)
	defer cancel()
	var open kadm.TopicsSet
	for part := range p.Ends {
		open.Add(part.Topic, part.Partition)
	}
	if len(open) == 0 {
		return false
	}
	topics, err := kadm.NewClient(cl).ListTopicsWithInternal(ctx, open.Topics()...)
	if err != nil {
		return false
	}
	starts, _ := StartOffsets(ctx, cl, open) // Partial results are enough.
	for part, end := range p.Ends {
		start, _ := starts.Lookup(part.Topic, part.Partition)
		at := max(p.Next[part], start.Offset)
		for at < end {
			next := NextRecordOffset(ctx, cl, topics[part.Topic], part.Partition, at, committed)
			if next <= at {
				break
			}
			at = next
		}
		moved = moved || at > p.Next[part]
		if p.Next[part] = at; at >= end {
			delete(p.Ends, part)
		}
	}
	return moved
}

// PlanRead asks the brokers for the offsets of a range. Only the partitions in the range need a leader.
func PlanRead(ctx context.Context, cl *kgo.Client, r ReadRange) (*ReadPlan, error) {
	topics, err := kadm.NewClient(cl).ListTopicsWithInternal(ctx, r.Topics...)
	if err != nil {
		return nil, err
	}
	parts, err := r.partitionsIn(topics)
	list := func(needed bool, millis int64, committed bool) (listed kadm.ListedOffsets) {
		if needed && err == nil {
			listed, err = CheckOffsets(listOffsets(ctx, cl, parts, millis, committed))
		}
		return listed
	}
	// The ends of the logs are listed first, so that only an open transaction puts a committed end below them.
	starts, logEnds := list(true, logStart, false), list(true, logEnd, false)
	ends := logEnds
	if r.Committed {
		ends = list(true, logEnd, true)
	}
	from := list(r.From.Kind == AtTime, max(r.From.Value, 0), false)
	until := list(r.Until.Kind == AtTime, max(r.Until.Value, 0), false)
	if err != nil {
		return nil, err
	}
	plan := &ReadPlan{
		Starts: map[string]map[int32]kgo.Offset{}, Ends: map[base.TopicPartition]int64{},
		Next: map[base.TopicPartition]int64{}, existing: map[base.TopicPartition]int64{}, topics: topics,
	}
	endless := r.Follow && r.Until.Kind != AtOffset && r.Until.Kind != AtTime
	parts.Each(func(topic string, p int32) {
		part := base.TopicPartition{Topic: topic, Partition: p}
		start, end := starts[topic][p].Offset, ends[topic][p].Offset
		switch r.From.Kind {
		case AtEnd:
			start = end
		case AtOffset:
			start = plan.clamp(part, r.From.Value, start, end)
		case AtLast:
			s := scanner{cl, topics[topic], part, r.Committed, SkipTime}
			var err error
			if start, err = s.nthLast(ctx, start, end, r.From.Value); err != nil && !operations.Refused(err) {
				plan.notef("%s: the start is an estimate, because the records could not be counted: %v", part, err)
			}
		case AtTime: // A time after the last record means the end of the log, even if a transaction is open before it.
			start = offsetOr(from[topic][p], logEnds[topic][p].Offset)
		}
		if !r.Follow && r.Until.Kind == AtEnd && end < logEnds[topic][p].Offset {
			plan.notef("%s: a transaction is open at offset %d; --read-committed=false reads beyond it", part, end)
		}
		switch {
		case r.Until.Kind == AtOffset && (r.Follow || r.Until.Value < end):
			end = r.Until.Value
		case r.Until.Kind == AtTime:
			end = min(end, offsetOr(until[topic][p], end))
		}
		if !endless && start >= end {
			return // The range is empty in this partition.
		}
		if plan.Starts[topic] == nil {
			plan.Starts[topic] = map[int32]kgo.Offset{}
		}
		plan.Starts[topic][p] = kgo.NewOffset().At(start)
		plan.Next[part], plan.Ends[part] = start, end
		plan.existing[part] = max(start, min(end, ends[topic][p].Offset))
	})
	if endless {
		plan.Ends = nil
	}
	return plan, nil
}

func offsetOr(o kadm.ListedOffset, fallback int64) int64 {
	if o.Offset < 0 {
		return fallback
	}
	return o.Offset
}

// PartitionsOf returns the partitions of a topic that belong to the range.
func (r ReadRange) PartitionsOf(t kadm.TopicDetail) (ids []int32) {
	if len(r.Partitions) == 0 {
		return t.Partitions.Numbers()
	}
	for _, p := range r.Partitions {
		if p >= 0 && p < len(t.Partitions) {
			ids = append(ids, int32(p))
		}
	}
	return ids
}

// partitionsIn returns the partitions of the range. Each topic must exist, and each partition in at least one of them.
func (r ReadRange) partitionsIn(topics kadm.TopicDetails) (parts kadm.TopicsSet, err error) {
	most := 0
	for _, t := range topics.Sorted() {
		if t.Err != nil {
			return nil, operations.BrokerError(t.Topic, t.Err, "")
		}
		if ids := r.PartitionsOf(t); len(ids) > 0 {
			parts.Add(t.Topic, ids...)
		}
		most = max(most, len(t.Partitions))
	}
	for _, p := range r.Partitions {
		if p < 0 || p >= most {
			return nil, base.Errorf(base.ExitNotFound, "%s has no partition %d", strings.Join(r.Topics, ", "), p)
		}
	}
	return parts, nil
}

// clamp moves a requested offset into the range of its partition, with a note.
func (p *ReadPlan) clamp(part base.TopicPartition, offset, start, end int64) int64 {
	switch {
	case offset < start:
		p.notef("%s: offset %d was deleted; starting at offset %d", part, offset, start)
	case offset > end && offset > time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Unix():
		p.notef("%s: offset %d is beyond the end, which is %d; a time is written @%d", part, offset, end, offset)
	case offset > end:
		p.notef("%s: offset %d is beyond the end; starting at the end, offset %d", part, offset, end)
	}
	return min(max(start, offset), end)
}

func (p *ReadPlan) notef(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

const (
	PollTime = time.Second     // limits one poll; after an empty poll, Skip checks whether records remain
	SkipTime = 3 * time.Second // limits one call of Skip; the next call resumes where it stopped
)
