package console

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/url"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// partitionActions returns the actions that add partitions to a topic and delete its records.
func partitionActions() []*action {
	return []*action{
		{
			name: "add-partitions", section: "topics", title: "Add partitions", verb: "Add", prepare: addPartitions,
			fields: []field{topicParam, {name: "partitions", label: "Partitions in total", required: true, help: "More than the topic has now."}},
		},
		{name: "empty-topic", section: "topics", title: "Empty a topic", verb: "Empty", danger: true, prepare: emptyTopic, fields: []field{topicParam}},
	}
}

func addPartitions(v *visit, in url.Values) (*Change, error) {
	name := in.Get("topic")
	m, err := v.topicOf(name)
	if err != nil {
		return nil, err
	}
	now := len(m.Topics[name].Partitions)
	total, err := number(in, "partitions", 0, 1, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	if int(total) <= now {
		return nil, invalidField("partitions", "the topic has %s already, and partitions cannot be removed",
			humanize.Plural(now, "partition"))
	}
	update := func(how func(context.Context, int, ...string) (kadm.CreatePartitionsResponses, error)) error {
		answers, err := how(v.ctx, int(total), name)
		if err = cmp.Or(err, answers[name].Err); err != nil {
			return operations.BrokerError("topic "+name, err, answers[name].ErrMessage)
		}
		return nil
	}
	return &Change{
		Says: fmt.Sprintf("Add %s to the topic %s, for a total of %d.",
			humanize.Plural(int(total)-now, "partition"), name, total),
		Warnings: []string{sentence(operations.GrowthEffect(name))},
		Command:  v.command("topic alter", []string{name}, "--partitions", fmt.Sprint(total)),
		back:     link("topic", "topic", name),
		do: func() (string, error) {
			return fmt.Sprintf("The topic %s has %d partitions now.", name, total), update(v.adm.UpdatePartitions)
		},
	}, update(v.adm.ValidateUpdatePartitions)
}

func emptyTopic(v *visit, in url.Values) (*Change, error) {
	name := in.Get("topic")
	m, err := v.topicOf(name)
	if err != nil {
		return nil, err
	}
	stored, err := v.storedQueueText(name)
	if err != nil {
		return nil, err
	}
	ranges, err := pin(v, func() ([]recordRange, error) { return v.recordRanges(m.Topics[name]) })
	if err != nil {
		return nil, err
	}

	c := &Change{
		Command: v.command("topic empty", []string{name}), back: link("topic", "topic", name),
		Columns: []string{"Partition", "Start", "New start"},
	}
	newStarts, records := kadm.Offsets{}, 0
	for _, r := range ranges {
		newStarts.AddOffset(name, r.Partition, r.End, -1)
		records += int(r.End - r.Start)
		c.row(r.Partition, r.Start, r.End)
	}
	c.dependsOn(c.Rows)
	c.Says = fmt.Sprintf("Delete all records of the topic %s, up to %s. Its partitions and settings stay.%s This cannot be undone.",
		name, countText(float64(records)), stored)
	c.do = func() (string, error) {
		return fmt.Sprintf("The topic %s was emptied of up to %s.", name, pluralText(records, "record")), v.deleteRecords(name, newStarts)
	}
	return c, nil
}

// recordRange has the offsets of the records in one partition.
type recordRange struct {
	Partition  int32
	Start, End int64
}

func (v *visit) recordRanges(t kadm.TopicDetail) (ranges []recordRange, err error) {
	// Errors are ignored here. The loop below reports a partition whose leader did not respond.
	starts, _ := v.adm.ListStartOffsets(v.ctx, t.Topic)
	ends, _ := v.adm.ListEndOffsets(v.ctx, t.Topic)
	for _, p := range t.Partitions.Sorted() {
		start, end := operations.OffsetOf(starts, t.Topic, p.Partition), operations.OffsetOf(ends, t.Topic, p.Partition)
		if start == nil || end == nil {
			return nil, operations.BrokerError(fmt.Sprintf("%s:%d", t.Topic, p.Partition), kerr.LeaderNotAvailable, "")
		}
		ranges = append(ranges, recordRange{p.Partition, *start, *end})
	}
	return ranges, nil
}

// deleteRecords advances the log start offsets of a topic's partitions. It returns the first error.
func (v *visit) deleteRecords(topic string, newStarts kadm.Offsets) error {
	answers, err := v.adm.DeleteRecords(v.ctx, newStarts)
	if err != nil {
		return operations.BrokerError("topic "+topic, err, "")
	}
	for _, a := range answers.Sorted() {
		if a.Err == nil {
			continue
		}
		message := operations.WhyNotTrimmed(v.ctx, v.adm, topic, a.Err)
		return operations.BrokerError(fmt.Sprintf("%s:%d", topic, a.Partition), a.Err, message)
	}
	return nil
}
