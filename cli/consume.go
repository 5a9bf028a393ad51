package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func consumeCommand() *cli.Command {
	return &cli.Command{
		Name: "consume", Usage: "print the records of topics", ArgsUsage: "TOPIC...",
		Description: "Prints what is there and stops; --follow waits for more. A topic may be a pattern in quotes: 'orders-*', or an expression with\n" +
			"--regex. On a terminal, control characters in records are escaped; a file or a pipe gets the exact bytes. " +
			"With --group, records that --key or --grep leave out are committed too.\n\n" +
			"Examples:\n" +
			"  balsa consume orders\n" +
			"  balsa consume orders payments --follow --from end\n" +
			"  balsa consume orders --from @2024-05-01T12:00:00Z --count 10\n" +
			"  balsa consume orders --from @2h --until @1h                   the records of that hour\n" +
			"  balsa consume orders --from @15m --partition 0,3\n" +
			"  balsa consume orders --key customer-7\n" +
			"  balsa consume orders --grep '(?i)refund' --count 10           the first ten whose values match\n" +
			"  balsa consume orders --group billing --follow                 as a member of a group: commits what was printed\n" +
			"  balsa consume jobs --share-group workers --follow             as from a queue: each record goes to one member\n" +
			"  balsa consume orders --from -5 --format '%p:%o %k=%v\\n'      the last five of each partition\n" +
			"  balsa consume orders -o json > orders.json                    balsa produce --input json takes it back\n\n" +
			"Format: %t topic, %p partition, %o offset, %k key, %v value, %d timestamp (%d{go[2006-01-02T15:04:05Z]}),\n" +
			"%h{%k=%v } headers, %K %V sizes, %e leader epoch, %% a percent sign, \\n \\t.",
		Flags: clientFlags(
			&cli.StringFlag{Name: "from", Aliases: []string{"offset"}, Value: "start", Usage: "start, end, an `OFFSET`, -N (the last N) or @TIME (RFC 3339, Unix time, or 15m for 15 minutes ago)"},
			&cli.StringFlag{Name: "until", Value: "end", Usage: "stop before this `OFFSET` or @TIME; with --follow it may be still to come"},
			&cli.IntSliceFlag{Name: "partition", Aliases: []string{"p"}, Usage: "only partition `N`; may be given several times"},
			&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "only records with this `KEY`"},
			&cli.StringFlag{Name: "grep", Usage: "only records whose value contains a match of this regular `EXPRESSION`; (?i) at its start ignores case"},
			&cli.BoolFlag{Name: "regex", Usage: "the topics are regular expressions for whole names"},
			&cli.Int64Flag{Name: "count", Aliases: []string{"n"}, Usage: "stop after `N` records"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "wait for new records"},
			&cli.StringFlag{Name: "format", Value: `%v\n`, Usage: "how to print a record"},
			&cli.StringFlag{Name: "group", Aliases: []string{"g"}, Usage: "join consumer group `GROUP`: begin at its offsets, and commit"},
			&cli.StringFlag{Name: "group-protocol", Value: "classic", Usage: "how to join it: `PROTOCOL` classic or consumer (KIP-848)"},
			&cli.StringFlag{Name: "share-group", Usage: "join share group `GROUP`: share the records with its other members, and accept them. In a topic that the group has not read yet, it begins at --from"},
			&cli.BoolFlag{Name: "read-committed", Usage: "leave out records of aborted or open transactions"},
			outputFlag(),
		),
		Action: consume,
	}
}

// consumeFlags reads and checks the flags that need no broker.
func consumeFlags(c *cli.Context) (r readRange, err error) {
	r = readRange{partitions: c.IntSlice("partition"), follow: c.Bool("follow"), committed: c.Bool("read-committed")}
	if r.from, err = readPosition(c, "from"); err != nil {
		return r, err
	}
	if r.until, err = readPosition(c, "until"); err != nil {
		return r, err
	}
	if r.selects, err = recordFilter(c); err != nil {
		return r, err
	}
	switch {
	case r.until.kind == 's', r.until.kind == 'l':
		return r, usagef("--until is end, an offset or @TIME, not %q", c.String("until"))
	case r.until.kind == 't' && r.from.kind == 't' && r.until.value <= r.from.value:
		return r, usagef("--until is not after --from: nothing lies between")
	case c.IsSet("count") && c.Int64("count") <= 0:
		return r, usagef("--count must be at least 1")
	case c.IsSet("group-protocol") && !c.IsSet("group"):
		return r, usagef("--group-protocol needs --group")
	case c.IsSet("until") && c.IsSet("group"):
		return r, usagef("--until and --group cannot be together: the group goes on at its offsets")
	}
	if r.until.kind == 't' && r.follow {
		if over := time.UnixMilli(r.until.value); time.Now().Before(over) {
			r.until, r.deadline = position{kind: 'e'}, over
		} else {
			r.follow = false // all records of that time exist already
		}
	}
	return r, nil
}

