package records

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/queue/message"
)

func ConsumeCommand() *cli.Command {
	return &cli.Command{
		Name: "consume", Usage: "print the records of topics", ArgsUsage: "TOPIC...",
		Description: `Prints the existing records and stops, unless --follow is given. TOPIC may be a quoted pattern
such as 'orders-*', or a regular expression with --regex. On a terminal, control characters in records are escaped; a
file or pipe gets the exact bytes. With --group, records that a filter skips are committed too, and --from applies
only to topics in which the group has no offset.

With --decode, keys and values that have a registered schema are printed as JSON, and --key and --grep match that JSON.
Other records are printed unchanged.

Examples:
  balsa consume orders
  balsa consume orders payments --follow --from end
  balsa consume orders --from @2024-05-01T12:00:00Z --count 10
  balsa consume orders --from @2h --until @1h  # from two hours to one hour ago
  balsa consume orders --from @15m --partition 0,3
  balsa consume orders --last 10 --follow
  balsa consume orders --decode | jq .amount  # Avro or Protobuf as JSON
  balsa consume orders --key customer-7 --header source=shop
  balsa consume orders --grep '(?i)refund' --count 10
  balsa consume orders --group billing --follow  # commits what it prints
  balsa consume jobs --share-group workers --follow  # each record is delivered to one member
  balsa consume orders --from -5 --format '%p:%o %k=%v\n'  # the last five records of each partition
  balsa consume orders -o json > orders.json  # for produce --input json

--format accepts %t (topic), %p (partition), %o (offset), %k (key), %v (value), %d (timestamp, or formatted as in
%d{go[2006-01-02T15:04:05Z]}), %h{%k=%v } (headers), %K and %V (key and value size), %e (leader epoch), %% (percent
sign), \n and \t. For binary data, %v{hex} and %v{base64} encode the value, and %k{hex} and %k{base64} the key.
With kcat's %s, %S, %R or plain %h, the whole format has kcat's meaning. --format json is the same as -o json.`,
		Flags: base.ClientFlags(
			&cli.StringFlag{
				Name: "from", Aliases: []string{"offset"}, Value: "start",
				Usage: "start, end, an `OFFSET`, -N (the last N of each partition) or @TIME (RFC 3339, Unix time, or " +
					"15m for 15 minutes ago)",
			},
			&cli.IntFlag{
				Name: "last",
				Usage: "only the last `N` matching records of all partitions together; offsets decide within a " +
					"partition, and timestamps between partitions",
			},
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
			&cli.StringSliceFlag{
				Name: "header", Aliases: []string{"H"}, KeepSpace: true,
				Usage: "only records with the header `KEY=VALUE`, or with KEY and any value",
			},
			base.RegexFlag(),
			&cli.Int64Flag{Name: "count", Aliases: []string{"n"}, Usage: "stop after `N` records"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "wait for new records"},
			&cli.StringFlag{Name: "format", Value: `%v\n`, Usage: "format string for each record"},
			&cli.StringFlag{
				Name: "key-separator", Aliases: []string{"K"}, Usage: "print the key and this `TEXT` before each value",
			},
			&cli.StringFlag{
				Name: "delimiter", Aliases: []string{"D"}, DefaultText: `\n`,
				Usage: "print this `TEXT` after each value",
			},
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
			&cli.BoolFlag{Name: "read-committed", Value: true, Usage: "skip records of aborted or open transactions"},
			recordio.DecodeFlag(), recordio.SchemaContextFlag(), base.OutputFlag(),
		),
		Action: func(c *cli.Context) error { return explainFollowJSON(c, consume(c)) },
	}
}

