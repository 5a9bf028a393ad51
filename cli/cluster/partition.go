package cluster

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/words"
)

func PartitionCommand() *cli.Command {
	return &cli.Command{
		Name: "partition", Usage: "look after partitions: list, move, elect, recover, rebuild",
		Subcommands: []*cli.Command{
			partitionListCommand(), partitionDescribeCommand(), partitionReassignCommand(), partitionReassignmentsCommand(),
			partitionElectCommand(), partitionTransferCommand(),
			{
				Name: "recover", Usage: "let partitions that lost too many replicas go on from one of them", ArgsUsage: "[TOPIC[:PARTITION]]",
				Description: "For a partition whose replicas can elect no leader any more and will not come back. Says from which replica's log it\n" +
					"would go on and what that loses; with --accept-data-loss it is done, and the other replicas start empty. With a topic: for all\n" +
					"of its partitions that need it; with --all: for those of all topics, internal ones too. One of which no log is left begins\n" +
					"anew, without any record.\n\n" +
					"Topics with flush.policy replicated recover from a loss of power by themselves, once every replica was heard.\n\n" +
					"Examples:\n" +
					"  balsa partition recover orders:3\n" +
					"  balsa partition recover orders:3 --node 2 --accept-data-loss\n" +
					"  balsa partition recover --all",
				Flags: base.APIFlags(
					&cli.BoolFlag{Name: "all", Usage: "every partition of the cluster that needs it"},
					&cli.IntFlag{Name: "node", Value: -1, Usage: "go on from the log on this `BROKER`; -1: the one that reaches furthest"},
					&cli.BoolFlag{Name: "accept-data-loss", Usage: "do it"},
					base.PreviewFlag("accept-data-loss"),
					base.OutputFlag(),
				),
				Action: recoverPartition,
			},
			{
				Name: "rebuild", Usage: "fill one replica of a partition anew from the others", ArgsUsage: "TOPIC:PARTITION",
				Description: "For a replica that is not to be trusted though its broker found nothing, or that does not come back by itself (damaged ones\n" +
					"do). It gets a successor on the same broker, which copies the log and votes when it has it; the old files go then. Nothing\n" +
					"is lost: it is refused unless a majority of the partition's replicas without this one votes and is in sync.\n\n" +
					"Examples:\n" +
					"  balsa partition rebuild orders:3 --node 2\n" +
					"  balsa partition rebuild orders:3 --node 2 --dry-run",
				Flags: base.APIFlags(
					&cli.IntFlag{Name: "node", Value: -1, Usage: "the `BROKER` with the replica"},
					&cli.BoolFlag{Name: "dry-run", Usage: "say what would be done"},
					base.OutputFlag(),
				),
				Action: rebuildReplica,
			},
		},
	}
}

// partitionArgument parses the argument TOPIC:PARTITION.
func partitionArgument(c *cli.Context) (topic string, partition int32, err error) {
	arg := c.Args().First()
	i := strings.LastIndexByte(arg, ':')
	n, err := strconv.ParseInt(arg[i+1:], 10, 32)
	if i <= 0 || err != nil || n < 0 {
		return "", 0, base.Usagef("%q is not TOPIC:PARTITION", arg)
	}
	return arg[:i], int32(n), checkTopicName(arg[:i])
}

// checkTopicName rejects a name such as ".", which would change the URL path, possibly to that of all partitions.
func checkTopicName(topic string) error {
	if err := meta.ValidateName(topic); err != nil {
		return base.Usagef("%v", err)
	}
	return nil
}

// nodeFlag returns --node. It clamps the value, so that a huge number cannot wrap around to the ID of a real broker.
func nodeFlag(c *cli.Context) int32 { return int32(min(max(c.Int("node"), -1), math.MaxInt32)) }

func rebuildReplica(c *cli.Context) error {
	topic, partition, err := partitionArgument(c)
	if err != nil {
		return err
	}
	if c.Int("node") < 0 {
		return base.Usagef("--node BROKER is missing: which replica is to be rebuilt?")
	}
	b, err := base.CallAPI(c, func(client api.Client) (*api.Rebuild, error) {
		return client.RebuildReplica(c.Context, topic, partition, nodeFlag(c), !c.Bool("dry-run"))
	})
	if err != nil {
		return err
	}
	if base.JSONOutput(c) {
		if err := base.PrintJSON(c.App.Writer, b); err != nil {
			return err
		}
	}
	if b.Refused != "" {
		return base.Errorf(base.ExitFailed, "not done: %s", b.Refused)
	}
	if base.JSONOutput(c) {
		return nil
	}
	handOver := ""
	if b.HandsOver {
		handOver = "It leads the partition and would hand over first. "
	}
	if b.Successor == 0 {
		fmt.Fprintf(c.App.Writer, "Replica %d of %s:%d on broker %d would be replaced by a new one, filled from broker %d. %sBrokers %v vote and\nare in sync. Nothing was changed.\n",
			b.Replica, b.Topic, b.Partition, b.Node, b.Others[0], handOver, b.Others)
		return nil
	}
	fmt.Fprintf(c.App.Writer, "Replica %d of %s:%d on broker %d is replaced by %d, which is filled from broker %d and votes when it has\nthe log: balsa topic describe %s\n",
		b.Replica, b.Topic, b.Partition, b.Node, b.Successor, b.Others[0], b.Topic)
	return nil
}

