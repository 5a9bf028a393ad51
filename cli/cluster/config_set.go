package cluster

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/operations"
)

func configSetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "change settings of a running cluster", ArgsUsage: "SETTING=VALUE...",
		Description: "Changes them for all brokers, or with --broker, --topic or --group for these. Nothing is restarted. What only a restart can change is\n" +
			"refused: it belongs into the brokers' file.\n\n" +
			"Examples:\n" +
			"  balsa config set log.retention.ms=86400000\n" +
			"  balsa config set retention.ms=7d retention.bytes=10GB --topic orders --dry-run\n" +
			"  balsa config set consumer.session.timeout.ms=60000 --group billing",
		Flags: base.ClientFlags(append(targetFlags(), base.DryRunFlag(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			targets, err := targetsOf(c)
			if err != nil {
				return err
			}
			ofBrokers := len(targets) == 0 || slices.ContainsFunc(targets, func(t operations.ConfigTarget) bool { return t.Kind == kmsg.ConfigResourceTypeBroker })
			var changes []operations.SettingChange
			for _, a := range c.Args().Slice() {
				name, value, ok := strings.Cut(a, "=")
				if !ok || name == "" {
					return base.Usagef("config set wants SETTING=VALUE, got %q", a)
				}
				if n, hasUnit := operations.PlainSetting(name, value); hasUnit && !ofBrokers { // those of brokers are plain numbers, as in their files
					value = strconv.FormatInt(n, 10)
				}
				changes = append(changes, operations.SettingChange{Name: name, Value: &value})
			}
			return changeSettings(c, changes)
		},
	}
}

func configUnsetCommand() *cli.Command {
	return &cli.Command{
		Name: "unset", Usage: "undo config set", ArgsUsage: "SETTING...",
		Description: "A setting gets the value that it has without: a topic's that of the brokers, a broker's that of all brokers, of its file, or the\n" +
			"default. balsa config describe shows it as OTHERWISE.\n\n" +
			"Examples:\n" +
			"  balsa config unset log.retention.ms\n" +
			"  balsa config unset retention.ms --topic orders --dry-run",
		Flags: base.ClientFlags(append(targetFlags(), base.DryRunFlag(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			targets, err := targetsOf(c)
			if err != nil {
				return err
			}
			var changes []operations.SettingChange
			for _, name := range c.Args().Slice() {
				for _, t := range append(targets, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBroker})[:max(len(targets), 1)] {
					if err := config.Known(scopeOf(t), name); err != nil { // brokers take the removal of what is not there
						return base.Usagef("config unset: %v", err)
					}
				}
				changes = append(changes, operations.SettingChange{Name: name, Value: nil})
			}
			return changeSettings(c, changes)
		},
	}
}

func scopeOf(t operations.ConfigTarget) config.Scope {
	switch t.Kind {
	case kmsg.ConfigResourceTypeTopic:
		return config.ScopeTopic
	case kmsg.ConfigResourceTypeGroupConfig:
		return config.ScopeGroup
	}
	return config.ScopeBroker
}

// changedSetting is a setting that was changed, or would be.
type changedSetting struct {
	Of      string  `json:"of"`
	Name    string  `json:"name"`
	Setting string  `json:"setting"`
	Before  *string `json:"before"` // null: not set there
	After   *string `json:"after"`
	Status  string  `json:"status"`
}

// changeSettings sets or unsets settings of the targets that the flags name, and shows each change.
func changeSettings(c *cli.Context, changes []operations.SettingChange) error {
	targets, err := targetsOf(c)
	if err != nil {
		return err
	}
	if len(targets) == 0 {
		targets = []operations.ConfigTarget{{Kind: kmsg.ConfigResourceTypeBroker}}
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		before, _ := operations.DescribeConfigs(ctx, adm, targets) // a broker that is down can be changed, and not be asked
		failed := operations.AlterConfigs(ctx, adm, targets, changes, c.Bool("dry-run"))
		status := "changed"
		if c.Bool("dry-run") {
			status = "would be changed"
		}
		rows, table, failures := []changedSetting{}, [][]string(nil), []error(nil)
		for _, t := range targets {
			if failed[t] != nil {
				failures = append(failures, failed[t])
				continue
			}
			kind, _, _ := strings.Cut(operations.ConfigTarget{Kind: t.Kind, Name: "-"}.String(), " ")
			for _, change := range changes {
				r := changedSetting{Of: kind, Name: t.Name, Setting: change.Name, After: change.Value, Status: status}
				if i := slices.IndexFunc(before, func(d operations.Described) bool { return d.ConfigTarget == t }); i >= 0 {
					if was := before[i].Find(change.Name); was != nil && was.Source == t.Own() {
						r.Before = was.Value
					}
				}
				rows = append(rows, r)
				table = append(table, []string{t.String(), r.Setting, valueText(r.Before, false), valueText(r.After, false), status})
			}
		}
		return base.ShowWith(c, rows, []string{"OF", "SETTING", "BEFORE", "AFTER", "STATUS"}, table, errors.Join(failures...))
	})
}
