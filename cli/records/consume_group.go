package records

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// consumeAsMember runs balsa consume --group. It commits records after it has printed them. Without --follow, it stops
// when this member's partitions have nothing left to print.
func consumeAsMember(c *cli.Context, names *operations.TopicSelector, wanted recordio.ReadRange, opts []kgo.Opt, show func(*kgo.Record) error, out *bufio.Writer) error {
	if c.String("group") == "" {
		return base.Usagef("--group must not be empty")
	}
	if len(c.IntSlice("partition")) > 0 {
		return base.Usagef("--partition and --group cannot be combined: the group assigns the partitions")
	}
	lives := newTopicTracker(c)
	topics, err := topicsOfMember(c, names, &lives)
	if err != nil {
		return err
	}
	own, err := GroupOptions(c.String("group"), c.String("group-protocol"), topics)
	if err != nil {
		return err
	}
	start, err := planGroupStart(c, topics, wanted)
	if err != nil {
		return err
	}
	defer start.warnIfUncommitted()
	defer base.HandleClosedOutput(c)()
	own = append(own, kgo.OnOffsetsFetched(noteDeletedOffsets(c)))
	cl, err := start.connect(append(opts, own...))
	if err != nil {
		return err
	}
	defer leaveGroup(c, cl)
	if c.Bool("follow") {
		go followMember(c.Context, cl, names, &lives, nil)
	}
	return printAssigned(c, cl, topics, start, wanted, show, out)
}

// printAssigned prints and commits the records of a member until their end, --count or an interruption.
func printAssigned(
	c *cli.Context, cl *kgo.Client, topics []string, start *groupStart, wanted recordio.ReadRange,
	show func(*kgo.Record) error, out *bufio.Writer,
) error {
	remaining := int64(-1)
	if c.IsSet("count") {
		remaining = c.Int64("count")
	}
	var idle time.Duration                    // time without progress while records remain
	looked := map[base.TopicPartition]int64{} // per partition, the offset below which nothing remains to be printed
	var printed []*kgo.Record                 // not yet committed
	committed := time.Now()
	for {
		asked := time.Now()
		fetches, err := pollMember(c, cl, c.String("group"))
		if err != nil {
			return mayRepeat(err, printed)
		}
		records := fetches.Records()
		for _, r := range records {
			if remaining == 0 {
				break
			}
			printed = append(printed, r)
			if !r.Attrs.IsControl() && wanted.Selects(r) {
				if err := show(r); err != nil {
					return mayRepeat(err, printed)
				}
				remaining--
			}
		}

		mayBeDone := !c.Bool("follow") && reachedEnds(fetches)

		// A commit waits for the reader of a pipe, so the polls of a backlog share one.
		if remaining != 0 && time.Since(committed) < pipeCommitPause && isBacklogInPipe(c, records) && !mayBeDone {
			if err := out.Flush(); err != nil {
				return mayRepeat(err, printed)
			}
			continue
		}
		if err := deliver(c, out, printed); err != nil {
			return mayRepeat(err, printed)
		}
		if err := commitPrinted(c, cl, printed); err != nil {
			return err
		}
		printed = nil
		committed = time.Now()
		if len(records) > 0 {
			idle = 0
		}

		switch {
		case c.Context.Err() != nil && c.Bool("follow"):
			return nil
		case c.Context.Err() != nil:
			return resumable(context.Cause(c.Context))
		case remaining == 0:
			return nil
		case mayBeDone:
			settled, left, err := RemainingRecords(c, cl, topics, start.pending, looked)
			if err != nil {
				return resumable(cmp.Or(context.Cause(c.Context), operations.GroupError(c.String("group"), err, "")))
			}
			if settled && left == "" {
				return nil
			}
			idle += min(time.Since(asked), 2*recordio.PollTime)
			if !settled || len(records) > 0 { // No record can arrive while the member is joining.
				idle = 0
			}
			if idle > c.Duration("timeout") {
				return base.Errorf(base.ExitUnreachable, "no record arrived for %v, and the end was not reached: %s",
					c.Duration("timeout"), left)
			}
		}
		cl.AllowRebalance()
	}
}

// reachedEnds reports whether a poll has read each of its partitions to the end. That is also true of an empty poll.
func reachedEnds(fetches kgo.Fetches) bool {
	reached := true
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if n := len(p.Records); n > 0 && p.Records[n-1].Offset+1 < p.HighWatermark {
			reached = false
		}
	})
	return reached
}

