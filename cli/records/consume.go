package records

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/operations"
)

func ConsumeCommand() *cli.Command {
	return &cli.Command{
		Name: "consume", Usage: "print the records of topics", ArgsUsage: "TOPIC...",
		Description: `Prints the existing records and stops, unless --follow is given. TOPIC may be a quoted pattern
such as 'orders-*', or a regular expression with --regex. On a terminal, control characters in records are escaped; a
file or pipe gets the exact bytes. With --group, records that --key or --grep skip are committed too.

Examples:
  balsa consume orders
  balsa consume orders payments --follow --from end
  balsa consume orders --from @2024-05-01T12:00:00Z --count 10
  balsa consume orders --from @2h --until @1h  # from two hours to one hour ago
  balsa consume orders --from @15m --partition 0,3
  balsa consume orders --key customer-7
  balsa consume orders --grep '(?i)refund' --count 10
  balsa consume orders --group billing --follow  # commits what it prints
  balsa consume jobs --share-group workers --follow  # each record is delivered to one member
  balsa consume orders --from -5 --format '%p:%o %k=%v\n'  # the last five records of each partition
  balsa consume orders -o json > orders.json  # for produce --input json

--format accepts %t (topic), %p (partition), %o (offset), %k (key), %v (value), %d (timestamp, or formatted as in
%d{go[2006-01-02T15:04:05Z]}), %h{%k=%v } (headers), %K and %V (key and value size), %e (leader epoch), %% (percent
sign), \n and \t.`,
		Flags: base.ClientFlags(
			&cli.StringFlag{Name: "from", Aliases: []string{"offset"}, Value: "start", Usage: "start, end, an `OFFSET`, -N (the last N) or @TIME (RFC 3339, Unix time, or 15m for 15 minutes ago)"},
			&cli.StringFlag{
				Name: "until", Value: "end",
				Usage: "stop before this `OFFSET` or @TIME; with --follow, it may lie in the future",
			},
			&cli.IntSliceFlag{Name: "partition", Aliases: []string{"p"}, Usage: "only partition `N`"},
			&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "only records with this `KEY`"},
			&cli.StringFlag{
				Name:  "grep",
				Usage: "only records whose value matches this regular `EXPRESSION`; a leading (?i) ignores case",
			},
			base.RegexFlag(),
			&cli.Int64Flag{Name: "count", Aliases: []string{"n"}, Usage: "stop after `N` records"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "wait for new records"},
			&cli.StringFlag{Name: "format", Value: `%v\n`, Usage: "format string for each record"},
			&cli.StringFlag{
				Name: "group", Aliases: []string{"g"}, Usage: "join consumer `GROUP`, start at its offsets, and commit",
			},
			&cli.StringFlag{
				Name: "group-protocol", Value: "classic", Usage: "group `PROTOCOL`: classic or consumer (KIP-848)",
			},
			&cli.StringFlag{
				Name: "share-group",
				Usage: "join share `GROUP` and accept the printed records; in a topic that the group has not read " +
					"yet, it starts at --from",
			},
			&cli.BoolFlag{Name: "read-committed", Usage: "skip records of aborted or open transactions"},
			base.OutputFlag(),
		),
		Action: consume,
	}
}

// consumeFlags reads and checks the flags that need no broker.
func consumeFlags(c *cli.Context) (r recordio.ReadRange, err error) {
	r = recordio.ReadRange{Partitions: c.IntSlice("partition"), Follow: c.Bool("follow"), Committed: c.Bool("read-committed")}
	if r.From, err = recordio.ReadPosition(c, "from"); err != nil {
		return r, err
	}
	if r.Until, err = recordio.ReadPosition(c, "until"); err != nil {
		return r, err
	}
	if r.Selects, err = recordFilter(c); err != nil {
		return r, err
	}
	switch {
	case r.Until.Kind == recordio.AtStart, r.Until.Kind == recordio.AtLast:
		return r, base.Usagef("--until must be end, an offset or @TIME, not %q", c.String("until"))
	case r.Until.Kind == recordio.AtTime && r.From.Kind == recordio.AtTime && r.Until.Value <= r.From.Value:
		return r, base.Usagef("--until must be after --from")
	case c.IsSet("count") && c.Int64("count") <= 0:
		return r, base.Usagef("--count must be at least 1")
	case c.IsSet("group-protocol") && !c.IsSet("group"):
		return r, base.Usagef("--group-protocol needs --group")
	case c.IsSet("until") && c.IsSet("group"):
		return r, base.Usagef("--until and --group cannot be combined: the group continues at its committed offsets")
	}
	if r.Until.Kind == recordio.AtTime && r.Follow {
		if over := time.UnixMilli(r.Until.Value); time.Now().Before(over) {
			r.Until, r.Deadline = recordio.Position{Kind: recordio.AtEnd}, over
		} else {
			r.Follow = false // the --until time has passed, so there are no records to wait for
		}
	}
	return r, nil
}

