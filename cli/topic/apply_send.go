package topic

import (
	"cmp"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// sendChanges validates or makes the changes, and marks those that the brokers accept. A validation continues after a
// rejection, so that it reports all of them.
func sendChanges(c *cli.Context, adm operations.Client, plan []*topicChange, validateOnly bool) error {
	var creations, updates []*topicChange
	for _, change := range plan {
		change.accepted = false
		if change.create {
			creations = append(creations, change)
		} else {
			updates = append(updates, change)
		}
	}
	var failures []error
	for len(creations)+len(updates) > 0 {
		var err error
		if n := fitInRequest(creations); n > 0 {
			err = createTopics(c, adm, creations[:n], validateOnly)
			creations = creations[n:]
		} else {
			err = updateTopic(c, adm, updates[0], validateOnly)
			updates[0].accepted = err == nil && !updates[0].resize
			updates = updates[1:]
		}
		failures = append(failures, err)
		if err != nil && (!validateOnly || c.Context.Err() != nil || base.ExitCode(err) == base.ExitUnreachable) {
			return errors.Join(failures...)
		}
	}
	return errors.Join(append(failures, sendFactors(c, adm, plan, validateOnly))...)
}

// fitInRequest returns how many of the first topics one request can create.
func fitInRequest(topics []*topicChange) int {
	partitions, size := 0, 0
	for i, t := range topics {
		partitions += max(t.Partitions, 1)
		size += t.size()
		if i > 0 && (i == topicsPerRequest || partitions > partitionsPerRequest || size > bytesPerRequest) {
			return i
		}
	}
	return len(topics)
}

func createTopics(c *cli.Context, adm operations.Client, topics []*topicChange, validateOnly bool) error {
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = validateOnly
	req.TimeoutMillis = int32(min(c.Duration("timeout"), time.Hour).Milliseconds())
	for _, t := range topics {
		topic := kmsg.CreateTopicsRequestTopic{
			Topic: t.Name, NumPartitions: int32(cmp.Or(t.Partitions, -1)),
			ReplicationFactor: int16(cmp.Or(t.Factor, -1)),
		}
		for _, s := range t.settings {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: s.Name, Value: s.Value})
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, adm.Kafka)
	if err != nil {
		return err
	}
	var failures []error
	accepted := map[string]bool{}
	for _, r := range resp.Topics {
		accepted[r.Topic] = r.ErrorCode == 0
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			failures = append(failures, operations.BrokerError(r.Topic, err, operations.TextOf(r.ErrorMessage)))
		}
	}
	for _, t := range topics {
		t.accepted = accepted[t.Name]
	}
	return errors.Join(failures...)
}

func updateTopic(c *cli.Context, adm operations.Client, t *topicChange, validateOnly bool) error {
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	if len(t.settings) > 0 {
		targets := configTargets(t.Name)
		if err := operations.AlterConfigs(ctx, adm, targets, t.settings, validateOnly)[targets[0]]; err != nil {
			return err
		}
	}
	if !t.grow {
		return nil
	}
	grow := adm.UpdatePartitions
	if validateOnly {
		grow = adm.ValidateUpdatePartitions
	}
	answers, err := grow(ctx, t.Partitions, t.Name)
	if a := answers[t.Name]; a.Err != nil {
		return operations.BrokerError(t.Name, a.Err, a.ErrMessage)
	}
	return err
}