func recoverPartition(c *cli.Context) error {
	if c.Bool("all") == c.Args().Present() {
		return base.Usagef("partition recover: give TOPIC, TOPIC:PARTITION or --all")
	}
	if c.Bool("all") || !strings.Contains(c.Args().First(), ":") {
		return recoverPartitions(c)
	}
	topic, partition, err := partitionArgument(c)
	if err != nil {
		return err
	}
	plan, err := base.CallAPI(c, func(client api.Client) (*api.RecoveryPlan, error) {
		return client.RecoverPartition(c.Context, topic, partition, nodeFlag(c), c.Bool("accept-data-loss"))
	})
	if err != nil {
		return err
	}
	err = base.ShowText(c, plan, func(io.Writer) error { return printPlan(c, plan) })
	if err == nil && plan.Refused != "" {
		err = base.Errorf(base.ExitFailed, "not done: %s", plan.Refused)
	}
	return err
}

// recoverPartitions is recoverPartition for a topic, or for all of them.
func recoverPartitions(c *cli.Context) error {
	topic := c.Args().First()
	if c.Int("node") >= 0 {
		return base.Usagef("--node is for one partition: TOPIC:PARTITION")
	}
	if err := checkTopicName(topic); err != nil && topic != "" {
		return err
	}
	plans, err := base.CallAPI(c, func(client api.Client) ([]*api.RecoveryPlan, error) {
		return client.RecoverTopic(c.Context, topic, c.Bool("accept-data-loss"))
	})
	if err != nil {
		return err
	}
	err = base.ShowText(c, plans, func(io.Writer) error { return printPlans(c, plans) })
	refused := 0
	for _, p := range plans {
		if p.Refused != "" {
			refused++
		}
	}
	if err == nil && refused > 0 {
		count := words.Plural(refused, "partition")
		if refused < len(plans) {
			count = fmt.Sprintf("%d of %s", refused, words.Plural(len(plans), "partition"))
		}
		err = base.Errorf(base.ExitFailed, "%s cannot be recovered now", count)
	}
	return err
}

func printPlans(c *cli.Context, plans []*api.RecoveryPlan) error {
	w := c.App.Writer
	if len(plans) == 0 {
		fmt.Fprintln(w, "No partition needs it: each is led, or has replicas that can elect a leader.")
		return nil
	}
	var rows [][]string
	chosen, open := 0, 0
	for _, p := range plans {
		row := []string{p.Topic, strconv.Itoa(int(p.Partition)), "-", "-", "-", "-", p.Refused}
		if l := p.Loss; l != nil {
			row = []string{
				p.Topic, strconv.Itoa(int(p.Partition)), strconv.Itoa(int(p.Choice)), strconv.FormatInt(l.FromOffset, 10),
				strconv.FormatInt(l.KnownLost, 10), strconv.Itoa(int(l.Unheard)), cmp.Or(p.Refused, l.AtMost),
			}
		}
		rows = append(rows, row)
		if p.Chosen {
			chosen++
		} else if p.Refused == "" {
			open++
		}
	}
	if err := base.PrintTable(w, []string{"TOPIC", "PARTITION", "FROM BROKER", "LOST FROM OFFSET", "KNOWN LOST", "NOT HEARD", "LOST AT MOST"}, rows); err != nil {
		return err
	}
	if chosen > 0 {
		fmt.Fprintf(w, "\nChosen for %s, which will be led in a moment: balsa partition list --unhealthy\n", words.Plural(chosen, "partition"))
	}
	if open > 0 {
		fmt.Fprintf(w, "\nWhat was written to these partitions from that offset on would be lost, and had not reached the broker named. NOT HEARD counts replicas that\n"+
			"may have more: bring their brokers back first if you can. Nothing was changed in %d of them; --accept-data-loss does it.\n", open)
	}
	return nil
}

func printPlan(c *cli.Context, p *api.RecoveryPlan) error {
	w := c.App.Writer
	var rows [][]string
	for _, r := range p.Replicas {
		end := []string{"-", "-", "-"}
		if r.LastIndex > 0 {
			end = []string{strconv.FormatUint(r.LastTerm, 10), strconv.FormatUint(r.LastIndex, 10), strconv.FormatInt(r.LogEnd, 10)}
		}
		rows = append(rows, append([]string{strconv.Itoa(int(r.Node)), r.State}, end...))
	}
	if err := base.PrintTable(w, []string{"BROKER", "REPLICA", "LAST TERM", "LAST INDEX", "LOG END"}, rows); err != nil {
		return err
	}
	if p.Loss == nil {
		return nil
	}
	verb := "would go on"
	if p.Chosen {
		verb = "goes on"
	}
	fmt.Fprintf(w, "\n%s:%d %s from the log on broker %d. Lost is what was written from offset %d on: %d acknowledged records for\ncertain, at most %s. Replicas not heard: %d.\n",
		p.Topic, p.Partition, verb, p.Choice, p.Loss.FromOffset, p.Loss.KnownLost, p.Loss.AtMost, p.Loss.Unheard)
	if !p.Chosen {
		fmt.Fprintln(w, "Nothing was changed; --accept-data-loss does it.")
	}
	return nil
}
