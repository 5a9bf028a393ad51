package records

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/retry"
)

func TxnCommand() *cli.Command {
	return &cli.Command{
		Name: "txn", Usage: "list, describe and abort transactions, and find hanging ones",
		Subcommands: []*cli.Command{txnListCommand(), txnDescribeCommand(), txnAbortCommand(), txnFindHangingCommand()},
	}
}

func txnListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list transactional IDs and their state",
		Description: `Examples:
  balsa txn list
  balsa txn list --state Ongoing -o json`,
		Flags: base.ClientFlags(
			&cli.StringSliceFlag{
				Name: "state", Usage: "only in this `STATE`, such as Empty, Ongoing, PrepareCommit or CompleteAbort",
			},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				listed, err := adm.ListTransactions(ctx, nil, c.StringSlice("state"))
				type row struct {
					ID          string `json:"transactional_id"`
					State       string `json:"state"`
					Producer    int64  `json:"producer_id"`
					Coordinator int32  `json:"coordinator"`
				}
				rows, table := []row{}, [][]string(nil)
				for _, t := range listed.Sorted() {
					rows = append(rows, row{t.TxnID, t.State, t.ProducerID, t.Coordinator})
					table = append(table, []string{t.TxnID, t.State, strconv.FormatInt(t.ProducerID, 10), strconv.Itoa(int(t.Coordinator))})
				}
				return errors.Join(base.Show(c, rows, []string{"TRANSACTIONAL ID", "STATE", "PRODUCER", "COORDINATOR"}, table), err)
			})
		},
	}
}

// describedTxn is a transaction as txn describe prints it.
type describedTxn struct {
	ID          string   `json:"transactional_id"`
	State       string   `json:"state"`
	Producer    int64    `json:"producer_id"`
	Epoch       int16    `json:"producer_epoch"`
	TimeoutMs   int32    `json:"timeout_ms"`
	Started     string   `json:"started,omitempty"` // RFC 3339
	Coordinator int32    `json:"coordinator"`
	Partitions  []string `json:"partitions"`
}

func txnDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Usage: "show transactions: producer, timeout, start and partitions", ArgsUsage: "TRANSACTIONAL-ID...",
		Description: `Examples:
  balsa txn describe billing-1
  balsa txn describe billing-1 -o json | jq '.[0].partitions'`,
		Flags: base.ClientFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			ids := c.Args().Slice()
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				described, err := adm.DescribeTransactions(ctx, ids...)
				if err != nil && len(described) == 0 {
					return err
				}
				all, failures := []describedTxn{}, []error(nil)
				for _, id := range ids {
					t, ok := described[id]
					if !ok || t.Err != nil {
						failures = append(failures, txnError(id, t.Err))
						continue
					}
					d := describedTxn{
						ID: id, State: t.State, Producer: t.ProducerID, Epoch: t.ProducerEpoch, TimeoutMs: t.TimeoutMillis, Coordinator: t.Coordinator,
						Partitions: partitionNames(t.Topics),
					}
					if t.StartTimestamp >= 0 {
						d.Started = time.UnixMilli(t.StartTimestamp).UTC().Format(time.RFC3339)
					}
					all = append(all, d)
				}
				return errors.Join(append(failures, base.ShowBlocks(c, all, printTxn))...)
			})
		},
	}
}

func printTxn(w io.Writer, d describedTxn) error {
	_, err := fmt.Fprintf(w, "transaction %s  %s  producer %d, epoch %d  timeout %s  coordinator %d\n", base.OneLine(d.ID), d.State, d.Producer, d.Epoch,
		time.Duration(d.TimeoutMs)*time.Millisecond, d.Coordinator)
	if d.Started != "" {
		fmt.Fprintf(w, "started %s\n", d.Started)
	}
	if len(d.Partitions) > 0 {
		fmt.Fprintf(w, "partitions %s\n", strings.Join(d.Partitions, " "))
	}
	return err
}

func partitionNames(set kadm.TopicsSet) []string {
	names := []string{}
	for _, t := range base.SortedKeys(set) {
		for _, p := range base.SortedKeys(set[t]) {
			names = append(names, fmt.Sprintf("%s:%d", t, p))
		}
	}
	return names
}

func txnError(id string, err error) error {
	if err == nil || errors.Is(err, kerr.TransactionalIDNotFound) {
		return base.Errorf(base.ExitNotFound, "there is no transactional id %s", id)
	}
	return operations.BrokerError("transaction "+id, err, "")
}

func txnAbortCommand() *cli.Command {
	return &cli.Command{
		Name: "abort", Usage: "abort a transaction", ArgsUsage: "[TRANSACTIONAL-ID]",
		Description: `With a transactional ID, aborts its open transaction and fences the producer, whose next
request fails.

A hanging transaction is unknown to every coordinator. Abort it in one partition with --partition and --producer, using
the values that balsa txn find-hanging prints.

Examples:
  balsa txn abort billing-1
  balsa txn abort --partition orders:3 --producer 4711`,
		Flags: base.ClientFlags(
			&cli.StringFlag{Name: "partition", Aliases: []string{"p"}, Usage: "`TOPIC:PARTITION` in which a transaction hangs"},
			&cli.Int64Flag{
				Name: "producer", Value: -1, DefaultText: "none", Usage: "producer `ID` of the hanging transaction",
			},
			base.YesFlag(), base.DryRunFlag(),
			base.OutputFlag(),
		),
		Action: txnAbort,
	}
}

