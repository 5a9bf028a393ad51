package console

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func groupActions() []*action {
	return []*action{{
		name: "reset-offsets", section: "groups", title: "Reset offsets", verb: "Reset", danger: true, prepare: resetOffsets,
		fields: []field{
			groupParam,
			{name: "to", label: "Move to", choices: []string{"start", "end", "time", "offset", "shift"}},
			{name: "at", label: "Time, offset or shift", help: "A time is 2024-05-01 12:00 (UTC), or 2h for two hours ago. A shift of -100 reads 100 records again."},
			{name: "topic", label: "Only", help: "TOPIC or TOPIC:PARTITION. Empty: all topics in which the group has offsets."},
		},
	}, {
		name: "delete-group", section: "groups", title: "Delete a group", verb: "Delete", danger: true, prepare: deleteGroup, fields: []field{groupParam},
	}}
}

func deleteGroup(v *visit, in url.Values) (*Change, error) {
	group := in.Get("group")
	state, err := operations.DescribeGroup(v.ctx, v.adm, group)
	if err != nil {
		return nil, err
	}
	if len(state.Members) > 0 {
		return nil, operations.GroupError(humanize.Name(group), kerr.NonEmptyGroup, "")
	}
	lag, err := operations.LagOf(v.ctx, v.adm, state)
	if lag == nil && err != nil { // a partial result is good enough
		return nil, err
	}
	c := &Change{
		Command: v.command("group delete", []string{group}), back: link("groups"), Columns: []string{"Topic", "Partition", "Committed"},
		do: func() (string, error) {
			answer, err := v.adm.DeleteGroup(v.ctx, group)
			if err != nil {
				return "", operations.GroupError(humanize.Name(group), err, answer.ErrMessage)
			}
			return "The group " + humanize.Name(group) + " was deleted.", nil
		},
	}
	for _, p := range orZero(lag).Partitions {
		if p.Committed != nil {
			c.row(p.Topic, p.Partition, *p.Committed)
		}
	}
	c.Says = fmt.Sprintf("Delete the group %s with its offsets in %s. A consumer that joins it later starts as in a new group.",
		humanize.Name(group), humanize.Plural(len(c.Rows)+c.More, "partition"))
	return c, nil
}

// resetTarget parses the target of a reset, and returns the equivalent command-line flags.
func resetTarget(in url.Values) (t operations.ResetTarget, flags []string, err error) {
	to, at := in.Get("to"), strings.TrimSpace(in.Get("at"))
	t.Flag = "to-" + to
	if to == "shift" {
		t.Flag = to
	}
	switch to {
	case "start", "end":
		if at != "" {
			return t, nil, invalidField("at", "the %s needs no time, offset or shift", to)
		}
		return t, []string{"--" + t.Flag}, nil
	case "time":
		moment, err := momentOf(at)
		if err != nil {
			return t, nil, err
		}
		t.Number, at = moment.UnixMilli(), moment.UTC().Format("2006-01-02T15:04:05.999Z")
		in.Set("at", at) // so that confirming the action uses the same time as the preview
	default:
		if t.Number, err = strconv.ParseInt(at, 10, 62); err != nil {
			return t, nil, invalidField("at", "the %s is a number, not %q", to, at)
		}
	}
	return t, []string{"--" + t.Flag, at}, nil
}

// planReset keeps the new offsets of the preview, although the end of a partition moves.
func (v *visit) planReset(
	group string, target operations.ResetTarget, wanted operations.WantedTopics,
) ([]operations.OffsetMove, error) {
	moves, err := operations.PlanReset(v.ctx, v.adm, group, target, wanted)
	if err != nil {
		return nil, err
	}
	shown, err := pin(v, func() (offsets []int64, _ error) {
		for _, m := range moves {
			offsets = append(offsets, m.To)
		}
		return offsets, nil
	})

	// If the partitions differ from those of the preview, the confirmation does not cover the result.
	for i := range min(len(moves), len(shown)) {
		moves[i].To = shown[i]
	}
	return moves, err
}

func resetOffsets(v *visit, in url.Values) (*Change, error) {
	group := in.Get("group")
	target, flags, err := resetTarget(in)
	if err != nil {
		return nil, err
	}
	wanted := operations.WantedTopics{}
	if only := strings.TrimSpace(in.Get("topic")); only != "" {
		topic, partition, err := operations.TopicPartition(only)
		if err != nil {
			return nil, inField("topic", err)
		}
		wanted[topic] = nil
		if partition >= 0 {
			wanted[topic] = []int32{partition}
		}
		flags = append(flags, "--topic", only)
	}
	moves, err := v.planReset(group, target, wanted)
	if err != nil {
		return nil, err
	}
	c := &Change{
		Command: v.command("group reset-offsets", []string{group}, append(flags, "--execute")...), back: link("group", "group", group),
		Columns: []string{"Topic", "Partition", "From", "To", "Records"},
		do: func() (string, error) {
			return "The offsets were reset in " + humanize.Plural(len(moves), "partition") + ".", operations.ExecuteReset(v.ctx, v.adm, group, moves)
		},
	}
	var again, skipped int64
	for _, m := range moves {
		if t := v.topic(m.Topic); t != nil {
			c.dependsOn(t.ID, m.Partition, orZero(m.From), m.To)
		}
		switch by := m.To - orZero(m.From); {
		case m.From == nil:
			c.row(m.Topic, m.Partition, "–", m.To, "")
		case by < 0:
			again -= by
			c.row(m.Topic, m.Partition, *m.From, m.To, countText(float64(-by))+" again")
		default:
			skipped += by
			c.row(m.Topic, m.Partition, *m.From, m.To, countText(float64(by))+" skipped")
		}
	}
	c.Says = fmt.Sprintf("Move the offsets of the group %s in %s. It reads %s again and skips %d.",
		humanize.Name(group), humanize.Plural(len(moves), "partition"), humanize.Plural(int(again), "record"), skipped)
	return c, nil
}
