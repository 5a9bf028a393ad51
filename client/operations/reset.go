package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// WantedTopics holds the values of --topic flags: topics, each with a list of partitions. An empty list means all
// partitions.
type WantedTopics map[string][]int32

// Has reports whether a partition is selected. An empty WantedTopics selects everything.
func (w WantedTopics) Has(topic string, partition int32) bool {
	if len(w) == 0 {
		return true
	}
	ps, ok := w[topic]
	return ok && (len(ps) == 0 || slices.Contains(ps, partition))
}

// ResetTarget is where a reset moves the offsets.
type ResetTarget struct {
	Flag   string      // to-start, to-end, to-offset, to-time, shift, to-group or to-file
	Number int64       // the value of to-offset or shift; Unix milliseconds for to-time
	Exact  OffsetTable // the offsets for to-group and to-file
	Share  bool        // create a missing group as a share group
}

// OffsetTable holds offsets by topic and partition.
type OffsetTable map[string]map[int32]kadm.Offset

// TableOf indexes offsets by topic and partition.
func TableOf(offsets []kadm.Offset) OffsetTable {
	t := OffsetTable{}
	for _, o := range offsets {
		if t[o.Topic] == nil {
			t[o.Topic] = map[int32]kadm.Offset{}
		}
		t[o.Topic][o.Partition] = o
	}
	return t
}

// OffsetMove is the reset of one partition's offset.
type OffsetMove struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      *int64 `json:"from"` // nil if no offset was committed
	To        int64  `json:"to"`

	metadata string // the commit metadata, copied from the source offset
	share    bool   // the group is a share group
}

// PlanReset computes the new offsets of the partitions in the argument `wanted`. If that is empty, it uses the
// partitions in target.Exact, or else the whole topics in which the group has offsets. The group must have no members.
func PlanReset(ctx context.Context, adm Client, group string, target ResetTarget, wanted WantedTopics) ([]OffsetMove, error) {
	s, err := DescribeGroup(ctx, adm, group)
	switch {
	case err != nil && (!NotFound(err) || (len(wanted) == 0 && target.Exact == nil)):
		return nil, err
	case err == nil && len(s.Members) > 0:
		return nil, fmt.Errorf("group %s has %s (%s): stop them first", group, humanize.Plural(len(s.Members), "member"), s.State)
	case err == nil && target.Share && s.Type != TypeShare:
		return nil, fmt.Errorf("group %s is no share group", group)
	}
	share := target.Share || (err == nil && s.Type == TypeShare)
	committed, err := CommittedOffsets(ctx, adm, group)
	if err != nil && !NotFound(err) {
		return nil, err
	}
	from := TableOf(committed)
	named := from // the partitions to reset if --topic names none
	if target.Exact != nil {
		named = target.Exact
	}
	topics := sortedKeys(wanted)
	if len(wanted) == 0 {
		topics = sortedKeys(named)
	}
	if len(topics) == 0 {
		return nil, Missing("group %s has no offsets: name topics with --topic", group)
	}
	logs, err := listOffsets(ctx, adm, target, topics)
	if err != nil {
		return nil, err
	}
	moves := []OffsetMove{}
	for _, t := range topics {
		asked := slices.Concat(wanted[t], slices.Collect(maps.Keys(target.Exact[t])))
		for _, p := range asked {
			if _, ok := logs.starts.Lookup(t, p); !ok {
				return nil, Missing("%s has no partition %d", t, p)
			}
		}
		for _, p := range sortedKeys(logs.starts[t]) {
			_, has := named[t][p]
			// Partitions without a committed offset are reset too, unless the new offsets come from a file or another
			// group. A shift needs an offset, so it fails for such a partition only if --topic selects it.
			whole := target.Exact == nil && (len(wanted) > 0 || target.Flag != "shift")
			if !wanted.Has(t, p) || (!has && !whole) {
				continue
			}
			m := OffsetMove{Topic: t, Partition: p, share: share}
			old, committed := from[t][p]
			if committed {
				m.From = &old.At
			} else if target.Flag == "shift" {
				return nil, fmt.Errorf("group %s has no offset in %s:%d to shift", group, t, p)
			}
			m.To = logs.offset(target, t, p, old.At)
			if exact := target.Exact[t][p]; exact.At == m.To {
				m.metadata = exact.Metadata
			}
			moves = append(moves, m)
		}
	}
	if len(moves) == 0 {
		return nil, Missing("there is no offset for the topics of --topic")
	}
	return moves, nil
}

// logView holds the offsets that the partition leaders report: the start, the end, and the offset at the target time.
type logView struct{ starts, ends, at kadm.ListedOffsets }

func listOffsets(ctx context.Context, adm Client, target ResetTarget, topics []string) (v logView, err error) {
	if v.starts, err = adm.ListStartOffsets(ctx, topics...); err != nil {
		return v, err
	}
	if v.ends, err = adm.ListEndOffsets(ctx, topics...); err != nil {
		return v, err
	}
	if target.Flag == "to-time" {
		if v.at, err = adm.ListOffsetsAfterMilli(ctx, target.Number, topics...); err != nil {
			return v, err
		}
	}
	for _, listed := range []kadm.ListedOffsets{v.starts, v.ends, v.at} {
		for _, t := range sortedKeys(listed) {
			for _, p := range sortedKeys(listed[t]) {
				what := fmt.Sprintf("%s:%d", t, p)
				if p < 0 {
					what = t // the whole topic
				}
				if err := listed[t][p].Err; err != nil {
					return v, BrokerError(what, err, "")
				}
			}
		}
	}
	return v, nil
}

// offset returns the new offset of a partition, clamped to the range of its log.
func (v logView) offset(target ResetTarget, topic string, part int32, old int64) int64 {
	start, end := v.starts[topic][part].Offset, v.ends[topic][part].Offset
	to := target.Exact[topic][part].At
	switch target.Flag {
	case "to-start":
		to = start
	case "to-end":
		to = end
	case "to-offset":
		to = target.Number
	case "to-time":
		to = v.at[topic][part].Offset
	case "shift":
		to = old + target.Number
	}
	return min(max(to, start), end)
}

// ExecuteReset commits the offsets that PlanReset computed.
func ExecuteReset(ctx context.Context, adm Client, group string, moves []OffsetMove) error {
	offsets := kadm.Offsets{}
	for _, m := range moves {
		offsets.Add(kadm.Offset{Topic: m.Topic, Partition: m.Partition, At: m.To, LeaderEpoch: -1, Metadata: m.metadata})
	}
	if len(moves) > 0 && moves[0].share {
		return resetShareGroup(ctx, adm, group, offsets)
	}
	answers, err := adm.CommitOffsets(ctx, group, offsets)
	if err != nil {
		return GroupError(group, err, "")
	}
	var failures []error
	for _, t := range sortedKeys(answers) {
		for _, p := range sortedKeys(answers[t]) {
			if err := answers[t][p].Err; err != nil {
				failures = append(failures, fmt.Errorf("%s:%d: %w", t, p, GroupError(group, err, "")))
			}
		}
	}
	return errors.Join(failures...)
}
