package topic

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

func topicListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list topics", ArgsUsage: "[TOPIC...]",
		Description: `SIZE is the total size of the leaders' logs, so it counts each record once. The last column
marks topics that store a queue or stream. Patterns match the names of topics, not those of
queues. balsa topic describe shows the retention of a topic. REPLICAS is a range if the partitions differ.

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
	Factor     int    `json:"replication_factor"` // the lowest of the partitions
	MaxFactor  int    `json:"max_replication_factor"`
	Internal   bool   `json:"internal"`
	Bytes      *int64 `json:"bytes"` // total size of the leaders' logs; null if any is unknown
	// Queue is the queue or stream that the topic stores.
	Queue *operations.TopicQueue `json:"queue,omitempty"`
}

func topicList(c *cli.Context) error {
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
		m, err := operations.ReadMetadata(ctx, adm, topics...)
		if err != nil {
			return err
		}
		var moves operations.Reassignments
		var listing sync.WaitGroup
		listing.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
			defer cancel()
			moves, _ = operations.ListReassignments(ctx, adm) // Topics are listed even without a controller.
		})
		sizes, queues := sizesAndQueues(ctx, adm, m.Topics)
		listing.Wait()
		rows, table, failures := []listedTopic{}, [][]string{}, []error(nil)
		for _, t := range m.Topics {
			name := operations.TextOf(t.Topic)
			if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
				failures = append(failures, operations.BrokerError(name, err, ""))
				continue
			}
			if t.IsInternal && !c.Bool("internal") && len(topics) == 0 {
				continue
			}
			r := listedTopic{
				Topic: name, ID: topicID(t.TopicID), Partitions: len(t.Partitions), Internal: t.IsInternal,
				Queue: queues[name],
			}
			r.Factor, r.MaxFactor = moves.FactorRange(t)
			factor := strconv.Itoa(r.Factor)
			if r.MaxFactor > r.Factor {
				factor += "-" + strconv.Itoa(r.MaxFactor)
			}
			if size, known := sizes[name]; known {
				r.Bytes = &size
			}
			rows = append(rows, r)
			size := base.OptionalBytes(r.Bytes)
			table = append(table, []string{r.Topic, strconv.Itoa(r.Partitions), factor, size, queueNote(r.Queue)})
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
	return queueText(q) + "; retention: " + q.Retention()
}

// sizeTimeout bounds the wait for sizes, so that a broker that is down does not delay the list.
const sizeTimeout = 3 * time.Second

// sizesAndQueues returns the sizes of the topics and the queues that they store, as far as the brokers report them.
func sizesAndQueues(ctx context.Context, adm operations.Client, topics []kmsg.MetadataResponseTopic,
) (sizes map[string]int64, queues map[string]*operations.TopicQueue) {
	var wg sync.WaitGroup
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
		defer cancel()
		sizes = operations.LeaderSizes(ctx, adm, topics)
	})
	names := make([]string, len(topics))
	for i := range topics {
		names[i] = operations.TextOf(topics[i].Topic)
	}
	queues = base.QueuesOfTopics(ctx, adm, names)
	operations.AddMessageTTLs(ctx, adm, queues)
	wg.Wait()
	return sizes, queues
}
