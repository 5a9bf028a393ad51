package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// GroupLag is how far a group is behind, partition by partition.
type GroupLag struct {
	// Total is the sum of the known lags. It is nil if the group has no partitions, or if the sum is 0 while the lag of
	// some partition is unknown.
	Total      *int64         `json:"total_lag"`
	Unknown    int            `json:"unknown_partitions"` // the number of partitions with unknown lag
	Partitions []PartitionLag `json:"partitions"`
}

// TotalLagText describes the sum of the known lags, together with the number of partitions that it leaves out.
func TotalLagText(known int64, unknownPartitions int) string {
	switch {
	case unknownPartitions == 0:
		return strconv.FormatInt(known, 10)
	case known == 0:
		return "unknown"
	}
	return fmt.Sprintf("%d, and unknown in %s", known, humanize.Plural(unknownPartitions, "partition"))
}

// PartitionLag is how far a group is behind in one partition.
type PartitionLag struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed *int64 `json:"committed"` // nil if no offset is committed
	Start     *int64 `json:"start"`     // nil if unknown, for example if there is no leader
	End       *int64 `json:"end"`       // nil if unknown, for example if there is no leader
	Lag       *int64 `json:"lag"`       // nil if unknown
	// BeyondEnd is true if the committed offset is past the end of the log, because records were lost or the topic was
	// recreated. The group will continue according to auto.offset.reset.
	BeyondEnd bool   `json:"beyond_end,omitempty"`
	Member    string `json:"member,omitempty"`
	Client    string `json:"client,omitempty"`

	anchored bool // the partition's leader has committed the offset for a POP consumer group
}

// computeLag sets p.Lag to the number of offsets between the committed offset and the end of the log, not counting
// deleted offsets. If nothing is committed, the lag is known only for an empty partition, because the consumers' own
// settings decide where they start.
func (p *PartitionLag) computeLag() {
	switch {
	case p.End == nil || p.Lag != nil: // the lag of a share group or a POP consumer group is already set
	case p.Committed == nil:
		if p.Start != nil && *p.Start >= *p.End {
			p.Lag = new(int64)
		}
	case *p.Committed > *p.End:
		p.BeyondEnd = true
	default:
		from := *p.Committed
		if p.Start != nil {
			from = max(from, *p.Start)
		}
		p.Lag = new(max(0, *p.End-from))
	}
}

// LagText returns the lag as a number, or the reason why there is none.
func (p *PartitionLag) LagText() string {
	switch {
	case p.BeyondEnd:
		return "beyond the end"
	case p.Lag == nil:
		return "-"
	}
	return strconv.FormatInt(*p.Lag, 10)
}

// LagOf returns a group's lag in all partitions of the topics in which it has committed offsets or assignments.
func LagOf(ctx context.Context, adm Client, s *GroupState) (*GroupLag, error) {
	if err := LagsOf(ctx, adm, []*GroupState{s})[s.Group]; err != nil {
		return nil, err
	}
	return s.Lag, nil
}

// LagsOf sets the field Lag of many groups at once, with batched offset requests to each broker. It returns the errors
// by group.
func LagsOf(ctx context.Context, adm Client, groups []*GroupState) map[string]error {
	var names []string
	for _, s := range groups {
		if s.Type != TypeShare {
			names = append(names, s.Group)
		}
	}
	// Fetch the commits before the end offsets. Otherwise an active group could appear to be past the end.
	committed, failures := fetchCommitted(ctx, adm, names)
	topics := map[string]bool{}
	for _, s := range groups {
		if s.Type == TypeShare {
			lag, err := shareLag(ctx, adm, s.Group)
			if err != nil {
				failures[s.Group] = err
			}
			s.Lag = lag
		} else if failures[s.Group] == nil {
			s.Lag = &GroupLag{Partitions: partitionsOf(s, committed[s.Group])}
		}
		if failures[s.Group] != nil {
			continue
		}
		for _, p := range s.Lag.Partitions {
			topics[p.Topic] = true
		}
	}
	if len(topics) == 0 {
		return failures
	}
	details, listErr := adm.ListTopicsWithInternal(ctx, sortedKeys(topics)...)
	starts, startErr := adm.ListStartOffsets(ctx, sortedKeys(topics)...)
	ends, endErr := adm.ListEndOffsets(ctx, sortedKeys(topics)...)
	for _, err := range []error{listErr, startErr, endErr} {
		if _, some := errors.AsType[*kadm.ShardErrors](err); err != nil && !some {
			for _, s := range groups {
				failures[s.Group] = err
			}
			return failures
		}
	}
	for _, s := range groups {
		if s.Lag != nil {
			s.Lag.complete(details)
			s.excludeAcknowledged()
			s.Lag.sum(starts, ends)
		}
	}
	return failures
}

