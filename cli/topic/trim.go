package topic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func topicEmptyCommand() *cli.Command {
	return &cli.Command{
		Name: "empty", Usage: "delete all records of topics, but keep the topics", ArgsUsage: "TOPIC...",
		Description: `Settings and partitions are kept, and offsets continue where they left off. The command asks
for confirmation; without a terminal, --yes is required.

Examples:
  balsa topic empty orders
  balsa topic empty orders --partition 3 --yes`,
		Flags:  trimFlags(),
		Action: func(c *cli.Context) error { return topicTrim(c, recordio.Position{Kind: recordio.AtEnd}) },
	}
}

func topicTrimCommand() *cli.Command {
	return &cli.Command{
		Name: "trim", Aliases: []string{"delete-records"}, Usage: "delete the oldest records of topics, up to an offset or a time", ArgsUsage: "TOPIC...",
		Description: `The record at the given offset, or the first record at or after the given time, is kept. The
command asks for confirmation; without a terminal, --yes is required.

Examples:
  balsa topic trim orders --before @2024-05-01T00:00:00Z
  balsa topic trim orders --before @7d --dry-run  # older than seven days
  balsa topic trim orders --partition 3 --before 4711 --yes`,
		Flags: trimFlags(
			&cli.StringFlag{Name: "before", Usage: "delete records before this `OFFSET` or @TIME, or all with end"},
		),
		Action: func(c *cli.Context) error {
			if !c.IsSet("before") {
				return base.Usagef("--before is missing: an offset, @TIME or end")
			}
			before, err := recordio.ReadPosition(c, "before")
			if err == nil && (before.Kind == recordio.AtStart || before.Kind == recordio.AtLast) {
				err = base.Usagef("--before must be an offset, @TIME or end, not %q", c.String("before"))
			}
			if err != nil {
				return err
			}
			return topicTrim(c, before)
		},
	}
}

func trimFlags(own ...cli.Flag) []cli.Flag {
	return base.ClientFlags(append(own,
		&cli.IntSliceFlag{Name: "partition", Aliases: []string{"p"}, Usage: "only partition `N`"},
		base.RegexFlag(), base.YesFlag(),
		&cli.BoolFlag{Name: "dry-run", Usage: "show what would be deleted"},
		base.OutputFlag(),
	)...)
}

// trimmed is the range of offsets deleted from one partition.
type trimmed struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from_offset"`
	Start     int64  `json:"start_offset"` // the first offset that is kept
	Status    string `json:"status"`
	// Queue is the queue that the topic stores, and whose messages are deleted with the records.
	Queue *operations.TopicQueue `json:"queue,omitempty"`
}

// queueWarnings returns a sentence for each queue that loses messages because of a plan.
func queueWarnings(plan []trimmed) (warnings []string) {
	for _, t := range plan {
		if t.Queue != nil {
			warnings = append(warnings, fmt.Sprintf("topic %s stores %s, which loses its messages in this range",
				t.Topic, queueText(t.Queue)))
		}
	}
	return slices.Compact(warnings)
}

func topicTrim(c *cli.Context, before recordio.Position) error {
	args := c.Args().Slice()
	names, err := operations.NewTopicSelector(args, c.Bool("regex"))
	if err != nil {
		return err
	}

	// The offsets of the plan stay as they are while the user thinks, unless a topic is replaced meanwhile.
	var plan []trimmed
	var planned operations.Scope
	look := func() (p base.Preview, err error) {
		err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) (err error) {
			if p.Scope, err = topicIdentities(ctx, adm, names); err != nil {
				return err
			}
			if plan == nil || !operations.Ask(planned).Covers(p.Scope) {
				planned = p.Scope
				plan, err = planTrim(ctx, c, adm, names, before)
			}
			return err
		})
		if len(plan) > 0 {
			p.Lines = []string{trimQuestion(plan)}
		}
		return p, err
	}
	if _, err := look(); err != nil {
		return err
	}
	if c.Bool("dry-run") || len(plan) == 0 {
		return printTrimmed(c, plan)
	}

	var ok bool
	if base.IsTerminal(c.App.Reader) && !c.Bool("yes") {
		ok, err = base.ConfirmPreview(c, look)
	} else {
		ok, err = base.RequireConsent(c, trimQuestion(plan))
	}
	if !ok {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		failed := trim(ctx, adm, plan)
		return errors.Join(failed, printTrimmed(c, plan))
	})
}

// topicIdentities returns a scope with the IDs of the selected topics.
func topicIdentities(
	ctx context.Context, adm operations.Client, names *operations.TopicSelector,
) (s operations.Scope, err error) {
	topics, err := names.Resolve(ctx, adm.Kafka)
	if err != nil {
		return s, err
	}
	details, _ := adm.ListTopicsWithInternal(ctx, topics...) // planTrim reports an error with its cause.
	for _, d := range details {
		s.Depends(d.ID)
	}
	return s, nil
}