func resumable(err error) error {
	return fmt.Errorf("%w; the same command continues at the committed offsets", err)
}

// noteDeletedOffsets returns a callback that reports committed offsets below the start of their partition. The client
// resets such offsets silently.
func noteDeletedOffsets(c *cli.Context) func(context.Context, *kgo.Client, *kmsg.OffsetFetchResponse) error {
	return func(ctx context.Context, cl *kgo.Client, fetched *kmsg.OffsetFetchResponse) error {
		var committed kadm.Offsets
		for _, g := range fetched.Groups {
			for _, t := range g.Topics {
				for _, p := range t.Partitions {
					if p.Offset >= 0 && p.ErrorCode == 0 {
						committed.AddOffset(t.Topic, p.Partition, p.Offset, -1)
					}
				}
			}
		}
		ctx, cancel := context.WithTimeout(ctx, recordio.SkipTime)
		defer cancel()
		starts, _ := recordio.StartOffsets(ctx, cl, committed.TopicsSet()) // Partial results are enough.
		var notes []string
		committed.Each(func(o kadm.Offset) {
			if start := starts[o.Topic][o.Partition]; start.Err == nil && o.At < start.Offset {
				notes = append(notes, fmt.Sprintf("%s/%d: offsets %d to %d were deleted before the group read them",
					o.Topic, o.Partition, o.At, start.Offset-1))
			}
		})
		printNotes(c, notes)
		return nil
	}
}

// unreadTopics returns the topics in which a group has no offsets. If --from was given, it prints a note that the flag
// does not apply to the other topics.
func unreadTopics(ctx context.Context, c *cli.Context, adm operations.Client, group string, topics []string) (unread []string, err error) {
	offsets, err := operations.CommittedOffsets(ctx, adm, group)
	if err != nil && !operations.NotFound(err) {
		return nil, err
	}
	table := operations.TableOf(offsets)
	var read []string
	for _, topic := range topics {
		if len(table[topic]) == 0 {
			unread = append(unread, topic)
		} else {
			read = append(read, topic)
		}
	}
	if len(read) > 0 && c.IsSet("from") {
		fmt.Fprintf(c.App.ErrWriter, "balsa: group %s continues at its offsets in %s, regardless of --from; use "+
			"balsa group reset-offsets to move them\n",
			humanize.Name(group), base.ShortList(read))
	}
	return unread, nil
}

// pollMember polls for at most recordio.PollTime, so that the caller can notice the end of a topic.
func pollMember(c *cli.Context, cl *kgo.Client, group string) (kgo.Fetches, error) {
	ctx, cancel := context.WithTimeout(c.Context, recordio.PollTime)
	defer cancel()
	fetches := cl.PollFetches(ctx)
	for _, e := range fetches.Errors() {
		if isAny(e.Err, context.DeadlineExceeded, context.Canceled) || kerr.IsRetriable(e.Err) || rebalanced(e.Err) {
			continue
		}
		if lost, ok := errors.AsType[*kgo.ErrDataLoss](e.Err); ok {
			reset := fmt.Sprintf("group reset-offsets %s --topic %s:%d --to-offset %d --execute",
				humanize.Shell(group), lost.Topic, lost.Partition, max(lost.ResetTo, 0))
			return nil, fmt.Errorf("%s/%d has lost records that the group had read, before offset %d; to continue "+
				"with the records that replace them, run %s", lost.Topic, lost.Partition, lost.ConsumedTo,
				base.CommandFormatter(c)(reset))
		}
		return nil, operations.GroupError(group, e.Err, "")
	}
	return fetches, nil
}

