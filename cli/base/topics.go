package base

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/operations"
)

// TopicPartition names a partition.
type TopicPartition struct {
	Topic     string
	Partition int32
}

func (p TopicPartition) String() string { return fmt.Sprintf("%s/%d", p.Topic, p.Partition) }

// QueuesOfTopics returns a map from topic name to the queue that is stored in that topic. The result is best effort: it
// is empty if the broker does not respond quickly.
func QueuesOfTopics(ctx context.Context, adm operations.Client, topics []string) map[string]*operations.TopicQueue {
	ctx, cancel := context.WithTimeout(ctx, operations.ControllerWait)
	defer cancel()
	queues, _ := operations.QueuesOfTopics(ctx, adm, topics...)
	return queues
}

func PrintTopicGroups(w io.Writer, topic string, groups []operations.TopicGroup) error {
	if len(groups) == 0 {
		_, err := fmt.Fprintf(w, "no group reads %s\n", topic)
		return err
	}
	var rows [][]string
	for _, g := range groups {
		lag := "-"
		if g.Lag != nil {
			lag = operations.TotalLagText(*g.Lag, g.Unknown)
		}
		rows = append(rows, []string{g.Group, g.Type, g.State, strconv.Itoa(g.Members), lag})
	}
	return PrintTable(w, []string{"GROUP", "TYPE", "STATE", "MEMBERS", "LAG"}, rows)
}

// WarnTwoReplicas warns that a partition with two replicas is unavailable if either replica fails, because leaders are
// elected by majority. In Kafka, one surviving replica would be enough.
func WarnTwoReplicas(ctx context.Context, c *cli.Context, adm operations.Client, what string) {
	v, err := operations.ViewNodes(ctx, adm)
	if err != nil || !slices.ContainsFunc(v.Nodes, func(n operations.Node) bool { return n.Version != "" }) {
		return // only Balsa's brokers report a version
	}
	fmt.Fprintf(c.App.ErrWriter, "balsa: warning: with two replicas, %s stops when one of their brokers fails, "+
		"because a majority is required; three replicas tolerate one failure\n", what)
}

func NoQueue(c *cli.Context, name string) string {
	return fmt.Sprintf("there is no queue %s in virtual host %s; balsa queue list shows those that exist",
		name, c.String("vhost"))
}

func OrZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}
