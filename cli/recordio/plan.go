package recordio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/operations"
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

// Missing names the partitions that were not read to their end.
func (p *ReadPlan) Missing() string {
	var names []string
	for _, part := range slices.SortedFunc(maps.Keys(p.Ends), func(a, b base.TopicPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), int(a.Partition-b.Partition))
	}) {
		names = append(names, fmt.Sprintf("%s before offset %d", part, p.Ends[part]))
	}
	return strings.Join(names, ", ")
}

// Skip advances each partition past aborted and deleted records, to its next readable record or to its end. It reports
// whether any partition advanced. The Kafka client does not report such records, so a partition whose last records are
// aborted or deleted would otherwise never be complete.
func (p *ReadPlan) Skip(ctx context.Context, cl *kgo.Client, committed bool) (moved bool) {
	ctx, cancel := context.WithTimeout(ctx, SkipTime)
	defer cancel()
	adm := kadm.NewClient(cl)
	var names []string
	for part := range p.Ends {
		names = append(names, part.Topic)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) == 0 {
		return false
	}
	topics, err := adm.ListTopics(ctx, names...)
	if err != nil {
		return false
	}
	starts, _ := adm.ListStartOffsets(ctx, names...) // Partial results are enough.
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

// PlanRead asks the brokers for the offsets of a range.
func PlanRead(ctx context.Context, cl *kgo.Client, r ReadRange) (*ReadPlan, error) {
	adm := kadm.NewClient(cl)
	list := adm.ListEndOffsets
	if r.Committed {
		list = adm.ListCommittedOffsets
	}
	starts, err := CheckOffsets(adm.ListStartOffsets(ctx, r.Topics...))
	if err != nil {
		return nil, err
	}
	ends, err := CheckOffsets(list(ctx, r.Topics...))
	if err != nil {
		return nil, err
	}
	var from, until kadm.ListedOffsets
	if r.From.Kind == AtTime {
		if from, err = CheckOffsets(adm.ListOffsetsAfterMilli(ctx, r.From.Value, r.Topics...)); err != nil {
			return nil, err
		}
	}
	if r.Until.Kind == AtTime {
		if until, err = CheckOffsets(adm.ListOffsetsAfterMilli(ctx, r.Until.Value, r.Topics...)); err != nil {
			return nil, err
		}
	}
	for _, p := range r.Partitions {
		if !slices.ContainsFunc(r.Topics, func(t string) bool { _, ok := starts.Lookup(t, int32(p)); return ok }) {
			return nil, base.Errorf(base.ExitNotFound, "%s has no partition %d", strings.Join(r.Topics, ", "), p)
		}
	}
	plan := &ReadPlan{Starts: map[string]map[int32]kgo.Offset{}, Ends: map[base.TopicPartition]int64{}, Next: map[base.TopicPartition]int64{}}
	endless := r.Follow && r.Until.Kind != AtOffset && r.Until.Kind != AtTime
	for topic, parts := range starts {
		for p, first := range parts {
			if len(r.Partitions) > 0 && !slices.Contains(r.Partitions, int(p)) {
				continue
			}
			start, end := first.Offset, ends[topic][p].Offset
			switch r.From.Kind {
			case AtEnd:
				start = end
			case AtOffset:
				start = min(max(start, r.From.Value), end)
			case AtLast:
				start = nthLastOffset(ctx, cl, base.TopicPartition{Topic: topic, Partition: p}, start, end, r.From.Value, r.Committed)
			case AtTime:
				start = from[topic][p].Offset
			}
			switch r.Until.Kind {
			case AtOffset:
				if end = min(end, r.Until.Value); r.Follow {
					end = r.Until.Value
				}
			case AtTime:
				end = min(end, until[topic][p].Offset)
			}
			if !endless && start >= end {
				continue // The range is empty in this partition.
			}
			if plan.Starts[topic] == nil {
				plan.Starts[topic] = map[int32]kgo.Offset{}
			}
			plan.Starts[topic][p] = kgo.NewOffset().At(start)
			plan.Ends[base.TopicPartition{Topic: topic, Partition: p}], plan.Next[base.TopicPartition{Topic: topic, Partition: p}] = end, start
		}
	}
	if endless {
		plan.Ends = nil
	}
	return plan, nil
}

// CheckOffsets returns the listed offsets, or an error if the listing failed for any partition.
func CheckOffsets(offsets kadm.ListedOffsets, err error) (kadm.ListedOffsets, error) {
	if parts, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		for _, p := range parts.Errs {
			if errors.Is(p.Err, kerr.LeaderNotAvailable) {
				return nil, operations.Reworded("a partition has no leader; see balsa partition list --unhealthy "+
					"(LEADER_NOT_AVAILABLE)", p.Err)
			}
		}
	}
	if err != nil {
		return nil, err
	}
	for topic, parts := range offsets {
		for p, o := range parts {
			if o.Err == nil {
				continue
			}
			name := topic
			if p >= 0 {
				name = base.TopicPartition{Topic: topic, Partition: p}.String()
			}
			return nil, operations.BrokerError(name, o.Err, "")
		}
	}
	return offsets, nil
}

// LooksLikeUnixTime reports whether an offset is probably a Unix time for which the user forgot the prefix @. That is
// assumed if it is beyond the end of every partition and, read as a time, is after the start of the year 2000.
func LooksLikeUnixTime(ctx context.Context, cl *kgo.Client, topics []string, offset int64) bool {
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topics...)
	past := err == nil && len(ends) > 0
	ends.Each(func(o kadm.ListedOffset) { past = past && o.Err == nil && offset > o.Offset })
	return past && offset > time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
}

const (
	PollTime = time.Second     // limits one poll; after an empty poll, Skip checks whether records remain
	SkipTime = 3 * time.Second // limits one call of Skip; the next call resumes where it stopped
)
