package cli

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/operations"
)

func topicAlterCommand() *cli.Command {
	return &cli.Command{
		Name: "alter", Usage: "change a topic's configuration or add partitions", ArgsUsage: "TOPIC...",
		Description: "Examples:\n" +
			"  balsa topic alter orders -c retention.ms=12h -c retention.bytes=50GB\n" +
			"  balsa topic alter orders --delete-config retention.ms      back to the default\n" +
			"  balsa topic alter orders --partitions 24                   partitions can only be added\n" +
			"  balsa topic alter 'logs-*' -c retention.ms=7d              every topic that matches; it asks first, or wants --yes",
		Flags: clientFlags(
			configFlag("set `KEY=VALUE`; may be given several times"),
			&cli.StringSliceFlag{Name: "delete-config", Aliases: []string{"d"}, Usage: "return `KEY` to its default"},
			&cli.IntFlag{Name: "partitions", Aliases: []string{"p"}, Usage: "`N` partitions in all"},
			regexFlag(), yesFlag(),
			&cli.BoolFlag{Name: "dry-run", Usage: "have the broker check the changes, and make none"},
			outputFlag(),
		),
		Action: topicAlter,
	}
}

func topicAlter(c *cli.Context) error {
	topics, err := arguments(c, 1, -1, "TOPIC")
	if err != nil {
		return err
	}
	pairs, err := topicSettings(c)
	if err != nil {
		return err
	}
	var changes []kadm.AlterConfig
	for _, kv := range pairs {
		changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: kv[0], Value: new(kv[1])})
	}
	for _, key := range c.StringSlice("delete-config") {
		if err := config.Known(config.ScopeTopic, key); err != nil { // brokers take the removal of what is not there
			return usagef("topic alter: %v", err)
		}
		changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: key})
	}
	if len(changes) == 0 && !c.IsSet("partitions") {
		return usagef("topic alter: nothing to change; give --config, --delete-config or --partitions")
	}
	if topics, err = selectTopics(c, topics, "would be altered"); err != nil || len(topics) == 0 {
		return err
	}
	return withKadm(c, func(ctx context.Context, adm *kadm.Client) error {
		alter, grow, status := adm.AlterTopicConfigs, adm.UpdatePartitions, "altered"
		if c.Bool("dry-run") {
			alter, grow, status = adm.ValidateAlterTopicConfigs, adm.ValidateUpdatePartitions, "would be altered"
		}
		var failures []error
		if len(changes) > 0 {
			answers, err := alter(ctx, changes, topics...)
			if err != nil {
				return err
			}
			for _, a := range answers {
				if a.Err != nil {
					failures = append(failures, operations.BrokerError(a.Name, a.Err, a.ErrMessage))
				}
			}
		}
		if c.IsSet("partitions") && len(failures) == 0 {
			answers, err := grow(ctx, c.Int("partitions"), topics...)
			if err != nil {
				return err
			}
			for _, a := range answers.Sorted() {
				if a.Err != nil {
					failures = append(failures, operations.BrokerError(a.Topic, a.Err, a.ErrMessage))
				}
			}
		}
		if len(failures) > 0 {
			return errors.Join(failures...)
		}
		done := []topicStatus{}
		for _, t := range topics {
			done = append(done, topicStatus{t, status})
		}
		return printStatuses(c, done)
	})
}
