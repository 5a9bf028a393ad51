package topic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
)

func topicExportCommand() *cli.Command {
	return &cli.Command{
		Name: "export", Usage: "print topics as a file for topic apply", ArgsUsage: "[TOPIC...]",
		Description: `Prints the partitions, replication factor and own settings of the given topics, or of all topics,
as YAML or JSON. It omits a default replication factor, the throttles of reassignments, the holds of restores, internal
topics, and queues and declared streams, which balsa definitions export prints.

Examples:
  balsa topic export > topics.yaml
  balsa topic export 'orders-*' -o json`,
		Flags: base.ClientFlags(base.RegexFlag(), &cli.StringFlag{
			Name: "output", Aliases: []string{"o"}, Value: "yaml", Usage: "output `FORMAT`: yaml or json",
		}),
		Action: topicExport,
	}
}

func topicExport(c *cli.Context) error {
	if format := c.String("output"); format != "yaml" && format != "json" {
		return base.Usagef("--output must be yaml or json, not %q", format)
	}
	selector, err := operations.NewTopicSelector(c.Args().Slice(), c.Bool("regex"))
	if err != nil {
		return err
	}
	var names []string
	var existing map[string]*existingTopic
	var unchosen, shared map[string]bool
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) (err error) {
		if names, err = selector.Resolve(ctx, adm.Kafka); err == nil {
			existing, err = readTopics(c, adm, names)
			unchosen = defaultFactors(ctx, adm)
			shared = takenTopics(ctx, c, adm.API())
		}
		return err
	})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(names, func(name string) bool { return existing[name] == nil }); i >= 0 {
		return base.Errorf(base.ExitNotFound, "there is no topic %s", names[i])
	}
	topics := []declaration{}
	for _, name := range base.SortedKeys(existing) {
		d := existing[name].declaration()
		if unchosen[name] {
			d.Factor = 0
		}
		if shared[name] {
			fmt.Fprintf(c.App.ErrWriter, "balsa: skipped %s, which another virtual host shares\n", name)
		} else if !existing[name].internal && d.Config["balsa.queue"] == nil && d.Config["balsa.stream"] == nil {
			topics = append(topics, d)
		} else if c.Args().Present() {
			fmt.Fprintf(c.App.ErrWriter, "balsa: skipped %s, which is internal, a queue or a declared stream\n", name)
		}
	}
	file := map[string][]declaration{"topics": topics}
	return base.ShowText(c, file, func(w io.Writer) error {
		encoder := yaml.NewEncoder(w)
		encoder.SetIndent(2)
		return errors.Join(encoder.Encode(file), encoder.Close())
	})
}

// defaultFactors returns the topics whose replication factor nobody has chosen. It is empty for Apache Kafka, for an
// older broker, and without Describe on the cluster.
func defaultFactors(ctx context.Context, adm operations.Client) map[string]bool {
	var m api.MetadataStatus
	_ = adm.API().Get(ctx, "/v1/metadata", &m) // After a failure, the export keeps every factor.
	topics := map[string]bool{}
	for _, t := range m.Topics {
		topics[t.Name] = t.DefaultFactor
	}
	return topics
}

func (t *existingTopic) declaration() declaration {
	d := declaration{Name: t.Name, Partitions: t.partitions, Config: map[string]*string{}}
	if len(t.factors) == 1 {
		d.Factor = t.factors[0]
	}
	for _, s := range t.Configs {
		temporary := s.Name == config.RestoreHold || strings.HasSuffix(s.Name, ".throttled.replicas")
		if s.Source == t.Own() && s.Value != nil && !temporary {
			d.Config[s.Name] = s.Value
		}
	}
	return d
}