func consume(c *cli.Context) error {
	args := c.Args().Slice()
	wanted, err := consumeFlags(c)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(recordio.RecordWriter(c), 64<<10)
	show, err := recordio.RecordPrinter(c, out)
	if err != nil {
		return err
	}
	names, err := base.NewTopicSelector(args, c.Bool("regex"))
	if err != nil {
		return err
	}
	if c.IsSet("share-group") {
		return consumeShared(c, names, wanted.From, show, out)
	}
	opts := []kgo.Opt{kgo.KeepControlRecords(), kgo.FetchMaxWait(500 * time.Millisecond), kgo.FetchMaxBytes(16 << 20)}
	if wanted.Committed {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if c.IsSet("group") {
		return consumeAsMember(c, names, wanted, opts, show, out)
	}
	cl, err := base.Connect(c, opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	planCtx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	if wanted.Topics, err = names.Resolve(planCtx, cl); err != nil {
		return err
	}
	plan, err := recordio.PlanRead(planCtx, cl, wanted)
	if err != nil {
		return err
	}
	if wanted.From.Kind == recordio.AtOffset && recordio.LooksLikeUnixTime(planCtx, cl, wanted.Topics,
		wanted.From.Value) {
		fmt.Fprintf(c.App.ErrWriter, "balsa: --from %d is an offset beyond the end; a time is written @%d\n",
			wanted.From.Value, wanted.From.Value)
	}
	if len(plan.Starts) == 0 && plan.Ends != nil {
		return nil
	}
	return printPlanned(c, cl, plan, wanted, names, show, out)
}

// printPlanned prints the records of a plan until its end, --count or an interruption.
func printPlanned(c *cli.Context, cl *kgo.Client, plan *recordio.ReadPlan, wanted recordio.ReadRange, names *base.TopicSelector, show func(*kgo.Record) error, out *bufio.Writer) error {
	ctx := c.Context
	if !wanted.Deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, wanted.Deadline)
		defer cancel()
	}
	cl.AddConsumePartitions(plan.Starts)
	if plan.Ends == nil && len(wanted.Partitions) == 0 {
		f := newTopicWatcher(c, cl, plan.Starts, names)
		f.refresh(ctx)
		go f.run(ctx)
	}
	remaining := int64(-1)
	if c.IsSet("count") {
		remaining = c.Int64("count")
	}
	var idle time.Duration // time since the last record
	for {
		asked := time.Now()
		poll, cancel := context.WithTimeout(ctx, recordio.PollTime)
		fetches := cl.PollFetches(poll)
		cancel()
		if c.Context.Err() != nil && !wanted.Follow {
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
			part := base.TopicPartition{Topic: r.Topic, Partition: r.Partition}
			if !plan.PastEnd(part, r.Offset) && !r.Attrs.IsControl() && wanted.Selects(r) {
				writeErr = show(r)
				remaining--
			}
			plan.Advance(part, r.Offset)
		})
		if err := errors.Join(writeErr, out.Flush()); err != nil {
			return err
		}
		if fetches.NumRecords() > 0 || !wanted.Follow && plan.Skip(ctx, cl, wanted.Committed) {
			idle = 0
		} else {
			// Cap the time that one iteration adds. An iteration takes longer only if this process was suspended.
			idle += min(time.Since(asked), recordio.PollTime+recordio.SkipTime)
		}
		switch {
		case remaining == 0 || plan.Complete():
			return nil
		case !wanted.Follow && idle > c.Duration("timeout"):
			return base.Errorf(base.ExitUnreachable, "no record arrived for %v, and the end was not reached: %s",
				c.Duration("timeout"), plan.Missing())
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
			return nil, base.Usagef(`--grep: %v; \Q at its start makes it plain text`, err)
		}
	}
	return func(r *kgo.Record) bool {
		if byKey && (r.Key == nil || !bytes.Equal(r.Key, key)) {
			return false
		}
		return pattern == nil || pattern.Match(r.Value)
	}, nil
}

