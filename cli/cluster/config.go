package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
)

// ConfigCommand returns the command balsa config. The arguments are additional subcommands that need no running
// cluster.
func ConfigCommand(offline ...*cli.Command) *cli.Command {
	online := []*cli.Command{configListCommand(), configDescribeCommand(), configSetCommand(), configUnsetCommand()}
	return &cli.Command{
		Name: "config", Usage: "view and change cluster settings, or check a broker's configuration",
		Subcommands: append(online, offline...),
	}
}

func configListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list the settings that were changed in a running cluster",
		Description: `Lists the settings that were changed cluster-wide, or for a broker, topic or group. With
--broker, it also lists the settings from that broker's configuration file, environment and flags.

Examples:
  balsa config list
  balsa config list --topic orders
  balsa config list --broker 1 -o json`,
		Flags: base.ClientFlags(append(targetFlags(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			targets, err := targetsOf(c)
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				all := len(targets) == 0
				if all {
					if targets, err = allTargets(ctx, adm); err != nil {
						return err
					}
				}
				settings, err := operations.DescribeConfigs(ctx, adm, targets)
				return showSettings(c, settings, err, func(t operations.ConfigTarget, s *kmsg.DescribeConfigsResponseResourceConfig) bool {
					return s.Source == t.Own() || (!all && s.Source == kmsg.ConfigSourceStaticBrokerConfig && t.Kind == kmsg.ConfigResourceTypeBroker)
				})
			})
		},
	}
}

// allTargets returns the cluster-wide target, each broker, each non-internal topic, and each group that has settings.
func allTargets(ctx context.Context, adm operations.Client) ([]operations.ConfigTarget, error) {
	targets := []operations.ConfigTarget{{Kind: kmsg.ConfigResourceTypeBroker, Name: ""}}
	// This includes brokers that are down, so that the command reports that their settings are missing.
	view, err := operations.ViewNodes(ctx, adm)
	if err != nil {
		return nil, err
	}
	for _, b := range view.Nodes {
		targets = append(targets, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBroker, Name: fmt.Sprint(b.ID)})
	}
	topics, err := adm.ListTopics(ctx) // This omits internal topics, which the brokers configure.
	if err != nil {
		return nil, err
	}
	for _, name := range topics.Names() {
		targets = append(targets, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeTopic, Name: name})
	}
	groups, err := adm.ListConfigResources(ctx, kmsg.ConfigResourceTypeGroupConfig)
	if err == nil { // Brokers before Kafka 4.1 do not support this request.
		err = groups.Err
	}
	for _, g := range groups.Resources {
		if g.Type == kmsg.ConfigResourceTypeGroupConfig {
			targets = append(targets, operations.ConfigTarget{Kind: g.Type, Name: g.Name})
		}
	}
	if errors.Is(err, kerr.UnsupportedVersion) {
		err = nil
	}
	return targets, err
}

func configDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Aliases: []string{"get"}, Usage: "show effective settings and where each value comes from",
		ArgsUsage: "[SETTING...]",
		Description: `Shows the settings of a topic, group or broker, or by default the cluster-wide settings. FROM
is the source of the value, and OTHERWISE is the value that would apply if that source did not set it.

Examples:
  balsa config describe --topic orders
  balsa config describe --topic orders retention.ms --doc
  balsa config describe --broker 1 -o json | jq '.[] | select(.read_only | not)'`,
		Flags: base.ClientFlags(append(targetFlags(), &cli.BoolFlag{Name: "doc", Usage: "explain each setting"}, base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			names := c.Args().Slice()
			targets, err := targetsOf(c)
			if err != nil {
				return err
			}
			if len(targets) == 0 {
				targets = []operations.ConfigTarget{{Kind: kmsg.ConfigResourceTypeBroker, Name: ""}}
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				settings, err := operations.DescribeConfigs(ctx, adm, targets)
				failures := []error{err}
				for i := range settings {
					s := &settings[i]
					addUnsetThrottles(s)
					for _, name := range names {
						if s.Find(name) == nil {
							failures = append(failures, noSetting(*s, name))
						}
					}
				}
				return showSettings(c, settings, errors.Join(failures...), func(_ operations.ConfigTarget, s *kmsg.DescribeConfigsResponseResourceConfig) bool {
					return len(names) == 0 || slices.Contains(names, s.Name)
				})
			})
		},
	}
}

// addUnsetThrottles completes a broker's settings with the default of each throttle, which DescribeConfigs omits.
func addUnsetThrottles(s *operations.Described) {
	if s.Kind != kmsg.ConfigResourceTypeBroker || s.Name == "" {
		return
	}
	for _, e := range config.DescribeBroker(config.Default()) {
		if config.IsThrottleRate(e.Name) && s.Find(e.Name) == nil {
			s.Configs = append(s.Configs, kmsg.DescribeConfigsResponseResourceConfig{
				Name: e.Name, Value: &e.Value, ReadOnly: e.ReadOnly, Documentation: &e.Doc,
				Source: kmsg.ConfigSourceDefaultConfig,
			})
		}
	}
	slices.SortFunc(s.Configs, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int {
		return strings.Compare(a.Name, b.Name)
	})
}

