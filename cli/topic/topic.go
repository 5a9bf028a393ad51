// Package topic implements balsa topic.
package topic

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func Command() *cli.Command {
	return &cli.Command{
		Name: "topic", Usage: "create, list, describe, alter, empty and delete topics",
		Subcommands: []*cli.Command{topicCreateCommand(), topicListCommand(), topicDescribeCommand(), topicAlterCommand(), topicEmptyCommand(), topicTrimCommand(), topicDeleteCommand()},
	}
}

func topicCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "create topics", ArgsUsage: "TOPIC...",
		Description: `Without -p and -r, the broker settings num.partitions and default.replication.factor apply.

Examples:
  balsa topic create orders
  balsa topic create orders -p 12 -r 3 -c retention.ms=7d -c min.insync.replicas=2
  balsa topic create orders --if-not-exists`,
		Flags: base.ClientFlags(
			&cli.IntFlag{
				Name: "partitions", Aliases: []string{"p"}, Value: -1, DefaultText: "set by the broker",
				Usage: "`N` partitions",
			},
			&cli.IntFlag{
				Name: "replication-factor", Aliases: []string{"r"}, Value: -1, DefaultText: "set by the broker",
				Usage: "`N` replicas of each partition",
			},
			base.ConfigFlag("topic setting `KEY=VALUE`"),
			&cli.BoolFlag{Name: "if-not-exists", Usage: "succeed even if a topic already exists"},
			&cli.BoolFlag{
				Name: "validate-only", Aliases: []string{"dry-run"},
				Usage: "check the request without creating anything",
			},
			base.OutputFlag(),
		),
		Action: topicCreate,
	}
}

func topicCreate(c *cli.Context) error {
	topics := c.Args().Slice()
	pairs, err := base.TopicSettings(c)
	if err != nil {
		return err
	}
	configs := map[string]*string{}
	for _, kv := range pairs {
		configs[kv[0]] = new(kv[1])
	}
	partitions, factor := c.Int("partitions"), c.Int("replication-factor")
	if partitions == 0 || partitions < -1 || partitions > 1<<20 {
		return base.Usagef("--partitions: %d is not a number of partitions", partitions)
	}
	if factor == 0 || factor < -1 || factor > 1<<10 {
		return base.Usagef("--replication-factor: %d is not a number of replicas", factor)
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		create := adm.CreateTopics
		if c.Bool("validate-only") {
			create = adm.ValidateCreateTopics
		}
		answers, err := create(ctx, int32(partitions), int16(factor), configs, topics...)
		if err != nil {
			return err
		}
		type result struct {
			Topic      string `json:"topic"`
			ID         string `json:"id,omitempty"`
			Partitions int32  `json:"partitions,omitempty"`
			Factor     int16  `json:"replication_factor,omitempty"`
			Status     string `json:"status"`
		}
		results := []result{}
		var failures []error
		for _, name := range topics {
			a, ok := answers[name]
			r := result{Topic: name, Partitions: a.NumPartitions, Factor: a.ReplicationFactor, Status: "created"}
			switch {
			case !ok:
				continue
			case errors.Is(a.Err, kerr.TopicAlreadyExists) && c.Bool("if-not-exists"):
				r.Status, r.Partitions, r.Factor = "exists", 0, 0
			case a.Err != nil:
				failures = append(failures, operations.BrokerError(name, a.Err, a.ErrMessage))
				continue
			case c.Bool("validate-only"):
				r.Status = "valid"
			default:
				r.ID = topicID(a.ID)
			}
			results = append(results, r)
			if r.Factor == 2 {
				base.WarnTwoReplicas(ctx, c, adm, r.Topic)
			}
		}
		err = base.ShowLines(c, results, func(r result) string {
			if r.Partitions == 0 {
				return r.Topic + ": " + r.Status
			}
			return fmt.Sprintf("%s: %s, %s, replication factor %d", r.Topic, r.Status, words.Plural(int(r.Partitions), "partition"), r.Factor)
		})
		return errors.Join(append(failures, err)...)
	})
}

// topicStatus is the result of a command for one topic.
type topicStatus struct {
	Topic  string `json:"topic"`
	Status string `json:"status"`
}

func printStatuses(c *cli.Context, all []topicStatus) error {
	return base.ShowLines(c, all, func(s topicStatus) string { return s.Topic + ": " + s.Status })
}

// topicID formats a topic ID as Kafka's tools do.
func topicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// selectTopics returns the topics that the arguments name. If the arguments include a pattern, it asks for
// confirmation, except in a dry run. It returns no topics if the user declines.
func selectTopics(c *cli.Context, args []string, what string) (topics []string, err error) {
	names, err := base.NewTopicSelector(args, c.Bool("regex"))
	if err != nil || !names.HasPatterns() {
		return args, err
	}
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		topics, err = names.Resolve(ctx, adm.Kafka)
		return err
	})
	if err != nil || c.Bool("dry-run") {
		return topics, err
	}
	ok, err := base.RequireConsent(c, selectedTopicsText(topics, what))
	if !ok {
		return nil, err
	}
	return topics, err
}

func selectedTopicsText(topics []string, what string) string {
	return fmt.Sprintf("%s %s: %s", words.Plural(len(topics), "topic"), what, strings.Join(topics, " "))
}

func topicAlterCommand() *cli.Command {
	return &cli.Command{
		Name: "alter", Usage: "change a topic's configuration or add partitions", ArgsUsage: "TOPIC...",
		Description: `Examples:
  balsa topic alter orders -c retention.ms=12h -c retention.bytes=50GB
  balsa topic alter orders --delete-config retention.ms
  balsa topic alter orders --partitions 24
  balsa topic alter 'logs-*' -c retention.ms=7d  # asks before it changes all matching topics`,
		Flags: base.ClientFlags(
			base.ConfigFlag("set `KEY=VALUE`"),
			&cli.StringSliceFlag{Name: "delete-config", Aliases: []string{"d"}, Usage: "reset `KEY` to its default"},
			&cli.IntFlag{Name: "partitions", Aliases: []string{"p"}, Usage: "increase the number of partitions to `N`"},
			base.RegexFlag(), base.YesFlag(),
			&cli.BoolFlag{Name: "dry-run", Usage: "validate the changes without applying them"},
			base.OutputFlag(),
		),
		Action: topicAlter,
	}
}

func topicAlter(c *cli.Context) error {
	topics := c.Args().Slice()
	pairs, err := base.TopicSettings(c)
	if err != nil {
		return err
	}
	var changes []kadm.AlterConfig
	for _, kv := range pairs {
		changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: kv[0], Value: new(kv[1])})
	}
	for _, key := range c.StringSlice("delete-config") {
		// Brokers do not reject the removal of an unknown setting.
		if err := config.Known(config.ScopeTopic, key); err != nil {
			return base.Usagef("topic alter: %v", err)
		}
		changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: key})
	}
	if len(changes) == 0 && !c.IsSet("partitions") {
		return base.Usagef("topic alter: nothing to change; give --config, --delete-config or --partitions")
	}
	if topics, err = selectTopics(c, topics, "would be altered"); err != nil || len(topics) == 0 {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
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
