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
	"github.com/balsa-broker/balsa/operations"
)

func LogLevelCommand() *cli.Command {
	return &cli.Command{
		Name: "log-level", Usage: "how much running brokers log",
		Subcommands: []*cli.Command{logLevelListCommand(), logLevelSetCommand()},
	}
}

// rootLogger is Kafka's name for what has no logger of its own.
const rootLogger = "root"

// loggerTargets are the brokers of --broker, or all that are up.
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
	return &cli.IntSliceFlag{Name: "broker", Usage: "of the broker with the id `BROKER`; may be given several times", DefaultText: "all"}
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
		Description: "Examples:\n" +
			"  balsa log-level list\n" +
			"  balsa log-level list --broker 1 -o json",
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
		Name: "set", Usage: "change what running brokers log, until they are restarted", ArgsUsage: "[LOGGER=]LEVEL...",
		Description: "A LEVEL is debug, info, warn or error. Without a LOGGER it is for all that have no level of their own; default takes a logger's own\n" +
			"level away.\n\n" +
			"Examples:\n" +
			"  balsa log-level set debug --broker 1\n" +
			"  balsa log-level set raft=debug\n" +
			"  balsa log-level set raft=default",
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