// partitionsOf returns the partitions for which a group has committed offsets or assignments.
func partitionsOf(s *GroupState, committed []kadm.Offset) []PartitionLag {
	type key struct {
		topic string
		part  int32
	}
	rows := map[key]*PartitionLag{}
	row := func(t string, p int32) *PartitionLag {
		if rows[key{t, p}] == nil {
			rows[key{t, p}] = &PartitionLag{Topic: t, Partition: p}
		}
		return rows[key{t, p}]
	}
	for _, o := range committed {
		r := row(o.Topic, o.Partition)
		r.Committed, r.anchored = &o.At, api.IsAnchor(o.Metadata, o.At)
	}
	for _, m := range s.Members {
		for t, ps := range m.Partitions {
			for _, p := range ps {
				r := row(t, p)
				r.Member, r.Client = m.Member, m.Client
			}
		}
	}
	out := make([]PartitionLag, 0, len(rows))
	for _, r := range rows {
		out = append(out, *r)
	}
	return out
}

// complete adds the other partitions of the group's topics, and sorts them all.
func (l *GroupLag) complete(topics kadm.TopicDetails) {
	var listed kadm.TopicsSet
	for _, p := range l.Partitions {
		listed.Add(p.Topic, p.Partition)
	}
	for topic := range listed {
		for id := range topics[topic].Partitions {
			if !listed.Lookup(topic, id) {
				l.Partitions = append(l.Partitions, PartitionLag{Topic: topic, Partition: id})
			}
		}
	}
	slices.SortFunc(l.Partitions, func(a, b PartitionLag) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// sum computes the lag of each partition and the total.
func (l *GroupLag) sum(starts, ends kadm.ListedOffsets) {
	total := int64(0)
	for i := range l.Partitions {
		p := &l.Partitions[i]
		p.Start, p.End = OffsetOf(starts, p.Topic, p.Partition), OffsetOf(ends, p.Topic, p.Partition)
		p.computeLag()
		if p.Lag == nil {
			l.Unknown++
			continue
		}
		total += *p.Lag
	}
	if total > 0 || (l.Unknown == 0 && len(l.Partitions) > 0) {
		l.Total = &total
	}
}

// CommittedOffsets returns a group's committed offsets, sorted by topic and partition. Having none is not an error.
func CommittedOffsets(ctx context.Context, adm Client, group string) ([]kadm.Offset, error) {
	all, failures := CommittedByGroup(ctx, adm, group)
	return all[group], failures[group]
}

// CommittedByGroup returns the committed offsets of many groups, and the errors, both by group.
func CommittedByGroup(ctx context.Context, adm Client, groups ...string) (map[string][]kadm.Offset, map[string]error) {
	all, failures := fetchCommitted(ctx, adm, groups)
	addShareOffsets(ctx, adm, groups, all, failures)
	return all, failures
}

// fetchCommitted is like CommittedByGroup, but does not look up the offsets of share groups.
func fetchCommitted(ctx context.Context, adm Client, groups []string) (map[string][]kadm.Offset, map[string]error) {
	all, failures := map[string][]kadm.Offset{}, map[string]error{}
	for name, g := range adm.FetchManyOffsets(ctx, groups...) {
		if g.Err != nil {
			failures[name] = GroupError(name, g.Err, "")
			continue
		}
		for _, t := range sortedKeys(g.Fetched) {
			for _, p := range sortedKeys(g.Fetched[t]) {
				o := g.Fetched[t][p]
				if o.Err != nil {
					failures[name] = BrokerError(fmt.Sprintf("group %s, %s:%d", name, t, p), o.Err, "")
				} else if o.At >= 0 {
					all[name] = append(all[name], o.Offset)
				}
			}
		}
	}
	return all, failures
}
