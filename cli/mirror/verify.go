package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

func verifyCommand() *cli.Command {
	return &cli.Command{
		Name: "verify", Usage: "compare every record with the source", ArgsUsage: "MIRROR",
		Description: `One broker reads both clusters, and compares the offset, key, value, headers and timestamp of
each record, and the outcome of each transaction. Clients can keep running. Records that the source has deleted, or
that compaction has removed on one side, are not differences, but each key of a compacted topic must have the same
last value. Promoted topics are compared up to their promotion.

The command needs READ on the topics in this cluster. It exits with 6 if there is a difference or the status lists
something as missing, and with 1 if a partition could not be compared.

Examples:
  balsa mirror verify old
  balsa mirror verify old --topics orders -o json`,
		Flags: base.APIFlags(topicsFlag(), base.OutputFlag(), &cli.DurationFlag{
			Name: "timeout", DefaultText: "no limit", Usage: "cancel the comparison and exit with 1 after this time",
		}),
		Action: verify,
	}
}

func verify(c *cli.Context) error {
	v, err := base.CallAPI(c, func(client api.Client) (*api.Verification, error) {
		v, err := client.StartVerification(c.Context, c.Args().First(), topicsOf(c))
		if err != nil {
			return nil, err
		}
		return followVerification(c, client, v)
	})
	if err != nil {
		return classify(err)
	}
	if err := base.ShowText(c, v, func(w io.Writer) error { return printVerification(w, v) }); err != nil {
		return err
	}
	missing := slices.IndexFunc(v.LeftOut, api.MirrorNotice.IsMissing)
	switch {
	case v.DifferenceCount > 0:
		return base.Errorf(base.ExitUnhealthy, "the copy differs from the source; to copy a topic again, run %s",
			suggest(c, "reset", "--topics", v.Differences[0].Topic))
	case missing >= 0:
		return base.Errorf(base.ExitUnhealthy, "the mirror does not copy %s %s; see %s",
			v.LeftOut[missing].Kind, humanize.Name(v.LeftOut[missing].Name), suggest(c, "status"))
	case v.ErrorCount > 0:
		return fmt.Errorf("%s could not be compared", humanize.Plural(v.ErrorCount, "partition"))
	}
	return nil
}

// followVerification shows the progress until a verification is done. It cancels the verification when it returns.
func followVerification(c *cli.Context, client api.Client, v *api.Verification) (*api.Verification, error) {
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), 2*time.Second)
		defer cancel()
		_, _ = client.CancelVerification(ctx, v) // Otherwise the broker abandons it after a minute.
	}()
	line := newProgressLine(c)
	defer line.clear()
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	const patience = time.Minute
	began := time.Now()
	for answered := began; !v.Done; {
		line.show(verificationProgress(v, time.Since(began)))
		next, err := client.PollVerification(ctx, v)
		switch {
		case err == nil:
			v, answered = next, time.Now()
		case ctx.Err() != nil && c.Context.Err() == nil:
			return nil, base.Errorf(base.ExitFailed, "the comparison was cancelled after %s", c.Duration("timeout"))
		case ctx.Err() != nil || !isTemporary(err) || time.Since(answered) > patience:
			return nil, err
		default:
			_ = retry.Sleep(ctx, time.Second) // The next poll reports the end of ctx.
		}
	}
	return v, nil
}

func verificationProgress(v *api.Verification, took time.Duration) string {
	if v.Compared == 0 || took < time.Second {
		return "reading the offsets of " + humanize.Plural(v.Partitions, "partition")
	}
	left := time.Duration(min(took.Seconds()*float64(v.Offsets-v.Compared)/float64(v.Compared), 1e9)) * time.Second
	return fmt.Sprintf("%s  %s/s, %s left", operations.ProgressBar(min(v.Compared, v.Offsets), v.Offsets),
		humanize.Bytes(int64(float64(v.Bytes)/took.Seconds())), left)
}

var differenceTexts = map[api.DifferenceKind]string{
	api.RecordChanged:  "the record differs",
	api.RecordMissing:  "only the source has the record",
	api.RecordExtra:    "only this cluster has the record",
	api.OutcomeChanged: "the transaction is committed on only one side",
}

func printVerification(w io.Writer, v *api.Verification) error {
	fmt.Fprintf(w, "%s in %s, %s\n", humanize.Plural(int(v.Records), "equal record"),
		humanize.Plural(v.Partitions-v.ErrorCount, "partition"), humanize.Plural(int(v.DifferenceCount), "difference"))
	var skipped []string
	for _, part := range []struct {
		offsets int64
		why     string
	}{{v.NotCopied, "not copied"}, {v.Deleted, "deleted on one side"}, {v.Open, "after an open transaction"}} {
		if part.offsets > 0 {
			skipped = append(skipped, fmt.Sprintf("%d %s", part.offsets, part.why))
		}
	}
	if len(skipped) > 0 {
		fmt.Fprintln(w, "offsets that were not compared: "+strings.Join(skipped, ", "))
	}
	if !v.LeftOutKnown {
		fmt.Fprintln(w, base.WrapText(operations.GapsUnknown, base.PageWidth, ""))
	}
	var rows, failures [][]string
	for _, d := range v.Differences {
		rows = append(rows,
			[]string{d.Topic, strconv.Itoa(int(d.Partition)), offsetText(d.Offset), differenceTexts[d.Kind]})
	}
	for _, e := range v.Errors {
		failures = append(failures, []string{e})
	}
	return errors.Join(
		printLeftOut(w, v.LeftOut), printRows(w, []string{"TOPIC", "PARTITION", "OFFSET", "DIFFERENCE"}, rows),
		printRows(w, []string{"NOT COMPARED"}, failures),
	)
}
