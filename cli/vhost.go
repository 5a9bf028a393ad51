package cli

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func vhostCommand() *cli.Command {
	return &cli.Command{
		Name: "vhost", Usage: "manage virtual hosts: each has queues and exchanges of its own",
		Subcommands: []*cli.Command{vhostListCommand(), vhostCreateCommand(), vhostDeleteCommand()},
	}
}

func vhostListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list virtual hosts",
		Description: "Examples:\n  balsa vhost list",
		Flags:       operatorFlags(outputFlag()),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			var all []struct {
				Name  string `json:"name"`
				Ready int64  `json:"messages_ready"`
				Held  int64  `json:"messages_unacknowledged"`
			}
			if _, err := manage(c, http.MethodGet, operations.APIPath("vhosts"), nil, &all); err != nil {
				return err
			}
			var rows [][]string
			for _, v := range all {
				rows = append(rows, []string{v.Name, strconv.FormatInt(v.Ready, 10), strconv.FormatInt(v.Held, 10)})
			}
			return show(c, all, []string{"VHOST", "READY", "HELD"}, rows)
		},
	}
}

func vhostCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "make virtual hosts", ArgsUsage: "VHOST...",
		Description: "Clients name it behind the address: amqp://host/app.\n\nExamples:\n  balsa vhost create app",
		Flags:       operatorFlags(outputFlag()),
		Action: func(c *cli.Context) error {
			return eachNamed(c, "VHOST", func(name string) (string, error) {
				done, err := declareStatus(manage(c, http.MethodPut, operations.APIPath("vhosts", name), nil, nil))
				if done == "declared" {
					done = "created"
				}
				return done, err
			})
		},
	}
}

func vhostDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete virtual hosts with all their queues and exchanges", ArgsUsage: "VHOST...",
		Description: "It shows what would be deleted and asks first. In a script it needs --yes.\n\n" +
			"Examples:\n  balsa vhost delete app --dry-run\n  balsa vhost delete app --yes",
		Flags: operatorFlags(removalFlags(&cli.BoolFlag{Name: "if-exists", Usage: "a virtual host that is not there is not an error"})...),
		Action: func(c *cli.Context) error {
			look := func(name string) (contents, error) { return vhostContents(c, name) }
			return removal{noun: "virtual host", done: "deleted", alwaysConfirm: true, inspect: look, remove: func(name string) (contents, error) {
				n, _ := look(name) // the deletion reports what is wrong
				_, err := manage(c, http.MethodDelete, operations.APIPath("vhosts", name), nil, nil)
				return n, replaceNotFound(err, "there is no virtual host "+name)
			}}.run(c)
		},
	}
}

// vhostContents counts the queues of a virtual host, their messages, and the exchanges that clients have declared.
func vhostContents(c *cli.Context, name string) (contents, error) {
	queues, err := queuesOfVHost(c, name)
	if err != nil {
		return contents{}, err
	}
	var exchanges []struct{ Name string }
	if _, err := manage(c, http.MethodGet, operations.APIPath("exchanges", name)+"?columns=name", nil, &exchanges); err != nil {
		return contents{}, err
	}
	n := contents{Queues: countOf(queues), Exchanges: new(int64), Messages: new(int64)}
	for _, q := range queues {
		*n.Messages += q.waiting() + orZero(q.Held)
	}
	for _, x := range exchanges {
		if x.Name != "" && !strings.HasPrefix(x.Name, "amq.") {
			*n.Exchanges++
		}
	}
	return n, nil
}