func noSetting(s operations.Described, name string) error {
	if s.Name == "" {
		return base.Errorf(base.ExitNotFound, "%s is not set cluster-wide; use --broker to see its value on one broker",
			name)
	}
	var known []string
	for _, c := range s.Configs {
		known = append(known, c.Name)
	}
	return base.Errorf(base.ExitNotFound, "%s has no setting %s%s", s, name, base.DidYouMean(name, known))
}

// ClusterSetting is a setting of a running cluster as JSON.
type ClusterSetting struct {
	Of        string  `json:"of"` // topic, group or broker
	Name      string  `json:"name"`
	Setting   string  `json:"setting"`
	Value     *string `json:"value"` // null if unset or secret
	Source    string  `json:"source"`
	Otherwise *string `json:"otherwise"` // the value that would apply if Source did not set one; null if none
	ReadOnly  bool    `json:"read_only"`
	Doc       string  `json:"doc,omitempty"`
}

// showSettings prints the settings for which the function `wanted` returns true. The argument err describes the targets
// that could not be read, and is included in the returned error.
func showSettings(c *cli.Context, all []operations.Described, err error, wanted func(operations.ConfigTarget, *kmsg.DescribeConfigsResponseResourceConfig) bool) error {
	rows, table := []ClusterSetting{}, [][]string(nil)
	header := []string{"OF", "SETTING", "VALUE", "FROM", "OTHERWISE"}
	if c.Bool("doc") {
		header = append(header, "MEANING")
	}
	for _, s := range all {
		for i := range s.Configs {
			v := &s.Configs[i]
			if !wanted(s.ConfigTarget, v) {
				continue
			}
			kind, _, _ := strings.Cut(operations.ConfigTarget{Kind: s.Kind, Name: "-"}.String(), " ")
			r := ClusterSetting{Of: kind, Name: s.Name, Setting: v.Name, Value: v.Value, Source: v.Source.String(), ReadOnly: v.ReadOnly, Doc: operations.TextOf(v.Documentation)}
			for _, y := range v.ConfigSynonyms {
				if y.Source != v.Source {
					r.Otherwise = inUnitOf(v.Name, y.Name, y.Value)
					break
				}
			}
			rows = append(rows, r)
			line := []string{s.String(), v.Name, valueText(v.Value, v.IsSensitive), sourceText(v.Source), valueText(r.Otherwise, false)}
			if c.Bool("doc") {
				line = append(line, r.Doc)
			}
			table = append(table, line)
		}
	}
	return base.ShowWith(c, rows, header, table, err)
}

// inUnitOf converts the value of the fallback setting `other` to the unit of `setting`. For example, retention.ms falls
// back to log.retention.hours, so hours are converted to milliseconds.
func inUnitOf(setting, other string, value *string) *string {
	var millis int64
	switch {
	case value == nil || !strings.HasSuffix(setting, ".ms"):
		return value
	case strings.HasSuffix(other, ".hours"):
		millis = time.Hour.Milliseconds()
	case strings.HasSuffix(other, ".minutes"):
		millis = time.Minute.Milliseconds()
	default:
		return value
	}
	n, err := strconv.ParseInt(*value, 10, 64)
	if err != nil || n <= 0 { // -1 is no limit in every unit
		return value
	}
	return new(strconv.FormatInt(n*millis, 10))
}

func valueText(v *string, secret bool) string {
	switch {
	case secret:
		return "[hidden]"
	case v == nil:
		return "-"
	case *v == "":
		return `""`
	}
	return *v
}

// sourceText says where a value comes from.
func sourceText(s kmsg.ConfigSource) string {
	switch s {
	case kmsg.ConfigSourceDynamicTopicConfig:
		return "topic"
	case kmsg.ConfigSourceGroupConfig:
		return "group"
	case kmsg.ConfigSourceDynamicBrokerConfig:
		return "broker"
	case kmsg.ConfigSourceDynamicDefaultBrokerConfig:
		return "all brokers"
	case kmsg.ConfigSourceStaticBrokerConfig:
		return "broker's file" // or its environment or flags
	case kmsg.ConfigSourceDefaultConfig:
		return "default"
	}
	return strings.ToLower(s.String())
}

// targetFlags returns the flags that select topics, groups or brokers.
func targetFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "topic", Aliases: []string{"t"}, Usage: "settings of this `TOPIC`"},
		&cli.StringSliceFlag{Name: "group", Aliases: []string{"g"}, Usage: "settings of this `GROUP`"},
		&cli.IntSliceFlag{Name: "broker", Usage: "settings of the `BROKER` with this ID"},
	}
}

// targetsOf returns the targets that targetFlags select, if any.
func targetsOf(c *cli.Context) ([]operations.ConfigTarget, error) {
	var out []operations.ConfigTarget
	for _, f := range []struct {
		flag string
		kind kmsg.ConfigResourceType
	}{{"topic", kmsg.ConfigResourceTypeTopic}, {"group", kmsg.ConfigResourceTypeGroupConfig}} {
		for _, name := range c.StringSlice(f.flag) {
			if name == "" {
				return nil, base.Usagef("--%s is empty", f.flag)
			}
			out = append(out, operations.ConfigTarget{Kind: f.kind, Name: name})
		}
	}
	for _, id := range c.IntSlice("broker") {
		out = append(out, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBroker, Name: strconv.Itoa(id)})
	}
	return out, nil
}
