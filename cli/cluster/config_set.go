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
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
)

func configSetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "change settings of a running cluster", ArgsUsage: "SETTING=VALUE...",
		Description: `Changes settings cluster-wide, or for the given --broker, --topic or --group, without a
restart. Settings that need a restart are rejected; put those in the brokers' configuration files.

Examples:
  balsa config set log.retention.ms=86400000
  balsa config set retention.ms=7d retention.bytes=10GB --topic orders --dry-run
  balsa config set consumer.session.timeout.ms=60000 --group billing`,
		Flags: base.ClientFlags(append(targetFlags(), base.YesFlag(), base.DryRunFlag(), base.OutputFlag())...),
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
					return base.Usagef("config set expects SETTING=VALUE, got %q", a)
				}
				// Broker settings accept no units, just as in the configuration file.
				if n, hasUnit := operations.PlainSetting(name, value); hasUnit && !ofBrokers {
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
		Name: "unset", Usage: "remove settings that were changed with config set", ArgsUsage: "SETTING...",
		Description: `The setting falls back to the next source. A topic falls back to the broker's value. A broker
falls back to the cluster-wide value, then to its configuration file, then to the default. balsa config describe shows
that value in the column OTHERWISE.

Examples:
  balsa config unset log.retention.ms
  balsa config unset retention.ms --topic orders --dry-run`,
		Flags: base.ClientFlags(append(targetFlags(), base.YesFlag(), base.DryRunFlag(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			targets, err := targetsOf(c)
			if err != nil {
				return err
			}
			var changes []operations.SettingChange
			for _, name := range c.Args().Slice() {
				for _, t := range append(targets, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBroker})[:max(len(targets), 1)] {
					// Brokers do not reject the removal of an unknown setting.
					if err := config.Known(scopeOf(t), name); err != nil {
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
	Before  *string `json:"before"` // null if it was not set on this target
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
	if ok, err := base.ConfirmSettings(c, targets, changes); !ok {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		// Ignore the error: the settings of a broker that is down cannot be read, but they can still be changed.
		before, _ := operations.DescribeConfigs(ctx, adm, targets)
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