// consumeFlags reads and checks the flags that need no broker.
func consumeFlags(c *cli.Context, decoder *recordio.Decoder) (r recordio.ReadRange, err error) {
	r = recordio.ReadRange{Partitions: c.IntSlice("partition"), Follow: c.Bool("follow"), Committed: c.Bool("read-committed")}
	if r.From, err = recordio.ReadPosition(c, "from"); err != nil {
		return r, err
	}
	if r.Until, err = recordio.ReadPosition(c, "until"); err != nil {
		return r, err
	}
	if r.Selects, err = recordFilter(c, decoder); err != nil {
		return r, err
	}
	switch {
	case r.Until.Kind == recordio.AtStart, r.Until.Kind == recordio.AtLast:
		return r, base.Usagef("--until must be end, an offset or @TIME, not %q", c.String("until"))
	case r.Until.Kind == recordio.AtTime && r.From.Kind == recordio.AtTime && r.Until.Value <= r.From.Value:
		return r, base.Usagef("--until must be after --from")
	case c.IsSet("count") && c.Int64("count") <= 0:
		return r, base.Usagef("--count must be at least 1")
	case c.IsSet("last") && c.Int("last") <= 0:
		return r, base.Usagef("--last must be at least 1")
	case c.IsSet("last") && (c.IsSet("group") || c.IsSet("share-group") || c.IsSet("count")):
		return r, base.Usagef("--last cannot be combined with --group, --share-group or --count")
	case c.IsSet("last") && r.Follow && c.IsSet("until"):
		return r, base.Usagef("--last can be combined with --follow or --until, but not with both")
	case c.IsSet("group-protocol") && !c.IsSet("group"):
		return r, base.Usagef("--group-protocol needs --group")
	case c.IsSet("until") && c.IsSet("group"):
		return r, base.Usagef("--until and --group cannot be combined: the group continues at its committed offsets")
	case r.Until.Kind == recordio.AtOffset && r.From.Kind == recordio.AtOffset && r.Until.Value <= r.From.Value:
		base.Notef(c, "warning: the range is empty, because --until is not after --from")
	case c.IsSet("until") && r.Until.Kind == recordio.AtEnd && r.Follow:
		base.Notef(c, "warning: --until end has no effect with --follow")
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

// explainFollowJSON adds a hint for rpk's -f json, which here follows a topic named json.
func explainFollowJSON(c *cli.Context, err error) error {
	if base.ExitCode(err) == base.ExitNotFound && c.Bool("follow") && slices.Contains(c.Args().Slice(), "json") {
		return fmt.Errorf("%w; -f means --follow, and -o json prints JSON", err)
	}
	return err
}

func consume(c *cli.Context) error {
	if _, err := base.ConnectorOf(c); err != nil { // Client properties may set flags.
		return err
	}
	args := c.Args().Slice()
	decoder := recordio.NewDecoder(c)
	defer decoder.Close()
	wanted, err := consumeFlags(c, decoder)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(recordio.RecordWriter(c), 64<<10)
	show, err := recordio.RecordPrinter(c, out, decoder)
	if err != nil {
		return err
	}
	names, err := operations.NewTopicSelector(args, c.Bool("regex"))
	if err != nil {
		return err
	}
	if c.IsSet("share-group") {
		return consumeShared(c, names, wanted.From, warnOfTransactions(c, show), out)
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
	printNotes(c, plan.Notes)
	if c.IsSet("last") {
		records, err := plan.Last(c.Context, cl, wanted, c.Int("last"), c.Duration("timeout"))
		for i := 0; i < len(records) && err == nil; i++ {
			err = show(records[i])
		}
		if err := errors.Join(err, out.Flush()); err != nil || !wanted.Follow {
			return err
		}
	}
	if len(plan.Starts) == 0 && plan.Ends != nil {
		return nil
	}
	return printPlanned(c, cl, plan, wanted, names, show, out)
}

// warnOfTransactions wraps show, and warns at the first record of a transaction, whose outcome is not known yet.
func warnOfTransactions(c *cli.Context, show func(*kgo.Record) error) func(*kgo.Record) error {
	warned := false
	return func(r *kgo.Record) error {
		if r.Attrs.IsTransactional() && !warned {
			warned = true
			base.Notef(c, "warning: %s has transactions, so the output can include aborted records, unless the group "+
				"has share.isolation.level=read_committed", r.Topic)
		}
		return show(r)
	}
}

// printNotes prints the first notes about partitions, and counts the others.
func printNotes(c *cli.Context, notes []string) {
	const most = 5
	slices.Sort(notes)
	for _, note := range notes[:min(len(notes), most)] {
		base.Notef(c, "%s", note)
	}
	if len(notes) > most {
		base.Notef(c, "the range also differs in %s", humanize.Plural(len(notes)-most, "other partition"))
	}
}

// printPlanned prints the records of a plan until its end, --count or an interruption.
func printPlanned(c *cli.Context, cl *kgo.Client, plan *recordio.ReadPlan, wanted recordio.ReadRange, names *operations.TopicSelector, show func(*kgo.Record) error, out *bufio.Writer) error {
	ctx := c.Context
	if !wanted.Deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, wanted.Deadline)
		defer cancel()
	}
	cl.AddConsumePartitions(plan.Starts)
	if plan.Ends == nil {
		f := newTopicWatcher(c, cl, plan.Starts, names, wanted)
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
			return fmt.Errorf("%w; the end was not reached: %s", context.Cause(c.Context), plan.Missing())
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
		if err := cmp.Or(writeErr, out.Flush()); err != nil {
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

// recordFilter returns a function that reports whether a record passes --key, --header and --grep.
func recordFilter(c *cli.Context, decoder *recordio.Decoder) (func(*kgo.Record) bool, error) {
	key, byKey := []byte(c.String("key")), c.IsSet("key")
	var pattern *regexp.Regexp
	if c.IsSet("grep") {
		var err error
		if pattern, err = regexp.Compile(c.String("grep")); err != nil {
			return nil, base.Usagef(`--grep: %v; \Q at its start makes it plain text`, err)
		}
	}
	headers := c.StringSlice("header")
	return func(r *kgo.Record) bool {
		if slices.ContainsFunc(headers, func(wanted string) bool { return !hasHeader(r, wanted) }) {
			return false
		}
		if byKey && (r.Key == nil || !hasKey(decoder, r, key)) {
			return false
		}
		return pattern == nil || pattern.Match(decoder.Value(r).Or(r.Value))
	}, nil
}

// hasHeader looks for a header that is given as KEY=VALUE or KEY.
func hasHeader(r *kgo.Record, wanted string) bool {
	key, value, byValue := strings.Cut(wanted, "=")
	return slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool {
		return h.Key == key && (!byValue || (h.Value != nil && string(h.Value) == value))
	})
}

// hasKey compares the key as it is printed. The quotes around a decoded string are optional.
func hasKey(decoder *recordio.Decoder, r *kgo.Record, key []byte) bool {
	decoded := decoder.Key(r)
	if bytes.HasPrefix(decoded.JSON, []byte(`"`)) {
		var s string
		if json.Unmarshal(decoded.JSON, &s) == nil && s == string(key) {
			return true
		}
	}
	var firstHeader string
	if len(r.Headers) > 0 {
		firstHeader = r.Headers[0].Key
	}
	return message.HasKey(decoded.Or(r.Key), firstHeader, key)
}
