package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/admin/management"
	"github.com/balsa-broker/balsa/internal/text"
	"github.com/balsa-broker/balsa/operations"
)

func definitionsCommand() *cli.Command {
	return &cli.Command{
		Name: "definitions", Usage: "move queues, exchanges, bindings, policies and users between clusters, also from RabbitMQ",
		Subcommands: []*cli.Command{definitionsExportCommand(), definitionsImportCommand()},
	}
}

func definitionsPath(vhost string) string {
	if vhost != "" {
		return operations.APIPath("definitions", vhost)
	}
	return operations.APIPath("definitions")
}

func definitionsExportCommand() *cli.Command {
	return &cli.Command{
		Name: "export", Usage: "print definitions as RabbitMQ's JSON",
		Description: "Messages are not part of it, and exclusive queues are not, because they belong to a connection.\n" +
			"Users are exported with their permissions, but without their passwords.\n\n" +
			"Examples:\n  balsa definitions export > definitions.json\n  balsa definitions export --vhost app",
		Flags: operatorFlags(&cli.StringFlag{Name: "vhost", Aliases: []string{"V"}, DefaultText: "all", Usage: "only this virtual host `VHOST`"}),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			var all json.RawMessage
			if _, err := manage(c, http.MethodGet, definitionsPath(c.String("vhost")), nil, &all); err != nil {
				return replaceNotFound(err, "there is no virtual host "+c.String("vhost")+"; balsa vhost list shows those that exist")
			}
			return printJSON(c.App.Writer, all)
		},
	}
}

func definitionsImportCommand() *cli.Command {
	return &cli.Command{
		Name: "import", Usage: "declare everything in a file of definitions", ArgsUsage: "FILE",
		Description: "The file is RabbitMQ's JSON, from `rabbitmqctl export_definitions FILE` or from balsa definitions export; - is standard input.\n" +
			"Queues, exchanges and users that exist stay as they are; policies and permissions are replaced. An entry that cannot be\n" +
			"imported is named, the others are imported all the same, and the exit code is 1.\n" +
			"Users keep their RabbitMQ passwords for the mechanism PLAIN, and their permissions become ACLs.\n\n" +
			"Examples:\n  balsa definitions import definitions.json\n  balsa definitions import app.json --vhost app",
		Flags: operatorFlags(&cli.StringFlag{
			Name: "vhost", Aliases: []string{"V"}, Usage: "the virtual host `VHOST` of entries that name none",
			DefaultText: "the one that the file was exported from, or /",
		}, outputFlag()),
		Action: func(c *cli.Context) error {
			args, err := arguments(c, 1, 1, "FILE")
			if err != nil {
				return err
			}
			parts, err := readDefinitions(c, args[0])
			if err != nil {
				return err
			}
			return importDefinitions(c, parts)
		},
	}
}

func readDefinitions(c *cli.Context, file string) (map[string]json.RawMessage, error) {
	var b []byte
	var err error
	if file == "-" {
		b, err = io.ReadAll(interruptible(c.Context, c.App.Reader))
	} else {
		b, err = os.ReadFile(file) //nolint:gosec // the user names the file
	}
	if err == nil {
		b, err = text.Document(b)
	}
	if err != nil {
		return nil, usagef("%v", err)
	}
	parts := map[string]json.RawMessage{}
	if err := json.Unmarshal(b, &parts); err != nil {
		return nil, usagef("%s is no file of definitions: %v", file, withLocation(b, err))
	}
	if !slices.ContainsFunc(management.DefinitionLists, func(list string) bool { return parts[list] != nil }) {
		keys := sortedKeys(parts) // the values may be passwords
		return nil, usagef("%s is no file of definitions: it has no queues, exchanges, users or other such lists; its keys include %.40q",
			file, keys[:min(len(keys), 10)])
	}
	return parts, nil
}
