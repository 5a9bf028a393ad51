package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func topicCommand() *cli.Command {
	return &cli.Command{
		Name: "topic", Usage: "create, list, describe, alter, empty and delete topics",
		Subcommands: []*cli.Command{topicCreateCommand(), topicListCommand(), topicDescribeCommand(), topicAlterCommand(), topicEmptyCommand(), topicTrimCommand(), topicDeleteCommand()},
	}
}

func topicCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "create topics", ArgsUsage: "TOPIC...",
		Description: "Examples:\n" +
			"  balsa topic create orders\n" +
			"  balsa topic create orders -p 12 -r 3 -c retention.ms=7d -c min.insync.replicas=2\n" +
			"  balsa topic create orders --if-not-exists      exits 0 if the topic is there already\n" +
			"Without -p and -r the broker's num.partitions and default.replication.factor decide.",
		Flags: clientFlags(
			&cli.IntFlag{Name: "partitions", Aliases: []string{"p"}, Value: -1, DefaultText: "the broker's", Usage: "`N` partitions"},
			&cli.IntFlag{Name: "replication-factor", Aliases: []string{"r"}, Value: -1, DefaultText: "the broker's", Usage: "`N` replicas of each partition"},
			configFlag("`KEY=VALUE` of the topic's configuration; may be given several times"),
			&cli.BoolFlag{Name: "if-not-exists", Usage: "a topic that is there already is not an error"},
			&cli.BoolFlag{Name: "validate-only", Aliases: []string{"dry-run"}, Usage: "check the request, create nothing"},
			outputFlag(),
		),
		Action: topicCreate,
	}
}

func topicCreate(c *cli.Context) error {
	topics, err := arguments(c, 1, -1, "TOPIC")
	if err != nil {
		return err
	}
	pairs, err := topicSettings(c)
	if err != nil {
		return err
	}
	configs := map[string]*string{}
	for _, kv := range pairs {
		configs[kv[0]] = new(kv[1])
	}
	partitions, factor := c.Int("partitions"), c.Int("replication-factor")
	if partitions == 0 || partitions < -1 || partitions > 1<<20 {
		return usagef("--partitions: %d is not a number of partitions", partitions)
	}
	if factor == 0 || factor < -1 || factor > 1<<10 {
		return usagef("--replication-factor: %d is not a number of replicas", factor)
	}
	return withAdmin(c, func(ctx context.Context, adm operations.Client) error {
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
				warnTwoReplicas(ctx, c, adm, r.Topic)
			}
		}
		err = showLines(c, results, func(r result) string {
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
	return showLines(c, all, func(s topicStatus) string { return s.Topic + ": " + s.Status })
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// shortList lists the first ten names, and counts the others.
func shortList(names []string) string {
	const most = 10
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