func consume(c *cli.Context) error {
	args, err := arguments(c, 1, -1, "TOPIC")
	if err != nil {
		return err
	}
	wanted, err := consumeFlags(c)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(recordWriter(c), 64<<10)
	show, err := recordPrinter(c, out)
	if err != nil {
		return err
	}
	names, err := newTopicSelector(args, c.Bool("regex"))
	if err != nil {
		return err
	}
	if c.IsSet("share-group") {
		return consumeShared(c, names, wanted.from, show, out)
	}
	opts := []kgo.Opt{kgo.KeepControlRecords(), kgo.FetchMaxWait(500 * time.Millisecond), kgo.FetchMaxBytes(16 << 20)}
	if wanted.committed {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if c.IsSet("group") {
		return consumeAsMember(c, names, wanted, opts, show, out)
	}
	cl, err := connect(c, opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	planCtx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	if wanted.topics, err = names.resolve(planCtx, cl); err != nil {
		return err
	}
	plan, err := planRead(planCtx, cl, wanted)
	if err != nil {
		return err
	}
	if wanted.from.kind == 'o' && looksLikeUnixTime(planCtx, cl, wanted.topics, wanted.from.value) {
		fmt.Fprintf(c.App.ErrWriter, "balsa: --from %d is an offset behind the end; a time is written @%d\n", wanted.from.value, wanted.from.value)
	}
	if len(plan.starts) == 0 && plan.ends != nil {
		return nil
	}
	return printPlanned(c, cl, plan, wanted, names, show, out)
}

const (
	pollTime = time.Second     // bounds the wait for records, after which skip looks whether any are left
	skipTime = 3 * time.Second // bounds one call of skip; the next one continues there
)

// printPlanned prints the records of a plan until its end, --count or an interruption.
func printPlanned(c *cli.Context, cl *kgo.Client, plan *readPlan, wanted readRange, names *topicSelector, show func(*kgo.Record) error, out *bufio.Writer) error {
	ctx := c.Context
	if !wanted.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, wanted.deadline)
		defer cancel()
	}
	cl.AddConsumePartitions(plan.starts)
	if plan.ends == nil && len(wanted.partitions) == 0 {
		f := newTopicWatcher(c, cl, plan.starts, names)
		f.refresh(ctx)
		go f.run(ctx)
	}
	remaining := int64(-1)
	if c.IsSet("count") {
		remaining = c.Int64("count")
	}
	var idle time.Duration // how long no record came
	for {
		asked := time.Now()
		poll, cancel := context.WithTimeout(ctx, pollTime)
		fetches := cl.PollFetches(poll)
		cancel()
		if c.Context.Err() != nil && !wanted.follow {
			return context.Cause(c.Context)
		}
		if ctx.Err() != nil {
			return nil // an interruption is the normal end of --follow
		}
		for _, e := range fetches.Errors() {
			if !errors.Is(e.Err, context.DeadlineExceeded) && !kerr.IsRetriable(e.Err) {
				return operations.BrokerError(fmt.Sprintf("%s/%d", e.Topic, e.Partition), e.Err, "")
			}
		}
		var writeErr error
		fetches.EachRecord(func(r *kgo.Record) {
			if remaining == 0 || writeErr != nil {
				return
			}
			part := topicPartition{r.Topic, r.Partition}
			if !plan.pastEnd(part, r.Offset) && !r.Attrs.IsControl() && wanted.selects(r) {
				writeErr = show(r)
				remaining--
			}
			plan.advance(part, r.Offset)
		})
		if err := errors.Join(writeErr, out.Flush()); err != nil {
			return err
		}
		if fetches.NumRecords() > 0 || !wanted.follow && plan.skip(ctx, cl, wanted.committed) {
			idle = 0
		} else {
			idle += min(time.Since(asked), pollTime+skipTime) // a longer gap means that this process was stopped
		}
		switch {
		case remaining == 0 || plan.complete():
			return nil
		case !wanted.follow && idle > c.Duration("timeout"):
			return errorf(exitUnreachable, "nothing came for %v, and the end was not reached: %s", c.Duration("timeout"), plan.missing())
		}
	}
}

// recordFilter returns a function that reports whether a record passes --key and --grep.
func recordFilter(c *cli.Context) (func(*kgo.Record) bool, error) {
	key, byKey := []byte(c.String("key")), c.IsSet("key")
	var pattern *regexp.Regexp
	if c.IsSet("grep") {
		var err error
		if pattern, err = regexp.Compile(c.String("grep")); err != nil {
			return nil, usagef(`--grep: %v; \Q at its start makes it plain text`, err)
		}
	}
	return func(r *kgo.Record) bool {
		if byKey && (r.Key == nil || !bytes.Equal(r.Key, key)) {
			return false
		}
		return pattern == nil || pattern.Match(r.Value)
	}, nil
}
