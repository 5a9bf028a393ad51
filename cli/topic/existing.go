package topic

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// existingTopic is the state of a topic that topic apply compares and topic export prints.
type existingTopic struct {
	operations.Described // only the topic's own settings, and those that affect retention
	internal             bool
	partitions           int
	factors              []int // the distinct replication factors of the partitions, once their moves have finished
}

// readTopics returns those of the named topics that exist, or all topics if names is empty.
func readTopics(c *cli.Context, adm operations.Client, names []string) (map[string]*existingTopic, error) {
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	topics, err := readPartitions(ctx, adm, names)
	if err != nil {
		return nil, err
	}
	for part := range slices.Chunk(configTargets(base.SortedKeys(topics)...), topicsPerRequest) {
		ctx, cancel := base.WithTimeLimit(c, "timeout")
		described, err := operations.DescribeConfigs(ctx, adm, part)
		cancel()
		if err != nil {
			return nil, err
		}
		for _, d := range described {
			t := topics[d.Name]
			t.ConfigTarget = d.ConfigTarget
			for _, s := range d.Configs {
				if s.Source == d.Own() || operations.AffectsRetention(operations.SettingChange{Name: s.Name}) {
					s.Documentation = nil
					t.Configs = append(t.Configs, s)
				}
			}
		}
	}
	return topics, nil
}

func readPartitions(ctx context.Context, adm operations.Client, names []string) (map[string]*existingTopic, error) {
	metadata, moves, err := operations.ReadAssignments(ctx, adm, names)
	if err != nil {
		return nil, err
	}
	topics := map[string]*existingTopic{}
	for _, m := range metadata.Topics {
		name := operations.TextOf(m.Topic)
		switch err := kerr.ErrorForCode(m.ErrorCode); {
		case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
			continue
		case err != nil:
			return nil, operations.BrokerError(name, err, "")
		}
		t := &existingTopic{internal: m.IsInternal, partitions: len(m.Partitions)}
		for _, p := range m.Partitions {
			factor := moves.TargetFactor(name, p)
			if !slices.Contains(t.factors, factor) {
				t.factors = append(t.factors, factor)
			}
		}
		topics[name] = t
	}
	return topics, nil
}

func configTargets(topics ...string) (targets []operations.ConfigTarget) {
	for _, name := range topics {
		targets = append(targets, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeTopic, Name: name})
	}
	return targets
}