func trimQuestion(plan []trimmed) string {
	offsets, topics := int64(0), map[string]bool{}
	for _, t := range plan {
		offsets += t.Start - t.From
		topics[t.Topic] = true
	}
	question := fmt.Sprintf("up to %s of %s would be deleted permanently",
		humanize.Plural(int(offsets), "record"), base.ShortList(base.SortedKeys(topics)))
	if warnings := queueWarnings(plan); len(warnings) > 0 {
		question += "; " + base.OneLine(base.ShortList(warnings))
	}
	return question
}

// planTrim returns the partitions that have records before the given position.
func planTrim(ctx context.Context, c *cli.Context, adm operations.Client, names *operations.TopicSelector, before recordio.Position) ([]trimmed, error) {
	topics, err := names.Resolve(ctx, adm.Kafka)
	if err != nil {
		return nil, err
	}
	starts, err := recordio.CheckOffsets(adm.ListStartOffsets(ctx, topics...))
	if err != nil {
		return nil, err
	}
	list := adm.ListEndOffsets
	if before.Kind == recordio.AtTime {
		list = func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return adm.ListOffsetsAfterMilli(ctx, before.Value, topics...)
		}
	}
	ends, err := recordio.CheckOffsets(list(ctx, topics...))
	if err != nil {
		return nil, err
	}
	only := c.IntSlice("partition")
	for _, p := range only {
		if !slices.ContainsFunc(topics, func(t string) bool { _, ok := starts.Lookup(t, int32(p)); return ok }) {
			return nil, base.Errorf(base.ExitNotFound, "%s has no partition %d", base.ShortList(topics), p)
		}
	}
	queues := base.QueuesOfTopics(ctx, adm, topics)
	maps.DeleteFunc(queues, func(_ string, q *operations.TopicQueue) bool { return q.Stream() })
	plan := []trimmed{}
	for _, topic := range base.SortedKeys(starts) {
		for _, p := range base.SortedKeys(starts[topic]) {
			if len(only) > 0 && !slices.Contains(only, int(p)) {
				continue
			}
			t := trimmed{topic, p, starts[topic][p].Offset, ends[topic][p].Offset, "would be deleted", queues[topic]}
			if before.Kind == recordio.AtOffset {
				if before.Value > t.Start {
					return nil, fmt.Errorf("%s ends at offset %d, before %d", base.TopicPartition{Topic: topic, Partition: p}, t.Start, before.Value)
				}
				t.Start = before.Value
			}
			if t.Start > t.From {
				plan = append(plan, t)
			}
		}
	}
	return plan, nil
}

// trim deletes the records that a plan selects, and updates each entry of the plan with the result.
func trim(ctx context.Context, adm operations.Client, plan []trimmed) error {
	offsets := kadm.Offsets{}
	for _, t := range plan {
		offsets.AddOffset(t.Topic, t.Partition, t.Start, -1)
	}
	answers, err := adm.DeleteRecords(ctx, offsets)
	if err != nil {
		return err
	}
	var failures []error
	for i := range plan {
		t := &plan[i]
		a, ok := answers.Lookup(t.Topic, t.Partition)
		switch {
		case !ok:
			t.Status, t.Start = "not known", t.From
			failures = append(failures, fmt.Errorf("%s/%d: the broker did not answer for it", t.Topic, t.Partition))
		case a.Err != nil:
			t.Status, t.Start = "failed", t.From
			message := operations.WhyNotTrimmed(ctx, adm, t.Topic, a.Err)
			failures = append(failures, operations.BrokerError(base.TopicPartition{Topic: t.Topic, Partition: t.Partition}.String(), a.Err, message))
		default:
			t.Status, t.Start = "deleted", a.LowWatermark
		}
	}
	return errors.Join(failures...)
}

func printTrimmed(c *cli.Context, plan []trimmed) error {
	return base.ShowText(c, plan, func(w io.Writer) error {
		if len(plan) == 0 {
			_, err := fmt.Fprintln(w, "there is nothing to delete")
			return err
		}
		var rows [][]string
		for _, t := range plan {
			rows = append(rows, []string{t.Topic, strconv.Itoa(int(t.Partition)), strconv.FormatInt(t.From, 10), strconv.FormatInt(t.Start, 10), t.Status})
		}
		err := base.PrintTable(w, []string{"TOPIC", "PARTITION", "FROM", "NEW START", "RECORDS"}, rows)
		if c.Bool("dry-run") {
			for _, warning := range queueWarnings(plan) {
				fmt.Fprintln(w, base.OneLine(warning))
			}
		}
		return err
	})
}
