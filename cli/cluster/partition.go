package cluster

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func PartitionCommand() *cli.Command {
	return &cli.Command{
		Name: "partition", Usage: "list, move and repair partitions, and elect leaders",
		Subcommands: []*cli.Command{
			partitionListCommand(), partitionDescribeCommand(), partitionReassignCommand(), partitionReassignmentsCommand(),
			partitionElectCommand(), partitionTransferCommand(),
			{
				Name: "recover", Usage: "recover partitions that have permanently lost their majority",
				ArgsUsage: "[TOPIC[:PARTITION]]",
				Description: `Use this command when a partition cannot elect a leader and its missing replicas will not
return. It shows the replica from whose log the partition would continue, and what would be lost. --accept-data-loss
performs the recovery, after which the other replicas start empty.

With a topic, it recovers each of the topic's partitions that needs it. With --all, it does so for all topics,
including internal ones. A partition with no surviving log restarts without any records.

Topics with flush.policy=replicated recover from a power loss automatically, once every replica is reachable.

Examples:
  balsa partition recover orders:3
  balsa partition recover orders:3 --node 2 --accept-data-loss
  balsa partition recover --all`,
				Flags: base.APIFlags(
					&cli.BoolFlag{Name: "all", Usage: "recover every partition that needs it"},
					&cli.IntFlag{
						Name: "node", Value: -1,
						Usage: "continue from the log on this `BROKER`; -1 picks the most complete log",
					},
					&cli.BoolFlag{Name: "accept-data-loss", Usage: "perform the recovery"},
					base.PreviewFlag("accept-data-loss"),
					base.OutputFlag(),
				),
				Action: recoverPartition,
			},
			{
				Name: "rebuild", Usage: "rebuild one replica of a partition from the others",
				ArgsUsage: "TOPIC:PARTITION",
				Description: `Use this command for a replica that you do not trust although its broker has found no damage,
or that does not recover automatically as damaged replicas do. A new replica on the same broker copies the log and
becomes a voter once it has caught up. The old files are then deleted.

No data is lost: the command fails unless the other in-sync voters form a majority of the partition's replicas.

Examples:
  balsa partition rebuild orders:3 --node 2
  balsa partition rebuild orders:3 --node 2 --dry-run`,
				Flags: base.APIFlags(
					&cli.IntFlag{Name: "node", Value: -1, Usage: "`BROKER` with the replica (required)"},
					&cli.BoolFlag{Name: "dry-run", Usage: "show what would be done, without doing it"},
					base.YesFlag(), base.OutputFlag(),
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

// checkTopicName rejects invalid topic names. A name such as "." would change the URL path of the request, possibly to
// the path that selects all partitions.
func checkTopicName(topic string) error {
	if err := meta.ValidateStoredName(topic); err != nil {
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
		return base.Usagef("--node BROKER is missing; it selects the replica to rebuild")
	}
	b, err := base.CallAPI(c, func(client api.Client) (*api.Rebuild, error) {
		if !c.Bool("dry-run") {
			effect := fmt.Sprintf("this deletes the replica of %s:%d on broker %d, and copies it again",
				topic, partition, nodeFlag(c))
			if ok, err := base.ConfirmEffects(c, effect); !ok {
				return nil, err
			}
		}
		return client.RebuildReplica(c.Context, topic, partition, nodeFlag(c), !c.Bool("dry-run"))
	})
	if err != nil || b == nil {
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
		handOver = "It is the leader, and would transfer leadership first. "
	}
	if b.Successor == 0 {
		fmt.Fprintf(c.App.Writer, "Replica %d of %s:%d on broker %d would be replaced by a new one, copied from "+
			"broker %d.\n%sBrokers %v are in-sync voters. Nothing was changed.\n",
			b.Replica, b.Topic, b.Partition, b.Node, b.Others[0], handOver, b.Others)
		return nil
	}
	fmt.Fprintf(c.App.Writer, "Replica %d of %s:%d on broker %d is replaced by %d, which copies the log from broker "+
		"%d\nand votes once it has caught up. See balsa topic describe %s\n",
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

// recoverPartitions recovers the partitions of one topic, or of all topics.
func recoverPartitions(c *cli.Context) error {
	topic := c.Args().First()
	if c.Int("node") >= 0 {
		return base.Usagef("--node is for one partition; give TOPIC:PARTITION")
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
		count := humanize.Plural(refused, "partition")
		if refused < len(plans) {
			count = fmt.Sprintf("%d of %s", refused, humanize.Plural(len(plans), "partition"))
		}
		err = base.Errorf(base.ExitFailed, "%s cannot be recovered now", count)
	}
	return err
}

func printPlans(c *cli.Context, plans []*api.RecoveryPlan) error {
	w := c.App.Writer
	if len(plans) == 0 {
		fmt.Fprintln(w, "No partition needs recovery: each has a leader or can elect one.")
		return nil
	}
	var rows [][]string
	chosen, open := 0, 0
	for _, p := range plans {
		row := []string{p.Topic, strconv.Itoa(int(p.Partition)), "-", "-", "-", "-", p.Refused}
		if l := p.Loss; l != nil {
			row = []string{
				p.Topic, strconv.Itoa(int(p.Partition)), strconv.Itoa(int(p.Choice)), strconv.FormatInt(l.FromOffset, 10),
				strconv.FormatInt(l.KnownLost, 10), strconv.Itoa(unreachable(p)), cmp.Or(p.Refused, l.AtMost),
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
		fmt.Fprintf(w, "\nA log was chosen for %s, and leaders will be elected shortly. See balsa partition list "+
			"--unhealthy\n", humanize.Plural(chosen, "partition"))
	}
	if open > 0 {
		fmt.Fprintf(w, "\nRecords from the offset shown onward never reached the chosen broker and would be lost. "+
			"NOT HEARD counts the\n"+
			"unreachable replicas, which may have more records: restart their brokers first if you can.\n"+
			"Nothing was changed in %d of these partitions; use --accept-data-loss to recover them.\n", open)
	}
	return nil
}

// replacedDisks returns the broker of each replica that is on a replaced disk, in ascending order.
func replacedDisks(p *api.RecoveryPlan) (brokers []int32) {
	for _, r := range p.Replicas {
		if r.State == api.DiskReplaced {
			brokers = append(brokers, r.Node)
		}
	}
	slices.Sort(brokers)
	return brokers
}

// unreachable counts the replicas that did not respond, except those whose brokers run with another disk.
func unreachable(p *api.RecoveryPlan) int { return max(0, int(p.Loss.Unheard)-len(replacedDisks(p))) }

// replicasByBroker merges each replica on a replaced disk into its successor, which is listed before it.
func replicasByBroker(p *api.RecoveryPlan) (merged []api.RecoveryReplica) {
	for _, r := range p.Replicas {
		i := slices.IndexFunc(merged, func(m api.RecoveryReplica) bool { return m.Node == r.Node })
		if i < 0 || r.State != api.DiskReplaced {
			merged = append(merged, r)
		} else if !strings.HasSuffix(merged[i].State, api.DiskReplaced) {
			merged[i].State += "; " + api.DiskReplaced
		}
	}
	return merged
}

func printPlan(c *cli.Context, p *api.RecoveryPlan) error {
	w := c.App.Writer
	var rows [][]string
	for _, r := range replicasByBroker(p) {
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
	verb := "would continue"
	if p.Chosen {
		verb = "continues"
	}
	fmt.Fprintf(w, "\n%s:%d %s from the log on broker %d. Records from offset %d onward are lost:\n"+
		"at least %d acknowledged records, at most %s. Unreachable replicas: %d.\n",
		p.Topic, p.Partition, verb, p.Choice, p.Loss.FromOffset, p.Loss.KnownLost, p.Loss.AtMost, unreachable(p))
	if wiped := replacedDisks(p); len(wiped) > 0 {
		fmt.Fprintf(w, "Brokers whose replaced disks may have more records: %s.\n", humanize.Ints(slices.Compact(wiped)))
	}
	if !p.Chosen {
		fmt.Fprintln(w, "Nothing was changed; use --accept-data-loss to recover the partition.")
	}
	return nil
}
