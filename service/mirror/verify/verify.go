// Package verify compares the partitions of a mirror with those of its source, record by record. It reads both clusters
// as a consumer with read_committed does, and shares no code with the fetcher, so that it can find the fetcher's
// mistakes.
package verify

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
)

const (
	// workers is the number of partitions that one verification compares at a time.
	workers = 4
	// The numbers of differences and errors that a result lists. It counts all of them.
	maxDifferences, maxDifferencesOfPartition, maxErrors = 1000, 10, 100
)

// Partition is a partition to compare.
type Partition struct {
	Topic     string
	Partition int32
	// SourceTopic is the name of the topic in the source. The default is Topic.
	SourceTopic string
	// PromotedAt is the offset from which the two sides are independent. It is nil unless the partition is promoted.
	PromotedAt *int64
	// FollowsStart means that the mirror may delete only the records that the source has deleted.
	FollowsStart bool
	// Stopped means that the records beyond the end of the copy will not arrive.
	Stopped bool
}

func (p Partition) sourceTopic() string { return cmp.Or(p.SourceTopic, p.Topic) }

// Verification is one comparison of two clusters. Its methods may be called concurrently.
type Verification struct {
	source, mirror cluster
	partitions     []Partition

	mu    sync.Mutex // guards state
	state api.Verification
}

// New returns a verification that has not begun, and that adds its findings to state. Jobs.Start closes the clients.
func New(source, mirror *kgo.Client, partitions []Partition, state api.Verification) *Verification {
	state.ID, state.Partitions = rand.Text(), len(partitions)
	return &Verification{
		source: cluster{name: "the source", client: source}, mirror: cluster{name: "the mirror", client: mirror},
		partitions: partitions, state: state,
	}
}

func (v *Verification) close() {
	v.source.client.Close()
	v.mirror.client.Close()
}

// State returns the progress so far.
func (v *Verification) State() *api.Verification {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.state
	s.Differences, s.Errors = append([]api.Difference{}, s.Differences...), append([]string{}, s.Errors...)
	slices.SortFunc(s.Differences, func(a, b api.Difference) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition),
			cmp.Compare(a.Offset, b.Offset))
	})
	slices.Sort(s.Errors)
	return &s
}

func (v *Verification) update(change func(*api.Verification)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change(&v.state)
}

// Run compares the records that both sides have now. If ctx ends, the remaining partitions count as errors.
func (v *Verification) Run(ctx context.Context) {
	var topics, sources []string
	for _, p := range v.partitions {
		topics = append(topics, p.Topic)
		sources = append(sources, p.sourceTopic())
	}
	topics = slices.Compact(slices.Sorted(slices.Values(topics)))
	sources = slices.Compact(slices.Sorted(slices.Values(sources)))
	// The mirror's offsets are read first, so they are beyond the source's only if the source has lost records.
	v.mirror.describe(ctx, topics)
	v.source.describe(ctx, sources)

	comparisons := make([]*comparison, len(v.partitions))
	v.eachPartition(func(i int) (err error) {
		comparisons[i], err = v.plan(ctx, v.partitions[i])
		return err
	})
	v.eachPartition(func(i int) error {
		c := comparisons[i]
		comparisons[i] = nil // releases its suspects afterwards
		if c == nil || c.from >= c.until {
			return nil
		}
		return c.run(ctx)
	})
}

// eachPartition calls f with the index of each partition, from several goroutines, and records its errors.
func (v *Verification) eachPartition(f func(i int) error) {
	var running errgroup.Group
	running.SetLimit(workers)
	for i, p := range v.partitions {
		running.Go(func() error {
			if err := f(i); err != nil {
				v.fail(p, err)
			}
			return nil
		})
	}
	_ = running.Wait()
}

func (v *Verification) fail(p Partition, err error) {
	v.update(func(s *api.Verification) {
		s.ErrorCount++
		if len(s.Errors) < maxErrors {
			s.Errors = append(s.Errors, fmt.Sprintf("%s:%d: %v", p.Topic, p.Partition, err))
		}
	})
}

// plan finds the offsets of a partition that can be compared, and counts the others.
func (v *Verification) plan(ctx context.Context, p Partition) (*comparison, error) {
	source, mirror := v.source.open(p.sourceTopic(), p.Partition), v.mirror.open(p.Topic, p.Partition)
	m, err := mirror.bounds(ctx)
	if err != nil {
		return nil, err
	}
	s, err := source.bounds(ctx)
	if err != nil {
		return nil, err
	}
	if p.PromotedAt != nil {
		m.end = min(m.end, *p.PromotedAt)
	}
	end := min(s.end, m.end)
	c := &comparison{
		source: source, mirror: mirror, from: min(max(s.start, m.start), end), until: min(s.stable, m.stable, end),
		maxSuspects: defaultMaxSuspects, report: v.add, differs: v.differencesOf(p),
		// If a side has not answered, the other one decides, which can only make the comparison stricter.
		compacted: source.compacted[p.sourceTopic()] || mirror.compacted[p.Topic],
	}
	c.until = max(c.until, c.from)
	if p.FollowsStart && c.from > s.start {
		c.differs(s.start, api.RecordMissing)
	}
	if p.Stopped && s.end > m.end {
		c.differs(m.end, api.RecordMissing)
	}
	if m.end > s.end {
		c.differs(s.end, api.RecordExtra)
	}
	v.update(func(state *api.Verification) {
		state.Offsets += c.until - c.from
		state.Deleted += max(0, c.from-min(s.start, m.start))
		state.Open += end - c.until
		state.NotCopied += s.end - end
	})
	return c, nil
}

func (v *Verification) add(p api.Verification) {
	v.update(func(s *api.Verification) {
		s.Records += p.Records
		s.Bytes += p.Bytes
		s.Compared += p.Compared
		s.Deleted += p.Deleted
	})
}

// differencesOf returns a function that records the differences of one partition.
func (v *Verification) differencesOf(p Partition) func(int64, api.DifferenceKind) {
	listed := 0
	return func(offset int64, kind api.DifferenceKind) {
		v.update(func(s *api.Verification) {
			s.DifferenceCount++
			if listed < maxDifferencesOfPartition && len(s.Differences) < maxDifferences {
				listed++
				s.Differences = append(s.Differences,
					api.Difference{Topic: p.Topic, Partition: p.Partition, Offset: offset, Kind: kind})
			}
		})
	}
}
