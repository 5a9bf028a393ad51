// Package topic implements balsa topic.
package topic

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func Command() *cli.Command {
	return &cli.Command{
		Name: "topic", Usage: "create, list, describe, alter, empty and delete topics",
		Subcommands: []*cli.Command{
			topicCreateCommand(), topicListCommand(), topicDescribeCommand(), topicAlterCommand(),
			topicApplyCommand(), topicExportCommand(), topicEmptyCommand(), topicTrimCommand(), topicDeleteCommand(),
			topicShareCommand(), topicTakeCommand(), topicUnshareCommand(), topicSharesCommand(),
		},
	}
}

func topicCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "create topics", ArgsUsage: "TOPIC...",
		Description: `Without -p and -r, the broker settings num.partitions and default.replication.factor apply.

Examples:
  balsa topic create orders
  balsa topic create orders -p 12 -r 3 -c retention.ms=7d -c min.insync.replicas=2
  balsa topic create orders --if-not-exists
  balsa topic create orders --replica-assignment 1:2:3,2:3:4`,
		Flags: base.ClientFlags(
			&cli.IntFlag{
				Name: "partitions", Aliases: []string{"p"}, Value: -1, DefaultText: "set by the broker",
				Usage: "`N` partitions",
			},
			&cli.IntFlag{
				Name: "replication-factor", Aliases: []string{"r"}, Value: -1, DefaultText: "set by the broker",
				Usage: "`N` replicas of each partition",
			},
			&cli.StringFlag{
				Name: "replica-assignment", Usage: "`LIST` of each partition's brokers, such as 1:2:3,2:3:4",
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
	assigned, err := readAssignment(c)
	if err != nil {
		return err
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
		size := min(topicsPerRequest, partitionsPerRequest/max(partitions, len(assigned), 1))
		answers, err := inRequests(topics, size, func(part []string) (kadm.CreateTopicResponses, error) {
			if assigned != nil {
				return assigned.create(ctx, c, adm, configs, part)
			}
			return create(ctx, int32(partitions), int16(factor), configs, part...)
		})
		if err != nil && len(answers) == 0 {
			return err
		}
		type result struct {
			Topic      string `json:"topic"`
			ID         string `json:"id,omitempty"`
			Partitions int32  `json:"partitions,omitempty"`
			Factor     int16  `json:"replication_factor,omitempty"`
			Status     string `json:"status"`
		}
		results, failures := []result{}, []error{err}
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
			return fmt.Sprintf("%s: %s, %s, replication factor %d", r.Topic, r.Status, humanize.Plural(int(r.Partitions), "partition"), r.Factor)
		})
		return errors.Join(append(failures, err)...)
	})
}

// topicStatus is the result of a command for one topic.
type topicStatus struct {
	Topic  string `json:"topic"`
	Status string `json:"status"`
	// Changes describes each change that a dry run would make.
	Changes []string `json:"changes,omitempty"`
}

func printStatuses(c *cli.Context, all []topicStatus) error {
	return base.ShowLines(c, all, func(s topicStatus) string {
		if len(s.Changes) == 0 {
			return s.Topic + ": " + s.Status
		}
		return s.Topic + ": " + s.Status + ": " + strings.Join(s.Changes, "; ")
	})
}

// topicID formats a topic ID as Kafka's tools do.
func topicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// selectTopics returns the topics that the arguments name. If the arguments include a pattern, it asks for
// confirmation of the described changes, except in a dry run. For names, it asks only if records can be deleted. It
// returns no topics if the user declines.
func selectTopics(c *cli.Context, args []string, changes []kadm.AlterConfig) (topics []string, err error) {
	names, err := operations.NewTopicSelector(args, c.Bool("regex"))
	if err != nil {
		return nil, err
	}
	if !names.HasPatterns() {
		var settings []operations.SettingChange
		for _, change := range changes {
			settings = append(settings, operations.SettingChange{Name: change.Name, Value: change.Value})
		}
		if ok, err := base.ConfirmSettings(c, configTargets(args...), settings); !ok {
			return nil, err
		}
		return args, nil
	}
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		topics, err = names.Resolve(ctx, adm.Kafka)
		return err
	})
	if err != nil || c.Bool("dry-run") {
		return topics, err
	}
	ok, err := base.RequireConsent(c,
		"this sets "+base.OneLine(requestedText(c, changes))+"; "+selectedTopicsText(topics, "would be altered"))
	if !ok {
		return nil, err
	}
	return topics, err
}

func selectedTopicsText(topics []string, what string) string {
	return fmt.Sprintf("%s %s: %s", humanize.Plural(len(topics), "topic"), what, strings.Join(topics, " "))
}

func topicAlterCommand() *cli.Command {
	return &cli.Command{
		Name: "alter", Usage: "change a topic's configuration or add partitions", ArgsUsage: "TOPIC...",
		Description: `Adding partitions cannot be undone, and sends most keys to another partition. The new records
of such a key are not ordered after its old ones, and compaction cannot remove the old ones. If the topic has records,
the command therefore asks at a terminal, and warns in a script.

Examples:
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
	if topics, err = selectTopics(c, topics, changes); err != nil || len(topics) == 0 {
		return err
	}
	if ok, err := confirmGrowth(c, topics); !ok {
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
			done = append(done, topicStatus{Topic: t, Status: status})
		}
		if c.Bool("dry-run") {
			addChanges(ctx, c, adm, done, changes)
		}
		return printStatuses(c, done)
	})
}

// newValue describes the value that a change gives a setting.
func newValue(change kadm.AlterConfig) string {
	if change.Op == kadm.DeleteConfig {
		return "its default"
	}
	return *change.Value
}

// requestedText describes the changes that the flags of topic alter request.
func requestedText(c *cli.Context, changes []kadm.AlterConfig) string {
	var parts []string
	for _, change := range changes {
		parts = append(parts, change.Name+" to "+newValue(change))
	}
	if c.IsSet("partitions") {
		parts = append(parts, "partitions to "+strconv.Itoa(c.Int("partitions")))
	}
	return strings.Join(parts, ", ")
}

// addChanges describes each change with the topic's current value. It omits a value that it cannot read.
func addChanges(ctx context.Context, c *cli.Context, adm operations.Client, topics []topicStatus,
	changes []kadm.AlterConfig,
) {
	var names []string
	for _, t := range topics {
		names = append(names, t.Topic)
	}
	current := map[[2]string]string{} // by topic and setting
	configs, _ := adm.DescribeTopicConfigs(ctx, names...)
	for _, r := range configs {
		for _, setting := range r.Configs {
			if setting.MaybeValue() != "" {
				current[[2]string{r.Name, setting.Key}] = " from " + setting.MaybeValue()
			}
		}
	}
	if c.IsSet("partitions") {
		changes = append(slices.Clone(changes),
			kadm.AlterConfig{Name: "partitions", Value: new(strconv.Itoa(c.Int("partitions")))})
		details, _ := adm.ListTopicsWithInternal(ctx, names...)
		for name, d := range details {
			current[[2]string{name, "partitions"}] = " from " + strconv.Itoa(len(d.Partitions))
		}
	}
	for i := range topics {
		t := &topics[i]
		for _, change := range changes {
			t.Changes = append(t.Changes, change.Name+current[[2]string{t.Topic, change.Name}]+" to "+newValue(change))
		}
	}
}
