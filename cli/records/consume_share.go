package records

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const (
	// maxShareRecords limits the records of one fetch with --count. It is the default of
	// share.partition.max.record.locks, because each fetch waits once for the reader of a pipe.
	maxShareRecords = 2000
	// fullSharePoll is the number of records from which a poll suggests that more will follow.
	fullSharePoll = 500
)

// consumeShared runs balsa consume --share-group. It acknowledges records after it has printed them. Without --follow,
// it stops when the group has no unsettled records left in the topics.
func consumeShared(c *cli.Context, names *operations.TopicSelector, from recordio.Position, show func(*kgo.Record) error, out *bufio.Writer) error {
	group := c.String("share-group")
	if group == "" {
		return base.Usagef("--share-group must not be empty")
	}
	for _, flag := range []string{"group", "partition", "until", "key", "grep", "header", "read-committed"} {
		if c.IsSet(flag) {
			return base.Usagef("--%s and --share-group cannot be combined: the group's settings decide which records "+
				"are delivered", flag)
		}
	}
	lives := newTopicTracker(c)
	topics, err := topicsOfMember(c, names, &lives)
	if err != nil {
		return err
	}
	if err := beginShareGroup(c, group, topics, from); err != nil {
		return err
	}

	// The last acknowledgements are sent only after a waiting fetch has returned.
	fetchWait := 50 * time.Millisecond
	if c.Bool("follow") {
		fetchWait = 500 * time.Millisecond
	}
	remaining := int64(-1)
	opts := []kgo.Opt{
		kgo.ShareGroup(group), kgo.ConsumeTopics(topics...), kgo.FetchMaxWait(fetchWait),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, r := range results {
				if r.Err != nil {
					fmt.Fprintf(c.App.ErrWriter, "balsa: %s:%d: some records may be delivered again: %v\n",
						r.Topic, r.Partition, r.Err)
				}
			}
		}),
	}
	// Acquire no more than --count records, because a record that is acquired but not printed counts as a failed
	// delivery.
	if c.IsSet("count") {
		remaining = c.Int64("count")
		opts = append(opts, kgo.ShareMaxRecords(shareFetchSize(remaining)), kgo.ShareMaxRecordsStrict())
	}
	defer base.HandleClosedOutput(c)()
	cl, err := base.Connect(c, opts...)
	if err != nil {
		return err
	}
	defer closeWithTimeout(cl)
	if c.Bool("follow") && names.HasPatterns() {
		go followMember(c.Context, cl, names, &lives, func(added []string) {
			base.Notef(c, "warning: the first records of %s may be skipped, unless the group has "+
				"share.auto.offset.reset=earliest; --from does not apply to new topics", base.ShortList(added))
		})
	}
	for last := time.Now(); ; {
		fetches, err := pollMember(c, cl, group)
		if errors.Is(err, kerr.InvalidRequest) { // The client drops the broker's error message.
			return fmt.Errorf("group %s cannot read these topics. A share group cannot read internal topics. It can "+
				"read a queue's topic only if the queue has no filter, and after `balsa config set --group %[1]s "+
				"balsa.queue=TOPIC` (INVALID_REQUEST)", group)
		}
		if err != nil {
			return err
		}
		records := fetches.Records()
		if remaining >= 0 && int64(len(records)) > remaining {
			cl.MarkAcks(kgo.AckRelease, records[remaining:]...)
			records = records[:remaining]
		}
		if err := printShared(c, cl, records, show, out); err != nil {
			return err
		}
		remaining -= int64(len(records))
		if len(records) > 0 {
			last = time.Now()
		}
		switch {
		case c.Context.Err() != nil && !c.Bool("follow"):
			return context.Cause(c.Context)
		case c.Context.Err() != nil || remaining == 0:
			return nil
		case !c.Bool("follow") && len(records) < fullSharePoll:
			left, err := unsettledPartition(c, cl, group, topics)
			if err != nil || left == "" {
				return err
			}
			if time.Since(last) > c.Duration("timeout") {
				return base.Errorf(base.ExitUnreachable, "no record arrived for %v, and %s is not settled: other "+
					"members may have acquired its records", c.Duration("timeout"), left)
			}
		}
	}
}

// shareFetchSize divides a count into equal fetches, so that the last one acquires few records that are not printed.
func shareFetchSize(count int64) int32 {
	fetches := (count-1)/maxShareRecords + 1
	return int32((count-1)/fetches + 1)
}