func txnAbort(c *cli.Context) error {
	args := c.Args().Slice()
	byID := len(args) == 1
	inPartition := c.IsSet("partition") || c.IsSet("producer")
	if byID == inPartition || (!byID && (!c.IsSet("partition") || c.Int64("producer") < 0)) {
		return base.Usagef("txn abort needs a TRANSACTIONAL-ID, or --partition and --producer")
	}
	txn, ok, err := confirmAbort(c)
	if !ok {
		return err
	}
	result := struct {
		ID        string `json:"transactional_id,omitempty"`
		Partition string `json:"partition,omitempty"`
		Producer  int64  `json:"producer_id"`
		Status    string `json:"status"`
	}{Status: "aborted"}
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) (err error) {
		if byID {
			if base.ShouldPrompt(c) { // The transaction may have ended during the question.
				if txn, err = findTransaction(ctx, adm, args[0]); err != nil {
					return err
				}
			}
			result.ID = args[0]
			result.Producer, result.Status, err = abortByID(ctx, adm, txn)
			return err
		}
		result.Partition, result.Producer = c.String("partition"), c.Int64("producer")
		return abortHanging(ctx, adm, result.Partition, result.Producer)
	})
	if err != nil {
		return err
	}
	return base.ShowText(c, result, func(w io.Writer) error {
		if byID {
			_, err = fmt.Fprintf(w, "%s: %s, producer %d is fenced\n", result.ID, result.Status, result.Producer)
		} else {
			_, err = fmt.Fprintf(w, "%s: the transaction of producer %d is aborted\n", result.Partition, result.Producer)
		}
		return err
	})
}

// confirmAbort checks that the transaction exists, and then shows a preview or asks.
func confirmAbort(c *cli.Context) (txn kadm.DescribedTransaction, ok bool, err error) {
	id, producer := c.Args().First(), c.Int64("producer")
	effect := "this aborts any open transaction of " + id + ", and fences its producer"
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) (err error) {
		if id != "" {
			txn, err = findTransaction(ctx, adm, id)
			return err
		}
		effect = fmt.Sprintf("this aborts the transaction of producer %d in %s", producer, c.String("partition"))
		_, err = findOpenProducer(ctx, adm, c.String("partition"), producer)
		return err
	})
	if err == nil {
		ok, err = base.PreviewOrConfirm(c, effect)
	}
	return txn, ok, err
}

func findTransaction(ctx context.Context, adm operations.Client, id string) (t kadm.DescribedTransaction, err error) {
	described, err := adm.DescribeTransactions(ctx, id)
	if err != nil && len(described) == 0 {
		return t, err
	}
	t, ok := described[id]
	if !ok || t.Err != nil {
		return t, txnError(id, t.Err)
	}
	return t, nil
}

// findOpenProducer returns a producer that has an open transaction in the partition with the name TOPIC:PARTITION.
func findOpenProducer(ctx context.Context, adm operations.Client, name string, id int64,
) (p kadm.DescribedProducer, err error) {
	topic, part, err := operations.TopicPartition(name)
	if err != nil || part < 0 {
		return p, base.Usagef("--partition must be TOPIC:PARTITION, not %q", name)
	}
	open, err := openTransactions(ctx, adm, kadm.TopicsSet{topic: {part: {}}})
	if err != nil {
		return p, err
	}
	i := slices.IndexFunc(open, func(d kadm.DescribedProducer) bool { return d.ProducerID == id })
	if i < 0 {
		return p, base.Errorf(base.ExitNotFound, "producer %d has no open transaction in %s", id, name)
	}
	return open[i], nil
}

// abortByID asks the coordinator for a new epoch of a transactional id. That aborts an open transaction and fences its
// producer.
func abortByID(ctx context.Context, adm operations.Client, t kadm.DescribedTransaction,
) (producer int64, status string, err error) {
	id := t.TxnID
	switch {
	case t.State == "PrepareCommit": // the commit is decided, and its markers are being written
		status = "committed"
	case t.State == "Ongoing", strings.HasPrefix(t.State, "Prepare"):
		status = "aborted"
	default:
		status = "no transaction was open"
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &id, max(t.TimeoutMillis, 1)
	req.ProducerID, req.ProducerEpoch = -1, -1
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for {
		resp, err := req.RequestWith(ctx, adm.Kafka)
		if err != nil {
			return 0, "", err
		}
		err = kerr.ErrorForCode(resp.ErrorCode)
		if err == nil {
			return resp.ProducerID, status, nil
		}
		if !errors.Is(err, kerr.ConcurrentTransactions) && !kerr.IsRetriable(err) {
			return 0, "", txnError(id, err)
		}
		// The transaction is ending. Check whether its producer committed it just before this request.
		now, err := adm.DescribeTransactions(ctx, id)
		if err == nil && status == "aborted" && strings.HasSuffix(now[id].State, "Commit") {
			status = "committed"
		}
		if err := backoff.Wait(ctx); err != nil {
			return 0, "", err
		}
	}
}

// abortHanging writes an abort marker to one partition. The marker uses the producer epoch and coordinator epoch that
// the partition has recorded for the producer.
func abortHanging(ctx context.Context, adm operations.Client, name string, producer int64) error {
	p, err := findOpenProducer(ctx, adm, name, producer)
	if err != nil {
		return err
	}
	answers, err := adm.WriteTxnMarkers(ctx, kadm.TxnMarkers{
		ProducerID: producer, ProducerEpoch: p.ProducerEpoch, CoordinatorEpoch: max(p.CoordinatorEpoch, 0),
		Topics: kadm.TopicsSet{p.Topic: {p.Partition: {}}},
	})
	if err != nil {
		return err
	}
	if a := answers[producer].Topics[p.Topic].Partitions[p.Partition]; a.Err != nil {
		return operations.BrokerError(name, a.Err, "")
	}
	return nil
}
