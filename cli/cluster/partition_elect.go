package cluster

import (
	"cmp"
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
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

func partitionElectCommand() *cli.Command {
	return &cli.Command{
		Name: "elect-leader", Usage: "move leadership to the preferred replicas", ArgsUsage: "[TOPIC[:PARTITION]...]",
		Description: `The preferred replica is the first in a partition's replica list. It becomes the leader if it
is in sync. Without arguments, the command applies to all topics.

Examples:
  balsa partition elect-leader
  balsa partition elect-leader orders:3,4 'logs-*'`,
		Flags: base.ClientFlags(base.RegexFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				names, err := operations.MatchPartitions(ctx, adm, c.Args().Slice(), c.Bool("regex"))
				if err != nil {
					return err
				}
				var set kadm.TopicsSet
				for _, a := range names {
					topic, part, err := operations.TopicPartition(a)
					if err != nil {
						return err
					}
					if part >= 0 {
						set.Add(topic, part)
						continue
					}
					details, err := adm.ListTopicsWithInternal(ctx, topic)
					if err != nil {
						return err
					}
					if d := details[topic]; d.Err != nil {
						return operations.BrokerError(topic, d.Err, "")
					}
					for p := range details[topic].Partitions {
						set.Add(topic, p)
					}
				}
				return electLeaders(ctx, c, adm, set, "leads already")
			})
		},
	}
}

// electLeaders elects the preferred replicas, and prints the results. A partition that needs no election gets the
// status ifLeading.
func electLeaders(
	ctx context.Context, c *cli.Context, adm operations.Client, set kadm.TopicsSet, ifLeading string,
) error {
	results, err := adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
	if err != nil {
		return err
	}
	type result struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Status    string `json:"status"`
	}
	list, failures := []result{}, []error(nil)
	for topic, parts := range results {
		for p, r := range parts {
			out := result{topic, p, "elected"}
			switch {
			case errors.Is(r.Err, kerr.ElectionNotNeeded):
				out.Status = ifLeading
			case r.Err != nil:
				out.Status = "failed"
				failures = append(failures, operations.BrokerError(fmt.Sprintf("%s:%d", topic, p), r.Err, r.ErrMessage))
			}
			list = append(list, out)
		}
	}
	slices.SortFunc(list, func(a, b result) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	err = base.ShowText(c, list, func(w io.Writer) error {
		var rows [][]string
		for _, r := range list {
			rows = append(rows, []string{r.Topic, strconv.Itoa(int(r.Partition)), r.Status})
		}
		if len(rows) == 0 {
			_, err := fmt.Fprintln(w, "every preferred replica leads already")
			return err
		}
		return base.PrintTable(w, []string{"TOPIC", "PARTITION", "PREFERRED LEADER"}, rows)
	})
	return errors.Join(append(failures, err)...)
}

// transferLeadership elects a partition's new preferred replica. It retries for a few seconds, for two reasons: the
// leader answers that no election is needed until it learns the new replica order, and the partition is briefly
// leaderless. If the time runs out, it returns nil; the caller runs another election, which reports any remaining
// problem.
func transferLeadership(ctx context.Context, adm operations.Client, m *operations.Move, set kadm.TopicsSet) error {
	for until := time.Now().Add(5 * time.Second); time.Now().Before(until); {
		details, err := adm.ListTopicsWithInternal(ctx, m.Topic)
		if err != nil {
			return err
		}
		if details[m.Topic].Partitions[m.Partition].Leader == m.To[0] {
			return nil
		}
		if _, err := adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, set); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func partitionTransferCommand() *cli.Command {
	return &cli.Command{
		Name: "transfer-leader", Usage: "move a partition's leadership to a given replica",
		ArgsUsage: "TOPIC:PARTITION",
		Description: `The replica also becomes the preferred replica, so that it keeps the leadership.

Examples:
  balsa partition transfer-leader orders:3 --to 2`,
		Flags: base.ClientFlags(
			&cli.IntFlag{Name: "to", Value: -1, Required: true, Usage: "`BROKER` that should lead"}, base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			topic, part, err := operations.TopicPartition(args[0])
			if err != nil {
				return err
			}
			if part < 0 || operations.IsPattern(topic) {
				return base.Usagef("%q is not TOPIC:PARTITION", args[0])
			}
			to, err := base.Int32(c, "to")
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				plan, err := (&operations.MoveRequest{Partitions: args, To: []int32{to}}).Select(ctx, adm)
				if err != nil {
					return err
				}
				m := &plan[0]
				i := slices.Index(m.From, to)
				if i < 0 {
					return fmt.Errorf("broker %d holds no replica of %s, which is on %s", to, m.Name(), humanize.Ints(m.From))
				}
				if m.InProgress() {
					return fmt.Errorf("%s is being reassigned; transfer its leadership after the reassignment "+
						"completes or is cancelled", m.Name())
				}

				// The last election only confirms a move, so the status depends on who leads beforehand.
				details, err := adm.ListTopicsWithInternal(ctx, topic)
				if err != nil {
					return err
				}
				status := "elected"
				if details[topic].Partitions[part].Leader == to {
					status = "leads already"
				}

				var set kadm.TopicsSet
				set.Add(topic, part)
				if i > 0 {
					m.To = slices.Concat([]int32{to}, m.From[:i], m.From[i+1:])
					// A replica from a cancelled reassignment stays in the replica list until it is removed. Submitting
					// that list could keep the replica permanently, so forbid any change of the replication factor.
					if err := operations.SubmitMoves(kadm.ForbidAlterRf(ctx), adm, plan); err != nil {
						return err
					}
					if err := transferLeadership(ctx, adm, m, set); err != nil {
						return err
					}
				}
				return electLeaders(ctx, c, adm, set, status)
			})
		},
	}
}
