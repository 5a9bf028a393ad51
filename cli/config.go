package cli

import (
	"errors"
	"fmt"
	"net"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server"
)

func configCommand() *cli.Command {
	return &cli.Command{
		Name: "config", Usage: "settings: of a running cluster, and of a broker's file before it starts",
		Subcommands: []*cli.Command{
			configListCommand(), configDescribeCommand(), configSetCommand(), configUnsetCommand(),
			{
				Name: "check", Usage: "check a broker's file, environment and flags; starts nothing",
				Description: "It also reads the keys, certificates and other files that the settings name.\nExits 0 if everything is valid, and otherwise 2 with a list of the mistakes.\n\n" +
					"Examples:\n" +
					"  balsa config check --config-file balsa.yaml\n" +
					"  balsa config check --set num.partitions=3 --kafka-listen 0.0.0.0:9092 --kafka-advertise broker-1:9092",
				Flags: serveFlags(),
				Action: func(c *cli.Context) error {
					if _, err := arguments(c, 0, 0, ""); err != nil {
						return err
					}
					s, err := loadServe(c)
					if err != nil {
						return err
					}
					mistakes, unread := server.CheckFiles(s.Config)
					for _, ignored := range s.Config.Ignored() {
						mistakes = append(mistakes, ignored)
					}
					if len(mistakes) > 0 {
						return usagef("%v", errors.Join(mistakes...))
					}
					for _, err := range unread {
						fmt.Fprintln(c.App.ErrWriter, "not checked:", err)
					}
					for _, name := range s.Config.Unused() {
						fmt.Fprintf(c.App.ErrWriter, "%s is one of Kafka's settings that have no effect in Balsa\n", name)
					}
					for _, warning := range server.LoopbackNames(c.Context, s.Config, net.DefaultResolver.LookupNetIP) {
						fmt.Fprintln(c.App.ErrWriter, warning)
					}
					fmt.Fprintln(c.App.Writer, "sound")
					return nil
				},
			},
			{
				Name: "show", Usage: "print what a broker's file, environment and flags set",
				Description: "With --all it also prints the defaults.\n\n" +
					"Examples:\n" +
					"  balsa config show --config-file balsa.yaml\n" +
					"  balsa config show --all -o json",
				Flags: append(serveFlags(),
					&cli.BoolFlag{Name: "all", Aliases: []string{"a"}, Usage: "also settings that have their default"},
					outputFlag(),
				),
				Action: configShow,
			},
		},
	}
}

func configShow(c *cli.Context) error {
	if _, err := arguments(c, 0, 0, ""); err != nil {
		return err
	}
	b, err := loadSettings(c)
	if err != nil {
		return err
	}
	type row struct {
		Name    string  `json:"name"`
		Value   *string `json:"value"` // null: not set, and no default
		Type    string  `json:"type"`
		Default bool    `json:"is_default"`
		Doc     string  `json:"doc"`
	}
	rows, table := []row{}, [][]string{}
	for _, e := range config.DescribeBroker(b) {
		r := row{Name: e.Name, Value: &e.Value, Type: e.Type.String(), Default: e.Source == config.SourceDefault, Doc: e.Doc}
		if (r.Default && !c.Bool("all")) || !e.Listed() {
			continue
		}
		value := e.Value
		if e.Null {
			r.Value, value = nil, "-"
		}
		if e.Sensitive && !e.Null {
			hidden := "[hidden]"
			r.Value, value = &hidden, hidden
		}
		source := "set"
		if r.Default {
			source = "default"
		}
		rows = append(rows, r)
		table = append(table, []string{e.Name, value, source})
	}
	return show(c, rows, []string{"SETTING", "VALUE", "FROM"}, table)
}