// printShared prints records and acknowledges them, even if the command has been interrupted. If printing fails, it
// releases the records for redelivery.
func printShared(c *cli.Context, cl *kgo.Client, records []*kgo.Record, show func(*kgo.Record) error, out *bufio.Writer) error {
	var err error
	for _, r := range records {
		if err == nil {
			err = show(r)
		}
	}
	if err == nil {
		err = deliver(c, out, records)
	}
	if err != nil {
		cl.MarkAcks(kgo.AckRelease)
		const consequence = "this counts as a failed delivery, and a record is not delivered again after " +
			"the group's share.delivery.count.limit"
		if errors.Is(err, syscall.EPIPE) { // That error is not printed.
			base.Notef(c, "warning: the output was closed, and %s released; %s. Use --count instead of head",
				humanize.Plural(len(records), "record"), consequence)
		}
		return mayRepeat(fmt.Errorf("%w; %s", err, consequence), records)
	}
	cl.MarkAcks(kgo.AckAccept)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), c.Duration("timeout"))
	defer cancel()
	if err := cl.FlushAcks(ctx); err != nil {
		return mayRepeat(err, records)
	}
	return nil
}

// beginShareGroup makes a share group begin at --from in the topics that it has not read yet.
func beginShareGroup(c *cli.Context, group string, topics []string, from recordio.Position) error {
	flag := map[recordio.PositionKind]string{
		recordio.AtStart: "to-start", recordio.AtEnd: "to-end",
		recordio.AtTime: "to-time",
	}[from.Kind]
	if flag == "" {
		return base.Usagef("with --share-group, --from must be start, end or @TIME")
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		s, err := operations.DescribeGroup(ctx, adm, group)
		if err == nil && s.Type == operations.TypeStreams {
			return fmt.Errorf("group %s is a streams group: name another group", group)
		}
		if err == nil && s.Type != operations.TypeShare {
			return fmt.Errorf("group %s is a consumer group: read it with --group", group)
		}
		if err != nil && !operations.NotFound(err) {
			return err
		}
		unread, err := unreadTopics(ctx, c, adm, group, topics)
		if err != nil || len(unread) == 0 {
			return err
		}
		if s != nil && len(s.Members) > 0 {
			warnShareStart(c, s, unread)
			return nil
		}
		wanted := operations.WantedTopics{}
		for _, t := range unread {
			wanted[t] = nil
		}
		moves, err := operations.PlanReset(ctx, adm, group, operations.ResetTarget{Flag: flag, Number: from.Value, Share: true}, wanted)
		if err == nil {
			err = operations.ExecuteReset(ctx, adm, group, moves)
		}
		// These errors mean that another member has joined in the meantime, or that a topic stores a queue. A share
		// group has no offsets of its own in a queue's topic.
		if errors.Is(err, kerr.NonEmptyGroup) || errors.Is(err, kerr.InvalidRequest) {
			return nil
		}
		if s != nil && operations.Refused(err) { // the user may be allowed to consume but not to reset offsets
			fmt.Fprintf(c.App.ErrWriter, "balsa: --from does not apply: %v\n", err)
			return nil
		}
		return err
	})
}

// warnShareStart warns that --from has no effect on unread topics, because the share group already has members.
func warnShareStart(c *cli.Context, s *operations.GroupState, unread []string) {
	// Skip topics that a member already reads. Such a topic only looks unread because it stores a queue, in which the
	// group has no offsets.
	unread = slices.DeleteFunc(unread, func(topic string) bool {
		return slices.ContainsFunc(s.Members, func(m operations.GroupMember) bool { return len(m.Partitions[topic]) > 0 })
	})
	if len(unread) > 0 {
		fmt.Fprintf(c.App.ErrWriter, "balsa: --from does not apply, because group %s has members. In %s it begins where its setting share.auto.offset.reset says, "+
			"by default at the end. To read earlier records, stop the members and use balsa group reset-offsets\n", base.OneLine(s.Group), base.ShortList(unread))
	}
}

// unsettledPartition returns the name of a topic or partition in which the group has unsettled records, or "" if there
// is none.
func unsettledPartition(c *cli.Context, cl *kgo.Client, group string, topics []string) (string, error) {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	lag, err := operations.LagOf(ctx, operations.NewClient(cl), &operations.GroupState{Group: group, Type: operations.TypeShare})
	if err != nil {
		return "", err
	}
	for _, t := range topics {
		if !slices.ContainsFunc(lag.Partitions, func(p operations.PartitionLag) bool { return p.Topic == t }) {
			return t, nil // The member is still joining.
		}
	}
	for _, p := range lag.Partitions {
		if slices.Contains(topics, p.Topic) && (p.Lag == nil || *p.Lag > 0) {
			return fmt.Sprintf("%s:%d", p.Topic, p.Partition), nil
		}
	}
	return "", nil
}
