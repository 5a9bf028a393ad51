package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

func LogLevelCommand() *cli.Command {
	return &cli.Command{
		Name: "log-level", Usage: "view and change the log levels of running brokers",
		Subcommands: []*cli.Command{logLevelListCommand(), logLevelSetCommand()},
	}
}

// rootLogger is Kafka's name for the logger that supplies the default level.
const rootLogger = "root"

// loggerTargets returns the brokers in --broker, or all live brokers.
func loggerTargets(ctx context.Context, c *cli.Context, adm operations.Client) ([]operations.ConfigTarget, error) {
	var out []operations.ConfigTarget
	for _, id := range c.IntSlice("broker") {
		out = append(out, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBrokerLogger, Name: fmt.Sprint(id)})
	}
	if len(out) > 0 {
		return out, nil
	}
	m, err := adm.BrokerMetadata(ctx)
	for _, id := range m.Brokers.NodeIDs() {
		out = append(out, operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBrokerLogger, Name: fmt.Sprint(id)})
	}
	return out, err
}

func loggerFlag() cli.Flag {
	return &cli.IntSliceFlag{Name: "broker", Usage: "only the `BROKER` with this ID", DefaultText: "all"}
}

// brokerLogger is a logger's level as JSON.
type brokerLogger struct {
	Broker string `json:"broker"`
	Logger string `json:"logger"`
	Level  string `json:"level"`
}

func showLoggers(c *cli.Context, rows []brokerLogger, err error) error {
	var table [][]string
	for _, r := range rows {
		table = append(table, []string{r.Broker, r.Logger, r.Level})
	}
	return base.ShowWith(c, rows, []string{"BROKER", "LOGGER", "LEVEL"}, table, err)
}

func logLevelListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list the loggers of the brokers and their levels",
		Description: `Examples:
  balsa log-level list
  balsa log-level list --broker 1 -o json`,
		Flags: base.ClientFlags(loggerFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				targets, err := loggerTargets(ctx, c, adm)
				if err != nil {
					return err
				}
				brokers, err := operations.DescribeConfigs(ctx, adm, targets)
				rows := []brokerLogger{}
				for _, b := range brokers {
					for _, l := range b.Configs {
						rows = append(rows, brokerLogger{b.Name, l.Name, operations.TextOf(l.Value)})
					}
				}
				return showLoggers(c, rows, err)
			})
		},
	}
}

func logLevelSetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "change log levels until the next restart", ArgsUsage: "[LOGGER=]LEVEL...",
		Description: `LEVEL is debug, info, warn or error. Without LOGGER, it applies to all loggers that have no
level of their own. LOGGER=default removes a logger's own level.

Examples:
  balsa log-level set debug --broker 1
  balsa log-level set raft=debug
  balsa log-level set raft=default`,
		Flags: base.ClientFlags(loggerFlag(), base.DryRunFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			var changes []operations.SettingChange
			for _, a := range c.Args().Slice() {
				logger, level, named := strings.Cut(a, "=")
				if !named {
					logger, level = rootLogger, a
				}
				value := new(strings.ToUpper(level))
				switch {
				case level == "default" && logger != rootLogger:
					value = nil
				case !slices.Contains([]string{"TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"}, *value):
					return base.Usagef("%q is not a level: debug, info, warn or error", a)
				}
				changes = append(changes, operations.SettingChange{Name: logger, Value: value})
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				targets, err := loggerTargets(ctx, c, adm)
				if err != nil {
					return err
				}
				failed := operations.AlterConfigs(ctx, adm, targets, changes, c.Bool("dry-run"))
				rows, failures := []brokerLogger{}, []error(nil)
				for _, t := range targets {
					failures = append(failures, failed[t])
					for _, change := range changes {
						if failed[t] == nil {
							rows = append(rows, brokerLogger{t.Name, change.Name, cmp.Or(operations.TextOf(change.Value), "default")})
						}
					}
				}
				return showLoggers(c, rows, errors.Join(failures...))
			})
		},
	}
}