// refreshInterval is how often --follow looks for new partitions and topics.
const refreshInterval = 3 * time.Second

// topicWatcher adds new topics and partitions to a client's assignment. If a topic is deleted and recreated, it makes
// the client read the new topic from its start, because the client would otherwise wait for the old topic forever. It
// is not safe for concurrent use.
type topicWatcher struct {
	c       *cli.Context
	cl      *kgo.Client
	names   *base.TopicSelector
	known   map[string]map[int32]kgo.Offset
	tracker topicTracker
}

func newTopicWatcher(c *cli.Context, cl *kgo.Client, reads map[string]map[int32]kgo.Offset, names *base.TopicSelector) *topicWatcher {
	known := map[string]map[int32]kgo.Offset{}
	for topic, parts := range reads {
		known[topic] = maps.Clone(parts) // The client owns the original map.
	}
	return &topicWatcher{c, cl, names, known, newTopicTracker(c)}
}

// topicTracker notices when a topic is deleted or replaced by a new topic of the same name, and prints a note about
// that.
type topicTracker struct {
	w       io.Writer
	ids     map[string]kadm.TopicID
	deleted map[string]bool
}

func newTopicTracker(c *cli.Context) topicTracker {
	return topicTracker{w: c.App.ErrWriter, ids: map[string]kadm.TopicID{}, deleted: map[string]bool{}}
}

// recreated reports whether a topic was replaced since the last call.
func (l *topicTracker) recreated(t kadm.TopicDetail) bool {
	id, had := l.ids[t.Topic]
	if errors.Is(t.Err, kerr.UnknownTopicOrPartition) && had && !l.deleted[t.Topic] {
		l.deleted[t.Topic] = true
		fmt.Fprintf(l.w, "balsa: %s was deleted; waiting for it to be recreated\n", t.Topic)
	}
	if t.Err != nil {
		return false
	}
	l.ids[t.Topic], l.deleted[t.Topic] = t.ID, false
	if !had || id == t.ID {
		return false
	}
	fmt.Fprintf(l.w, "balsa: %s was deleted and recreated; reading the new topic\n", t.Topic)
	return true
}

// run calls refresh periodically until ctx ends.
func (f *topicWatcher) run(ctx context.Context) {
	for retry.Sleep(ctx, refreshInterval) == nil {
		f.refresh(ctx)
	}
}

// refresh updates the client's assignment. Call it once before run to record the topic IDs, so that later calls notice
// a recreated topic.
func (f *topicWatcher) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, refreshInterval)
	defer cancel()
	adm := kadm.NewClient(f.cl)
	names, err := f.names.Resolve(ctx, f.cl)
	if err != nil && base.ExitCode(err) != base.ExitNotFound {
		return // The next refresh tries again.
	}
	names = append(slices.Clone(names), slices.Collect(maps.Keys(f.known))...) // Add the known topics, because patterns do not match a deleted topic.
	slices.Sort(names)
	names = slices.Compact(names)
	topics, err := adm.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return
	}
	starts, _ := adm.ListStartOffsets(ctx, names...) // Partial results are enough.
	for _, t := range topics {
		if f.tracker.recreated(t) {
			f.cl.PurgeTopicsFromConsuming(t.Topic)
			delete(f.known, t.Topic)
		}
		if t.Err != nil {
			continue // The topic was deleted, but may be recreated.
		}
		fresh := map[int32]kgo.Offset{}
		for id, o := range starts[t.Topic] {
			if _, known := f.known[t.Topic][id]; !known && id >= 0 && o.Err == nil {
				fresh[id] = kgo.NewOffset().At(o.Offset)
			}
		}
		if len(fresh) == 0 {
			continue
		}
		if f.known[t.Topic] == nil {
			f.known[t.Topic] = map[int32]kgo.Offset{}
		}
		maps.Copy(f.known[t.Topic], fresh)
		f.cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{t.Topic: fresh})
	}
}
