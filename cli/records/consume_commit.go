package records

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// pipeCommitPause is the longest time for which the records of a backlog are gathered for one commit.
const pipeCommitPause = 500 * time.Millisecond

// isBacklogInPipe reports whether a command that still runs has written so much of one poll into a pipe that more is
// likely to follow at once.
func isBacklogInPipe(c *cli.Context, polled []*kgo.Record) bool {
	const largePollBytes, recordOverheadBytes = 64 << 10, 10
	size := 0
	for _, r := range polled {
		size += len(r.Key) + len(r.Value) + recordOverheadBytes
	}
	return size >= largePollBytes && c.Err() == nil && base.OutputPipe(c) != nil
}

// deliver writes the buffered records, and returns nil once they may be committed.
func deliver(c *cli.Context, out *bufio.Writer, records []*kgo.Record) error {
	if err := out.Flush(); err != nil || len(records) == 0 {
		return err
	}
	return base.AwaitReader(c)
}

// commitRecords commits the offsets after some records, even if the command has been interrupted.
func commitRecords(c *cli.Context, cl *kgo.Client, records []*kgo.Record) error {
	if len(records) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), c.Duration("timeout"))
	defer cancel()
	return cl.CommitRecords(ctx, records...)
}

// commitPrinted commits printed records. If it cannot, it says which ones the group may deliver again.
func commitPrinted(c *cli.Context, cl *kgo.Client, records []*kgo.Record) error {
	switch err := commitRecords(c, cl, records); {
	case err == nil:
		return nil
	case rebalanced(err):
		base.Notef(c, "%v", mayRepeat(fmt.Errorf("the group was rebalanced before a commit: %w", err), records))
		return nil
	default:
		cause := operations.GroupError(c.String("group"), err, "")
		return mayRepeat(fmt.Errorf("the commit was not confirmed: %w", cause), records)
	}
}

// rebalanced reports whether an error only means that the member must join its group again, which the client does.
func rebalanced(err error) bool {
	return isAny(err, kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID, kerr.StaleMemberEpoch)
}

// mayRepeat adds to an error the offsets of records that may have been printed without a commit.
func mayRepeat(err error, records []*kgo.Record) error {
	if errors.Is(err, syscall.EPIPE) || len(records) == 0 {
		return base.QuietPipe(err)
	}
	offsets := map[base.TopicPartition][]int64{}
	for _, r := range records {
		part := base.TopicPartition{Topic: r.Topic, Partition: r.Partition}
		offsets[part] = append(offsets[part], r.Offset)
	}
	var ranges []string
	for part, all := range offsets {
		ranges = append(ranges, fmt.Sprintf("%s offsets %d to %d", part, slices.Min(all), slices.Max(all)))
	}
	slices.Sort(ranges)
	return fmt.Errorf("%w; these records may be printed again: %s", err, strings.Join(ranges, ", "))
}
