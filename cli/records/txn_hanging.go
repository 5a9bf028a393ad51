package records

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// openTransactions returns the producers that have an open transaction in these partitions. If it also returns an
// error, the list is incomplete.
func openTransactions(ctx context.Context, adm operations.Client, set kadm.TopicsSet) ([]kadm.DescribedProducer, error) {
	described, err := adm.DescribeProducers(ctx, set)
	if err != nil && len(described) == 0 {
		return nil, err
	}
	var open []kadm.DescribedProducer
	failures := []error{err} // err reports brokers that did not respond.
	for _, p := range described.SortedPartitions() {
		if p.Err != nil {
			failures = append(failures, operations.BrokerError(fmt.Sprintf("%s:%d", p.Topic, p.Partition), p.Err, p.ErrMessage))
		}
	}
	for _, p := range described.SortedProducers() {
		if p.CurrentTxnStartOffset >= 0 {
			open = append(open, p)
		}
	}
	return open, errors.Join(failures...)
}

func txnFindHangingCommand() *cli.Command {
	return &cli.Command{
		Name: "find-hanging", Usage: "find open transactions that are unknown to their coordinator",
		ArgsUsage: "[TOPIC[:PARTITION]...]",
		Description: `A transaction hangs if it has been open in a partition for longer than the maximum timeout and
its coordinator has no record of it. Consumers with read_committed cannot read past it. The command exits with 6 if it
finds any.

Examples:
  balsa txn find-hanging
  balsa txn find-hanging orders --max-transaction-timeout 1h`,
		Flags: base.ClientFlags(
			&cli.DurationFlag{
				Name: "max-transaction-timeout", Value: 15 * time.Minute,
				Usage: "the brokers' transaction.max.timeout.ms; younger transactions are ignored",
			},
			base.OutputFlag(),
		),
		Action: txnFindHanging,
	}
}

// HangingTxn is an open transaction that no coordinator knows, so that it never ends.
type HangingTxn struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Producer  int64  `json:"producer_id"`
	Epoch     int16  `json:"producer_epoch"`
	Start     int64  `json:"start_offset"`
	LastWrite string `json:"last_write"`
}

func txnFindHanging(c *cli.Context) error {
	var set kadm.TopicsSet
	var topics []string
	for _, a := range c.Args().Slice() {
		topic, part, err := operations.TopicPartition(a)
		if err != nil {
			return err
		}
		if part >= 0 {
			set.Add(topic, part)
		} else {
			topics = append(topics, topic)
		}
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if len(topics) > 0 || len(set) == 0 {
			details, err := adm.ListTopicsWithInternal(ctx, topics...)
			if err != nil {
				return err
			}
			for _, d := range details.Sorted() {
				if d.Err != nil {
					return operations.BrokerError(d.Topic, d.Err, "")
				}
				for _, p := range d.Partitions.Sorted() {
					set.Add(d.Topic, p.Partition)
				}
			}
		}
		open, err := openTransactions(ctx, adm, set)
		if err != nil && len(open) == 0 {
			return err
		}
		before := time.Now().Add(-c.Duration("max-transaction-timeout"))
		open = slices.DeleteFunc(open, func(p kadm.DescribedProducer) bool { return time.UnixMilli(p.LastTimestamp).After(before) })
		hanging, herr := findHanging(ctx, adm, open)
		err = errors.Join(err, herr)
		var rows [][]string
		for _, h := range hanging {
			rows = append(rows, []string{
				h.Topic, strconv.Itoa(int(h.Partition)), strconv.FormatInt(h.Producer, 10), strconv.Itoa(int(h.Epoch)), strconv.FormatInt(h.Start, 10), h.LastWrite,
				fmt.Sprintf("balsa txn abort --partition %s:%d --producer %d", h.Topic, h.Partition, h.Producer),
			})
		}
		err = errors.Join(base.Show(c, hanging, []string{"TOPIC", "PARTITION", "PRODUCER", "EPOCH", "START", "LAST WRITE", "TO ABORT IT"}, rows), err)
		if err == nil && len(hanging) > 0 {
			err = base.Errorf(base.ExitUnhealthy, "%s without a coordinator", humanize.Plural(len(hanging), "transaction"))
		}
		return err
	})
}

// findHanging returns those open transactions for which no coordinator lists the partition as part of the producer's
// transaction.
func findHanging(ctx context.Context, adm operations.Client, open []kadm.DescribedProducer) ([]HangingTxn, error) {
	hanging := []HangingTxn{}
	if len(open) == 0 {
		return hanging, nil
	}
	var producers []int64
	for _, p := range open {
		producers = append(producers, p.ProducerID)
	}
	slices.Sort(producers)
	listed, err := adm.ListTransactions(ctx, slices.Compact(producers), nil)
	if err != nil {
		return hanging, err // a coordinator that did not answer may know the transaction
	}
	known := map[int64]kadm.TopicsSet{}
	if ids := base.SortedKeys(listed); len(ids) > 0 {
		described, err := adm.DescribeTransactions(ctx, ids...)
		if err != nil {
			return hanging, err
		}
		for _, d := range described {
			if d.Err != nil {
				return hanging, txnError(d.TxnID, d.Err)
			}
			known[d.ProducerID] = d.Topics
		}
	}
	for _, p := range open {
		if t, ok := known[p.ProducerID]; ok && t.Lookup(p.Topic, p.Partition) {
			continue
		}
		hanging = append(hanging, HangingTxn{
			p.Topic, p.Partition, p.ProducerID, p.ProducerEpoch, p.CurrentTxnStartOffset, time.UnixMilli(p.LastTimestamp).UTC().Format(time.RFC3339),
		})
	}
	return hanging, nil
}
