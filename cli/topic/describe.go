package topic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func topicDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Usage: "show partitions, leaders, replicas, offsets, sizes and configuration", ArgsUsage: "TOPIC...",
		Description: `Examples:
  balsa topic describe orders
  balsa topic describe orders --all-configs
  balsa topic describe orders --groups  # its readers and their lag
  balsa topic describe '%DLQ%mails'  # the topic of a queue
  balsa topic describe 'orders-*'
  balsa topic describe orders -o json | jq '.[0].partitions[] | select(.leader == -1)'`,
		Flags: base.ClientFlags(
			&cli.BoolFlag{
				Name: "all-configs", Aliases: []string{"a"}, Usage: "include settings with their default value",
			},
			&cli.BoolFlag{Name: "groups", Usage: "also show the groups that read the topic"},
			base.RegexFlag(), base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			names, err := operations.NewTopicSelector(args, c.Bool("regex"))
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				topics, err := names.Resolve(ctx, adm.Kafka)
				if err != nil {
					return err
				}
				return topicDescribe(ctx, c, adm, topics)
			})
		},
	}
}

type topicDescription struct {
	Topic      string                 `json:"topic"`
	ID         string                 `json:"id"`
	Internal   bool                   `json:"internal"`
	Partitions []partitionDescription `json:"partitions"`
	Configs    []configDescription    `json:"configs"`
	// Queue is the queue or stream that the topic stores.
	Queue  *operations.TopicQueue  `json:"queue,omitempty"`
	Groups []operations.TopicGroup `json:"groups,omitzero"` // with --groups
}

type partitionDescription struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leader_epoch"`
	Replicas    []int32 `json:"replicas"`
	InSync      []int32 `json:"in_sync"`
	Offline     []int32 `json:"offline,omitempty"`
	Start       *int64  `json:"start_offset"` // null if unknown, for example if there is no leader
	End         *int64  `json:"end_offset"`
	Bytes       *int64  `json:"bytes"` // size of the leader's log; null if unknown
	Error       string  `json:"error,omitempty"`
}

type configDescription struct {
	Key       string `json:"key"`
	Value     string `json:"value"`
	Source    string `json:"source"`
	Sensitive bool   `json:"sensitive,omitempty"`
}

func topicDescribe(ctx context.Context, c *cli.Context, adm operations.Client, topics []string) error {
	details, err := adm.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return err
	}
	// A partition without a leader reports no offsets, but the rest of the description is still useful.
	starts, startErr := adm.ListStartOffsets(ctx, topics...)
	ends, endErr := adm.ListEndOffsets(ctx, topics...)
	var shard *kadm.ShardErrors
	for _, err := range []error{startErr, endErr} {
		if err != nil && !errors.As(err, &shard) {
			return err
		}
	}
	logs, _ := adm.DescribeAllLogDirs(ctx, details.TopicsSet()) // Sizes on unreachable brokers are omitted.
	configs, configErr := adm.DescribeTopicConfigs(ctx, topics...)

	descriptions, failures := []topicDescription{}, []error(nil)
	queues := base.QueuesOfTopics(ctx, adm, topics)
	operations.AddMessageTTLs(ctx, adm, queues)
	var groups map[string][]operations.TopicGroup
	if c.Bool("groups") {
		groups, err = operations.GroupsOfTopics(ctx, adm, topics...)
		failures = append(failures, err)
	}
	for _, name := range topics {
		d := details[name]
		if d.Err != nil {
			failures = append(failures, operations.BrokerError(name, d.Err, ""))
			continue
		}
		out := topicDescription{Topic: name, ID: topicID(d.ID), Internal: d.IsInternal, Configs: []configDescription{}, Queue: queues[name], Groups: groups[name]}
		for _, p := range d.Partitions.Sorted() {
			row := partitionDescription{
				Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch,
				Replicas: p.Replicas, InSync: p.ISR, Offline: p.OfflineReplicas,
			}
			if p.Err != nil {
				row.Error = p.Err.Error()
			}
			row.Start = operations.OffsetOf(starts, name, p.Partition)
			row.End = operations.OffsetOf(ends, name, p.Partition)
			logs.Each(func(d kadm.DescribedLogDir) {
				if x, ok := d.Topics.Lookup(name, p.Partition); ok && d.Broker == p.Leader {
					row.Bytes = &x.Size
				}
			})
			out.Partitions = append(out.Partitions, row)
		}
		if rc, err := configs.On(name, nil); err == nil {
			if rc.Err != nil {
				configErr = operations.BrokerError(name+": configuration", rc.Err, rc.ErrMessage)
			}
			for _, k := range rc.Configs {
				if k.Source.String() == "DEFAULT_CONFIG" && !c.Bool("all-configs") {
					continue
				}
				out.Configs = append(out.Configs, configDescription{k.Key, k.MaybeValue(), k.Source.String(), k.Sensitive})
			}
		}
		descriptions = append(descriptions, out)
	}
	if configErr != nil {
		failures = append(failures, configErr)
	}
	err = base.ShowText(c, descriptions, func(io.Writer) error { return printDescriptions(c, descriptions) })
	return errors.Join(append(failures, err)...)
}

func printDescriptions(c *cli.Context, descriptions []topicDescription) error {
	w := c.App.Writer
	for i, d := range descriptions {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "topic %s  id %s  %s\n", d.Topic, d.ID, humanize.Plural(len(d.Partitions), "partition"))
		if d.Queue != nil {
			fmt.Fprintln(w, "stores "+base.OneLine(queueNote(d.Queue)))
		}
		if d.Queue != nil && !d.Queue.Stream() {
			fmt.Fprintln(w, "retention.ms and retention.bytes apply only to acknowledged messages")
		}
		fmt.Fprintln(w)
		var rows [][]string
		total := int64(0)
		for _, p := range d.Partitions {
			leader := strconv.Itoa(int(p.Leader))
			if p.Leader < 0 {
				leader = "none"
			}
			size := base.OptionalBytes(p.Bytes)
			total += base.OrZero(p.Bytes)
			rows = append(rows, []string{
				strconv.Itoa(int(p.Partition)), leader, strconv.Itoa(int(p.LeaderEpoch)), humanize.Ints(p.Replicas), humanize.Ints(p.InSync),
				base.OptionalNumber(p.Start), base.OptionalNumber(p.End), size, p.Error,
			})
		}
		header := []string{"PARTITION", "LEADER", "EPOCH", "REPLICAS", "IN-SYNC", "START", "END", "SIZE", ""}
		if err := base.PrintTable(w, header, rows); err != nil {
			return err
		}
		fmt.Fprintf(w, "size of the leaders' logs: %s\n", humanize.Bytes(total))
		rows = nil
		for _, k := range d.Configs {
			rows = append(rows, []string{k.Key, k.Value, k.Source})
		}
		if len(rows) > 0 {
			fmt.Fprintln(w)
			if err := base.PrintTable(w, []string{"CONFIG", "VALUE", "SOURCE"}, rows); err != nil {
				return err
			}
		}
		if d.Groups != nil {
			fmt.Fprintln(w)
			if err := base.PrintTopicGroups(w, d.Topic, d.Groups); err != nil {
				return err
			}
		}
	}
	return nil
}
