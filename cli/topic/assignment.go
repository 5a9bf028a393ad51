package topic

import (
	"context"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// assignment lists the brokers of each partition of a new topic.
type assignment []kmsg.CreateTopicsRequestTopicReplicaAssignment

// readAssignment parses --replica-assignment, which has the syntax of kafka-topics.sh. It returns nil without the flag.
func readAssignment(c *cli.Context) (a assignment, err error) {
	const flag = "replica-assignment"
	if !c.IsSet(flag) {
		return nil, nil
	}
	if c.IsSet("partitions") || c.IsSet("replication-factor") {
		return nil, base.Usagef("--%s cannot be combined with --partitions or --replication-factor", flag)
	}
	for list := range strings.SplitSeq(c.String(flag), ",") {
		brokers, err := operations.NodeIDs(flag, strings.ReplaceAll(list, ":", ","))
		if err != nil || len(brokers) == 0 {
			return nil, base.Usagef("--%s: %q is not a list of distinct brokers such as 1:2:3", flag, list)
		}
		if len(a) > 0 && len(brokers) != len(a[0].Replicas) {
			return nil, base.Usagef("--%s: all partitions need the same number of brokers", flag)
		}
		a = append(a, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(len(a)), Replicas: brokers})
	}
	return a, nil
}

// create is kadm's CreateTopics, which cannot send an assignment.
func (a assignment) create(
	ctx context.Context, c *cli.Context, adm operations.Client, configs map[string]*string, names []string,
) (kadm.CreateTopicResponses, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = c.Bool("validate-only")
	req.TimeoutMillis = int32(min(c.Duration("timeout"), time.Hour).Milliseconds())
	topic := kmsg.CreateTopicsRequestTopic{NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: a}
	for name, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
	}
	for _, name := range names {
		topic.Topic = name
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, adm.Kafka)
	if err != nil {
		return nil, err
	}
	answers := kadm.CreateTopicResponses{}
	for _, t := range resp.Topics {
		answers[t.Topic] = kadm.CreateTopicResponse{
			Topic: t.Topic, ID: t.TopicID, NumPartitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor,
			Err: kerr.ErrorForCode(t.ErrorCode), ErrMessage: operations.TextOf(t.ErrorMessage),
		}
	}
	return answers, nil
}
