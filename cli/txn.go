package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func txnCommand() *cli.Command {
	return &cli.Command{
		Name: "txn", Usage: "list, describe and abort transactions, find those that hang",
		Subcommands: []*cli.Command{txnListCommand(), txnDescribeCommand(), txnAbortCommand(), txnFindHangingCommand()},
	}
}

func txnListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list transactional ids and the state of their transactions",
		Description: "Examples:\n" +
			"  balsa txn list\n" +
			"  balsa txn list --state Ongoing -o json",
		Flags: clientFlags(
			&cli.StringSliceFlag{Name: "state", Usage: "only in this `STATE` (Empty, Ongoing, PrepareCommit, CompleteAbort, ...); may be given several times"},
			outputFlag(),
		),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			return withKadm(c, func(ctx context.Context, adm *kadm.Client) error {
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
				return errors.Join(show(c, rows, []string{"TRANSACTIONAL ID", "STATE", "PRODUCER", "COORDINATOR"}, table), err)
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
		Description: "Examples:\n" +
			"  balsa txn describe billing-1\n" +
			"  balsa txn describe billing-1 -o json | jq '.[0].partitions'",
		Flags: clientFlags(outputFlag()),
		Action: func(c *cli.Context) error {
			ids, err := arguments(c, 1, -1, "TRANSACTIONAL-ID")
			if err != nil {
				return err
			}
			return withKadm(c, func(ctx context.Context, adm *kadm.Client) error {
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
				return errors.Join(append(failures, showBlocks(c, all, printTxn))...)
			})
		},
	}
}

func printTxn(w io.Writer, d describedTxn) error {
	_, err := fmt.Fprintf(w, "transaction %s  %s  producer %d, epoch %d  timeout %s  coordinator %d\n", oneLine(d.ID), d.State, d.Producer, d.Epoch,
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
	for _, t := range sortedKeys(set) {
		for _, p := range sortedKeys(set[t]) {
			names = append(names, fmt.Sprintf("%s:%d", t, p))
		}
	}
	return names
}

func txnError(id string, err error) error {
	if err == nil || errors.Is(err, kerr.TransactionalIDNotFound) {
		return errorf(exitNotFound, "there is no transactional id %s", id)
	}
	return operations.BrokerError("transaction "+id, err, "")
}
