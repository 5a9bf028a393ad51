package topic

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/operations"
)

func topicListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list topics", ArgsUsage: "[TOPIC...]",
		Description: `SIZE is the total size of the leaders' logs, so it counts each record once. The last column
marks topics that store a queue or stream. Patterns match the names of topics, not those of
queues. balsa topic describe shows the retention of a topic.

Examples:
  balsa topic list
  balsa topic list 'orders-*'
  balsa topic list --regex 'orders-[0-9]+'
  balsa topic list -o json --brokers broker-1:9092,broker-2:9092`,
		Flags: base.ClientFlags(
			&cli.BoolFlag{Name: "internal", Usage: "include internal topics"},
			base.RegexFlag(), base.OutputFlag(),
		),
		Action: topicList,
	}
}

type listedTopic struct {
	Topic      string `json:"topic"`
	ID         string `json:"id"`
	Partitions int    `json:"partitions"`
	Factor     int    `json:"replication_factor"`
	Internal   bool   `json:"internal"`
	Bytes      *int64 `json:"bytes"` // total size of the leaders' logs; null if any is unknown
	// Queue is the queue or stream that the topic stores.
	Queue *operations.TopicQueue `json:"queue,omitempty"`
}

func topicList(c *cli.Context) error {
	args := c.Args().Slice()
	names, err := base.NewTopicSelector(args, c.Bool("regex"))
	if err != nil {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		topics, err := names.Resolve(ctx, adm.Kafka)
		if err != nil {
			return err
		}
		details, err := adm.ListTopicsWithInternal(ctx, topics...)
		if err != nil {
			return err
		}
		sizes := leaderSizes(ctx, adm, details)
		queues := base.QueuesOfTopics(ctx, adm, details.Names())
		rows, table, failures := []listedTopic{}, [][]string{}, []error(nil)
		for _, d := range details.Sorted() {
			if d.Err != nil {
				failures = append(failures, operations.BrokerError(d.Topic, d.Err, ""))
				continue
			}
			if d.IsInternal && !c.Bool("internal") && len(topics) == 0 {
				continue
			}
			r := listedTopic{d.Topic, topicID(d.ID), len(d.Partitions), d.Partitions.NumReplicas(), d.IsInternal, sizes[d.Topic], queues[d.Topic]}
			rows = append(rows, r)
			size := base.OptionalBytes(r.Bytes)
			table = append(table, []string{r.Topic, strconv.Itoa(r.Partitions), strconv.Itoa(r.Factor), size, queueNote(r.Queue)})
		}
		return base.ShowWith(c, rows, []string{"TOPIC", "PARTITIONS", "REPLICAS", "SIZE", ""}, table, errors.Join(failures...))
	})
}

// queueNote returns a note that names the queue or stream that a topic stores. It is empty for a plain topic.
func queueNote(q *operations.TopicQueue) string {
	switch {
	case q == nil:
		return ""
	case q.Stream():
		return queueText(q)
	}
	return queueText(q) + "; retention: " + operations.QueueRetention
}

// sizeTimeout bounds the wait for sizes, so that a broker that is down does not delay the list.
const sizeTimeout = 3 * time.Second

// leaderSizes returns, for each topic, the total size of its partitions' logs on their leaders. It omits a topic if the
// size of any partition is unknown.
func leaderSizes(ctx context.Context, adm operations.Client, topics kadm.TopicDetails) map[string]*int64 {
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	logs, _ := adm.DescribeAllLogDirs(ctx, nil)
	found := map[base.TopicPartition]int64{}
	logs.Each(func(d kadm.DescribedLogDir) {
		for name, parts := range d.Topics {
			for id, p := range parts {
				if topics[name].Partitions[id].Leader == d.Broker {
					found[base.TopicPartition{Topic: name, Partition: id}] += p.Size
				}
			}
		}
	})
	out := map[string]*int64{}
	for name, t := range topics {
		sum, all := int64(0), true
		for id := range t.Partitions {
			size, ok := found[base.TopicPartition{Topic: name, Partition: id}]
			sum, all = sum+size, all && ok
		}
		if all {
			out[name] = &sum
		}
	}
	return out
}