// RemainingRecords checks whether records remain to be read in this member's partitions. The result `settled` is false
// until the member has its assignment. The result `left` names the first partition with remaining records, or is "" if
// there is none. With --read-committed, records of aborted transactions do not count. A partition whose start is
// pending is not finished.
func RemainingRecords(
	c *cli.Context, cl *kgo.Client, names []string, pending func(base.TopicPartition) (int64, bool),
	looked map[base.TopicPartition]int64,
) (settled bool, left string, err error) {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	adm := operations.NewClient(cl)
	s, err := operations.DescribeGroup(ctx, adm, c.String("group"))
	if err != nil || s.State != "Stable" {
		return false, "", ignoreNotFound(err) // The member is still joining.
	}
	id, _ := cl.GroupMetadata()
	i := slices.IndexFunc(s.Members, func(m operations.GroupMember) bool { return m.Member == id })
	if i < 0 {
		return false, "", nil
	}
	own := s.Members[i].Partitions
	defer func() {
		if err == nil && left == "" && len(s.Members) > 1 {
			base.Notef(c, "group %s has %s, whose partitions were not read; a member that has failed stays until its "+
				"session expires", humanize.Name(s.Group), humanize.Plural(len(s.Members)-1, "other member"))
		}
	}()
	if len(own) == 0 {
		return true, "", nil
	}
	committed, err := adm.FetchOffsets(ctx, c.String("group"))
	if err != nil {
		return true, "", err
	}
	topics, err := adm.ListTopics(ctx, names...)
	if err != nil {
		return true, "", err
	}
	whole := recordio.ReadRange{
		Topics: names, From: recordio.Position{Kind: recordio.AtStart},
		Committed: c.Bool("read-committed"),
	}
	plan, err := recordio.PlanRead(ctx, cl, whole)
	if kerr.IsRetriable(err) { // a leader is being elected
		return true, err.Error(), nil
	}
	if err != nil {
		return true, "", err
	}
	for topic, parts := range own {
		for _, p := range parts {
			part := base.TopicPartition{Topic: topic, Partition: p}
			if _, waits := pending(part); waits {
				return true, part.String(), nil
			}
			end, at := plan.Ends[part], max(committed[topic][p].At, plan.Next[part])
			for at = max(at, looked[part]); at < end; looked[part] = at {
				next := recordio.NextRecordOffset(ctx, cl, topics[topic], p, at, c.Bool("read-committed"))
				if next <= at {
					return true, fmt.Sprintf("%s before offset %d", part, end), nil
				}
				at = next
			}
		}
	}
	return true, "", nil
}

// topicsOfMember returns the topics to subscribe to. They must exist.
func topicsOfMember(c *cli.Context, names *operations.TopicSelector, lives *topicTracker) (topics []string, err error) {
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if topics, err = names.Resolve(ctx, adm.Kafka); err != nil {
			return err
		}
		details, err := adm.ListTopics(ctx, topics...)
		if err != nil {
			return err
		}
		for _, d := range details.Sorted() {
			if d.Err != nil {
				return operations.BrokerError(d.Topic, d.Err, "")
			}
			lives.recreated(d)
		}
		return nil
	})
	return topics, err
}

func ignoreNotFound(err error) error {
	if base.ExitCode(err) == base.ExitNotFound {
		return nil
	}
	return err
}

// GroupOptions returns the options with which balsa consume joins a group.
func GroupOptions(group, protocol string, topics []string) ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topics...), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}
	switch protocol {
	case "classic":
		opts = append(opts, kgo.Balancers(kgo.CooperativeStickyBalancer(), kgo.RangeBalancer()))
	case "consumer":
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer())) // the broker's uniform assignor
	default:
		return nil, base.Usagef("--group-protocol must be classic or consumer, not %q", protocol)
	}
	return opts, nil
}

const (
	// joinWait is how long leaveGroup waits for the client to leave the group on its own. The client does not leave
	// until any join in progress has finished.
	joinWait = time.Second
	// leaveTimeout bounds each step of leaving a group when the coordinator does not respond.
	leaveTimeout = 5 * time.Second
)

// leaveGroup leaves the group and closes the client. If the member did not leave, nobody would read its partitions
// until its session expires. All printed records have been committed when leaveGroup is called.
func leaveGroup(c *cli.Context, cl *kgo.Client) {
	cl.AllowRebalance()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), joinWait)
	err := cl.LeaveGroupContext(ctx)
	cancel()
	if errors.Is(err, context.DeadlineExceeded) {
		// A join blocks until all members have joined or their sessions expire. Removing this member ends its join
		// immediately.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), leaveTimeout)
		id, epoch := cl.GroupMetadata()
		if m := (operations.GroupMember{Member: id, Epoch: &epoch, Classic: c.String("group-protocol") == "classic"}); id != "" {
			_ = removeMember(ctx, operations.NewClient(cl), c.String("group"), m)
		}
		cancel()
	}
	closeWithTimeout(cl)
}

// closeWithTimeout closes a client, and waits at most leaveTimeout for Close to return.
func closeWithTimeout(cl *kgo.Client) {
	closed := make(chan struct{})
	go func() {
		cl.Close()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(leaveTimeout):
	}
}
