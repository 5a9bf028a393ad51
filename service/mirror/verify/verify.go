// Package verify compares the partitions of a mirror with those of its source, record by record. It reads both clusters
// as a consumer with read_committed does, and shares no code with the fetcher, so that it can find the fetcher's
// mistakes.
package verify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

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
	// PromotedAt is the offset from which the two sides are independent. It is nil unless the partition is promoted.
	PromotedAt *int64
	// FollowsStart means that the mirror may delete only the records that the source has deleted.
	FollowsStart bool
	// Stopped means that the records beyond the end of the copy will not arrive.
	Stopped bool
}

// Verification is one comparison of two clusters. Its methods may be called concurrently.
type Verification struct {
	source, mirror cluster
	partitions     []Partition
	compacted      map[string]bool // by topic

	mu    sync.Mutex // guards state
	state api.Verification
}

// New returns a verification that has not begun. The caller closes the clients after Run has returned.
func New(source, mirror *kgo.Client, partitions []Partition) *Verification {
	return &Verification{
		source: cluster{name: "the source", client: source}, mirror: cluster{name: "the mirror", client: mirror},
		partitions: partitions, compacted: map[string]bool{}, state: api.Verification{Partitions: len(partitions)},
	}
}

// State returns the progress so far.
func (v *Verification) State() api.Verification {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.state
	s.Differences, s.Errors = append([]api.Difference{}, s.Differences...), append([]string{}, s.Errors...)
	slices.SortFunc(s.Differences, func(a, b api.Difference) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition),
			cmp.Compare(a.Offset, b.Offset))
	})
	slices.Sort(s.Errors)
	return s
}

// SetLeftOut adds the list of what the mirror lacks to the result.
func (v *Verification) SetLeftOut(notices []api.MirrorNotice, known bool) {
	v.update(func(s *api.Verification) { s.LeftOut, s.LeftOutKnown = notices, known })
}

func (v *Verification) update(change func(*api.Verification)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change(&v.state)
}

// Run compares the records that both sides have now. If ctx ends, the remaining partitions count as errors.
func (v *Verification) Run(ctx context.Context) {
	defer v.update(func(s *api.Verification) { s.Done = true })
	var topics []string
	for _, p := range v.partitions {
		topics = append(topics, p.Topic)
	}
	slices.Sort(topics)
	if topics = slices.Compact(topics); len(topics) == 0 {
		return
	}
	// The mirror's offsets are read first, so they are beyond the source's only if the source has lost records.
	v.mirror.describe(ctx, topics)
	v.source.describe(ctx, topics)
	v.findCompacted(ctx, topics)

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

// findCompacted notes the topics that either side compacts. If a side does not answer, the other one decides, which can
// only make the comparison stricter.
func (v *Verification) findCompacted(ctx context.Context, topics []string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, client := range []*kgo.Client{v.mirror.client, v.source.client} {
		described, _ := kadm.NewClient(client).DescribeTopicConfigs(ctx, topics...)
		for _, topic := range described {
			for _, setting := range topic.Configs {
				if setting.Key == "cleanup.policy" && strings.Contains(setting.MaybeValue(), "compact") {
					v.compacted[topic.Name] = true
				}
			}
		}
	}
}

// eachPartition calls f with the index of each partition, from several goroutines, and records its errors.
func (v *Verification) eachPartition(f func(i int) error) {
	indexes := make(chan int)
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for i := range indexes {
				if err := f(i); err != nil {
					v.fail(v.partitions[i], err)
				}
			}
		})
	}
	for i := range v.partitions {
		indexes <- i
	}
	close(indexes)
	running.Wait()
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
	source, mirror := v.source.open(p.Topic, p.Partition), v.mirror.open(p.Topic, p.Partition)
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
		compacted: v.compacted[p.Topic], maxSuspects: defaultMaxSuspects, report: v.add, differs: v.differencesOf(p),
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

func (v *Verification) add(p progress) {
	v.update(func(s *api.Verification) {
		s.Records += p.records
		s.Bytes += p.bytes
		s.Compared += p.compared
		s.Deleted += p.deleted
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
