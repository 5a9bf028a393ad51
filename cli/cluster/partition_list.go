package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func partitionListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Usage: "list partitions with leader, replicas, size and health", ArgsUsage: "[TOPIC...]",
		Description: `Examples:
  balsa partition list
  balsa partition list 'order*' --unhealthy
  balsa partition list -o json | jq '.[] | select(.leader == 2) | .topic'`,
		Flags: base.ClientFlags(
			&cli.BoolFlag{Name: "unhealthy", Usage: "only partitions without a leader, with replicas out of sync, or being reassigned"},
			base.RegexFlag(), base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				topics, err := operations.MatchTopics(ctx, adm, c.Args().Slice(), c.Bool("regex"))
				if err != nil {
					return err
				}
				states, err := operations.PartitionStates(ctx, adm, topics)
				if c.Bool("unhealthy") {
					states = slices.DeleteFunc(states, func(s operations.PartitionState) bool { return s.Health == "ok" })
				}
				var rows [][]string
				for _, s := range states {
					rows = append(rows, []string{
						s.Topic, strconv.Itoa(int(s.Partition)), nodeText(s.Leader), humanize.Ints(s.Replicas), humanize.Ints(s.InSync),
						base.OptionalNumber(s.Start), base.OptionalNumber(s.End), s.SizeText(s.Leader), s.Health,
					})
				}
				header := []string{"TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN-SYNC", "START", "END", "SIZE", "HEALTH"}
				return errors.Join(base.Show(c, states, header, rows), err)
			})
		},
	}
}

func partitionDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Usage: "show the state of each replica of a partition", ArgsUsage: "TOPIC:PARTITION...",
		Description: `Examples:
  balsa partition describe orders:3`,
		Flags: base.ClientFlags(damagedFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			var topics []string
			wanted := map[string]bool{}
			for _, a := range c.Args().Slice() {
				topic, part, err := operations.TopicPartition(a)
				if err != nil {
					return err
				}
				if part < 0 {
					return base.Usagef("%q is not TOPIC:PARTITION", a)
				}
				topics = append(topics, topic)
				wanted[fmt.Sprintf("%s:%d", topic, part)] = true
			}
			slices.Sort(topics)
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				states, err := operations.PartitionStates(ctx, adm, slices.Compact(topics))
				states = slices.DeleteFunc(states, func(s operations.PartitionState) bool { return !wanted[s.Name()] })
				if err == nil && len(states) < len(wanted) {
					for _, s := range states {
						delete(wanted, s.Name())
					}
					for name := range wanted {
						err = errors.Join(err, fmt.Errorf("there is no partition %s", name))
					}
				}
				all, derr := readDamaged(ctx, c, adm)
				if derr != nil && c.String("http") != "" {
					return errors.Join(err, derr)
				}
				var damaged []operations.DamagedReplica
				for _, d := range all {
					if i := slices.IndexFunc(states, func(s operations.PartitionState) bool { return s.Topic == d.Topic && s.Partition == d.Partition }); i >= 0 {
						states[i].Damaged = append(states[i].Damaged, d)
						damaged = append(damaged, d)
					}
				}
				if base.JSONOutput(c) {
					return errors.Join(base.PrintJSON(c.App.Writer, states), err)
				}
				for i, s := range states {
					if i > 0 {
						fmt.Fprintln(c.App.Writer)
					}
					err = errors.Join(printPartition(c, s), err)
				}
				if len(damaged) > 0 || c.String("http") != "" {
					err = errors.Join(printDamaged(c, damaged), err)
				}
				return err
			})
		},
	}
}

func printPartition(c *cli.Context, s operations.PartitionState) error {
	fmt.Fprintf(c.App.Writer, "partition %s  leader %s  epoch %d  offsets %s to %s  %s\n\n", s.Name(), nodeText(s.Leader), s.Epoch,
		base.OptionalNumber(s.Start), base.OptionalNumber(s.End), s.Health)
	var rows [][]string
	for i, node := range s.Replicas {
		state := "in sync"
		switch {
		case slices.Contains(s.Offline, node):
			state = "offline"
		case slices.Contains(s.Adding, node):
			state = "being added"
		case slices.Contains(s.Removing, node):
			state = "to be removed"
		case !slices.Contains(s.InSync, node):
			state = "out of sync"
		}
		role := "follower"
		if node == s.Leader {
			role = "leader"
		}
		if i == 0 {
			role += ", preferred"
		}
		rows = append(rows, []string{strconv.Itoa(int(node)), role, state, s.SizeText(node), s.LagText(node)})
	}
	return base.PrintTable(c.App.Writer, []string{"BROKER", "ROLE", "STATE", "SIZE", "BEHIND"}, rows)
}

func nodeText(node int32) string {
	if node < 0 {
		return "none"
	}
	return strconv.Itoa(int(node))
}

func damagedFlag() cli.Flag {
	return &cli.StringFlag{Name: "http", Usage: "get the damaged replicas from the broker at this HTTP `ADDRESS`"}
}

// readDamaged fetches the list of failed replicas from the broker at --http, or from any broker.
func readDamaged(ctx context.Context, c *cli.Context, adm operations.Client) ([]operations.DamagedReplica, error) {
	o := base.Tunnel(adm.Kafka)
	if address := c.String("http"); address != "" {
		a, err := base.ConnectorOf(c)
		if err != nil {
			return nil, err
		}
		if o, err = a.HTTPClient(address); err != nil {
			return nil, err
		}
	}
	s, err := o.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	return operations.DamagedReplicas(s), nil
}

func printDamaged(c *cli.Context, list []operations.DamagedReplica) error {
	w := c.App.Writer
	fmt.Fprintf(w, "\ndamaged replicas %d\n", len(list))
	if len(list) == 0 {
		return nil
	}
	var rows [][]string
	for _, d := range list[:min(len(list), maxListed)] {
		state := "reopening"
		if d.NeedsRecovery {
			state = "needs recovery: " + d.Waits
		} else if d.Damaged {
			state = "rebuilding"
			if d.Waits != "" {
				state = "waits: " + d.Waits
			}
		}
		rows = append(rows, []string{strconv.Itoa(int(d.Broker)), d.Topic, strconv.Itoa(int(d.Partition)), state, d.Reason})
	}
	fmt.Fprintln(w)
	if err := base.PrintTable(w, []string{"BROKER", "TOPIC", "PARTITION", "STATE", "REASON"}, rows); err != nil {
		return err
	}
	if rest := len(list) - len(rows); rest > 0 {
		fmt.Fprintf(w, "... and %d more; -o json lists all\n", rest)
	}
	return nil
}
