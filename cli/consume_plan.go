package cli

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

	"github.com/balsa-broker/balsa/operations"
)

// topicPartition names a partition.
type topicPartition struct {
	topic     string
	partition int32
}

func (p topicPartition) String() string { return fmt.Sprintf("%s/%d", p.topic, p.partition) }

// readRange selects records.
type readRange struct {
	topics      []string
	from, until position  // until is 'e'nd, an 'o'ffset or a 't'ime; the record there is not wanted
	partitions  []int     // none: all
	follow      bool      // offsets that are not there yet count
	deadline    time.Time // with follow: when it ends; zero: never
	committed   bool      // no records of aborted or open transactions
	// selects reports whether a record is printed.
	selects func(*kgo.Record) bool
}

// readPlan holds the first offset of each partition and, unless it is followed for ever, the end.
type readPlan struct {
	starts map[string]map[int32]kgo.Offset
	ends   map[topicPartition]int64 // nil: no end
	next   map[topicPartition]int64 // with ends: before it nothing is left to print
}

func (p *readPlan) pastEnd(part topicPartition, offset int64) bool {
	if p.ends == nil {
		return false
	}
	end, open := p.ends[part]
	return !open || offset >= end
}

func (p *readPlan) advance(part topicPartition, offset int64) {
	if p.ends == nil {
		return
	}
	if p.next[part] = offset + 1; offset+1 >= p.ends[part] {
		delete(p.ends, part)
	}
}

func (p *readPlan) complete() bool { return p.ends != nil && len(p.ends) == 0 }

// missing names the partitions that were not read to their end.
func (p *readPlan) missing() string {
	var names []string
	for _, part := range slices.SortedFunc(maps.Keys(p.ends), func(a, b topicPartition) int {
		return cmp.Or(strings.Compare(a.topic, b.topic), int(a.partition-b.partition))
	}) {
		names = append(names, fmt.Sprintf("%s before offset %d", part, p.ends[part]))
	}
	return strings.Join(names, ", ")
}

// skip advances each partition to its next record to print, or to its end, and reports whether any advanced. It is needed because the client does not
// report aborted and deleted records, which may be the last before the end.
func (p *readPlan) skip(ctx context.Context, cl *kgo.Client, committed bool) (moved bool) {
	ctx, cancel := context.WithTimeout(ctx, skipTime)
	defer cancel()
	adm := kadm.NewClient(cl)
	var names []string
	for part := range p.ends {
		names = append(names, part.topic)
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
	starts, _ := adm.ListStartOffsets(ctx, names...) // of those that answer
	for part, end := range p.ends {
		start, _ := starts.Lookup(part.topic, part.partition)
		at := max(p.next[part], start.Offset)
		for at < end {
			next := nextRecordOffset(ctx, cl, topics[part.topic], part.partition, at, committed)
			if next <= at {
				break
			}
			at = next
		}
		moved = moved || at > p.next[part]
		if p.next[part] = at; at >= end {
			delete(p.ends, part)
		}
	}
	return moved
}

// planRead asks the brokers for the offsets of a range.
func planRead(ctx context.Context, cl *kgo.Client, r readRange) (*readPlan, error) {
	adm := kadm.NewClient(cl)
	list := adm.ListEndOffsets
	if r.committed {
		list = adm.ListCommittedOffsets
	}
	starts, err := checkOffsets(adm.ListStartOffsets(ctx, r.topics...))
	if err != nil {
		return nil, err
	}
	ends, err := checkOffsets(list(ctx, r.topics...))
	if err != nil {
		return nil, err
	}
	var from, until kadm.ListedOffsets
	if r.from.kind == 't' {
		if from, err = checkOffsets(adm.ListOffsetsAfterMilli(ctx, r.from.value, r.topics...)); err != nil {
			return nil, err
		}
	}
	if r.until.kind == 't' {
		if until, err = checkOffsets(adm.ListOffsetsAfterMilli(ctx, r.until.value, r.topics...)); err != nil {
			return nil, err
		}
	}
	for _, p := range r.partitions {
		if !slices.ContainsFunc(r.topics, func(t string) bool { _, ok := starts.Lookup(t, int32(p)); return ok }) {
			return nil, errorf(exitNotFound, "%s has no partition %d", strings.Join(r.topics, ", "), p)
		}
	}
	plan := &readPlan{starts: map[string]map[int32]kgo.Offset{}, ends: map[topicPartition]int64{}, next: map[topicPartition]int64{}}
	endless := r.follow && r.until.kind != 'o' && r.until.kind != 't'
	for topic, parts := range starts {
		for p, first := range parts {
			if len(r.partitions) > 0 && !slices.Contains(r.partitions, int(p)) {
				continue
			}
			start, end := first.Offset, ends[topic][p].Offset
			switch r.from.kind {
			case 'e':
				start = end
			case 'o':
				start = min(max(start, r.from.value), end)
			case 'l':
				start = nthLastOffset(ctx, cl, topicPartition{topic, p}, start, end, r.from.value, r.committed)
			case 't':
				start = from[topic][p].Offset
			}
			switch r.until.kind {
			case 'o':
				if end = min(end, r.until.value); r.follow {
					end = r.until.value
				}
			case 't':
				end = min(end, until[topic][p].Offset)
			}
			if !endless && start >= end {
				continue // nothing there
			}
			if plan.starts[topic] == nil {
				plan.starts[topic] = map[int32]kgo.Offset{}
			}
			plan.starts[topic][p] = kgo.NewOffset().At(start)
			plan.ends[topicPartition{topic, p}], plan.next[topicPartition{topic, p}] = end, start
		}
	}
	if endless {
		plan.ends = nil
	}
	return plan, nil
}

// checkOffsets returns an error if any partition has one.
func checkOffsets(offsets kadm.ListedOffsets, err error) (kadm.ListedOffsets, error) {
	if parts, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		for _, p := range parts.Errs {
			if errors.Is(p.Err, kerr.LeaderNotAvailable) {
				return nil, operations.Reworded("a partition has no leader now: balsa partition list --unhealthy shows which (LEADER_NOT_AVAILABLE)", p.Err)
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
				name = topicPartition{topic, p}.String()
			}
			return nil, operations.BrokerError(name, o.Err, "")
		}
	}
	return offsets, nil
}

// looksLikeUnixTime reports whether an offset is after the end of every partition and may be a Unix time without its @.
func looksLikeUnixTime(ctx context.Context, cl *kgo.Client, topics []string, offset int64) bool {
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topics...)
	past := err == nil && len(ends) > 0
	ends.Each(func(o kadm.ListedOffset) { past = past && o.Err == nil && offset > o.Offset })
	return past && offset > time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
}
