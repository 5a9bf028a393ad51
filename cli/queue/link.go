package queue

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// LinkCommand returns the command for shovels and federation.
func LinkCommand() *cli.Command {
	return &cli.Command{
		Name: "link", Usage: "manage shovels and federation, which move messages between brokers",
		Subcommands: []*cli.Command{
			linkListCommand(), linkShowCommand(), linkSetCommand(), linkDeleteCommand(),
			linkControlCommand(api.PauseLinks, "paused", "stop the links of a shovel or an upstream, and keep it",
				"The links first finish the messages that they hold. A link from an exchange keeps its queue at the "+
					"source,\nwhere messages collect."),
			linkControlCommand(api.ResumeLinks, "resumed", "let the links of a shovel or an upstream run",
				"This also starts a definition that was copied from a backup or another cluster, or whose owner was "+
					"deleted.\nIts links then run with your permissions."),
			linkControlCommand(api.RestartLinks, "restarted", "reconnect the links of a shovel or an upstream",
				"A link reconnects by itself. Restart it after you have removed a message that it cannot move."),
			linkAllowCommand(),
		},
	}
}

func linkKindFlag() cli.Flag {
	return &cli.StringFlag{Name: "kind", Value: "shovel", Usage: "the `KIND` of NAME: shovel, upstream or upstream-set"}
}

// namedLink returns the definition that a name and the flags identify, without its value.
func namedLink(c *cli.Context, name string) (api.LinkDefinition, error) {
	component, err := operations.LinkComponent(c.String("kind"))
	if err != nil {
		return api.LinkDefinition{}, base.Usagef("--kind: %v", err)
	}
	return api.LinkDefinition{Component: component, VHost: c.String("vhost"), Name: name}, nil
}

// withLink calls f for a definition, and explains that it does not exist.
func withLink(c *cli.Context, name string, f func(api.Client, api.LinkDefinition) error) error {
	d, err := namedLink(c, name)
	if err != nil {
		return err
	}
	err = base.WithAPI(c, func(client api.Client) error { return f(client, d) })
	return base.ReplaceNotFound(err, fmt.Sprintf("there is no %s %s in virtual host %s; balsa link show lists the "+
		"definitions, and --kind selects their kind", c.String("kind"), name, d.VHost))
}

func readLinks(c *cli.Context) ([]api.Link, error) {
	links, err := base.CallAPI(c, func(client api.Client) ([]api.Link, error) {
		return client.Links(c.Context, c.String("vhost"))
	})
	return links, base.ReplaceNotFound(err, noVHost(c.String("vhost")))
}

func linkListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list links with their state and progress",
		Description: `Each shovel is one link. A federated exchange or queue has one for each of its upstreams. MOVED
counts from the link's last start, and BACKLOG is the number of ready messages in its source.

Examples:
  balsa link list
  balsa link list --vhost shop --check`,
		Flags: managementFlags(
			&cli.BoolFlag{Name: "check", Usage: "exit with 6 if a link is neither running nor paused"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			links, err := readLinks(c)
			if err != nil {
				return err
			}
			if err := base.ShowText(c, links, func(w io.Writer) error { return printLinks(w, links) }); err != nil {
				return err
			}
			if c.Bool("check") {
				return failingLinks(links)
			}
			return nil
		},
	}
}

func printLinks(w io.Writer, links []api.Link) error {
	var rows [][]string
	var reasons []string
	for _, l := range links {
		backlog := "-"
		if l.Backlog != nil {
			backlog = strconv.FormatInt(*l.Backlog, 10)
		}
		rows = append(rows, []string{
			l.Name, l.Kind, l.State, operations.LinkEndText(l.From), operations.LinkEndText(l.To),
			strconv.FormatInt(l.Moved, 10), backlog,
		})
		if l.Reason != "" {
			reasons = append(reasons, base.OneLine(operations.LinkTitle(l.LinkID)+": "+l.Reason)+"\n")
		}
	}

	header := []string{"LINK", "KIND", "STATE", "FROM", "TO", "MOVED", "BACKLOG"}
	if err := base.PrintTable(w, header, rows); err != nil || len(reasons) == 0 {
		return err
	}
	_, err := fmt.Fprint(w, "\n"+strings.Join(reasons, ""))
	return err
}

// failingLinks returns an error that names the links that are neither running nor paused, or nil.
func failingLinks(links []api.Link) error {
	var names []string
	for _, l := range links {
		if l.Failing() {
			names = append(names, operations.LinkTitle(l.LinkID))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return base.Errorf(base.ExitUnhealthy, "not running: %s", base.ShortList(names))
}

func linkShowCommand() *cli.Command {
	return &cli.Command{
		Name: "show", Usage: "print the definitions of shovels and upstreams, with their passwords hidden",
		Description: `balsa link set accepts a printed definition, and keeps the passwords that are hidden in it.

Examples:
  balsa link show
  balsa link show --vhost shop -o json`,
		Flags: managementFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			all, err := base.CallAPI(c, func(client api.Client) ([]api.LinkDefinition, error) {
				return client.LinkDefinitions(c.Context, c.String("vhost"))
			})
			if err != nil {
				return base.ReplaceNotFound(err, noVHost(c.String("vhost")))
			}
			return base.ShowLines(c, all, func(d api.LinkDefinition) string {
				return fmt.Sprintf("%s %s: %s", operations.LinkKind(d.Component), humanize.Name(d.Name), d.Value)
			})
		},
	}
}

func linkDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete shovels or upstreams", ArgsUsage: "NAME...",
		Description: `Their links first finish the messages that they hold. A link from an exchange then deletes its
queue at the source, unless that has messages.

` + base.RemovalHelp + `

Examples:
  balsa link delete orders
  balsa link delete east --kind upstream --if-exists --yes`,
		Flags: managementFlags(base.RemovalFlags(linkKindFlag(), &cli.BoolFlag{
			Name: "if-exists", Usage: "succeed even if a definition does not exist",
		})...),
		Action: func(c *cli.Context) error {
			return removal{
				noun: c.String("kind"), done: "deleted",
				inspect: func(name string) (base.Contents, error) {
					return base.Contents{}, withLink(c, name, func(client api.Client, d api.LinkDefinition) error {
						_, err := client.LinkDefinition(c.Context, d)
						return err
					})
				},
				remove: func(name string) (base.Contents, error) {
					return base.Contents{}, withLink(c, name, func(client api.Client, d api.LinkDefinition) error {
						return client.DeleteLinkDefinition(c.Context, d)
					})
				},
			}.run(c)
		},
	}
}

func linkControlCommand(action, done, usage, description string) *cli.Command {
	return &cli.Command{
		Name: action, Usage: usage, ArgsUsage: "NAME",
		Description: fmt.Sprintf("%s\n\nExamples:\n  balsa link %[2]s orders\n  balsa link %[2]s east --kind upstream",
			description, action),
		Flags: managementFlags(linkKindFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			name := c.Args().First()
			err := withLink(c, name, func(client api.Client, d api.LinkDefinition) error {
				return client.ControlLinks(c.Context, d, action)
			})
			if err != nil {
				return err
			}
			return base.ShowLine(c, map[string]string{"name": name, "status": done}, "%s: %s", name, done)
		},
	}
}

func linkAllowCommand() *cli.Command {
	return &cli.Command{
		Name: "allow", Usage: "let a team's administrators define links", ArgsUsage: "[HOST:PORT...]",
		Description: `Their links may use the team's virtual host, and dial these addresses. The list replaces the
previous one, and a link to any other address stops. This needs an administrator of the cluster.

Examples:
  balsa link allow --vhost shop rabbit-1:5672 rabbit-2:5672
  balsa link allow --vhost shop --revoke`,
		Flags: managementFlags(
			&cli.BoolFlag{Name: "revoke", Usage: "stop all links that the team's administrators have defined"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			hosts, vhost := append([]string{}, c.Args().Slice()...), c.String("vhost")
			if c.Bool("revoke") && len(hosts) > 0 {
				return base.Usagef("link allow: --revoke takes no addresses")
			}
			err := base.WithAPI(c, func(client api.Client) error {
				if c.Bool("revoke") {
					return client.ForbidLinks(c.Context, vhost)
				}
				return client.AllowLinks(c.Context, vhost, hosts)
			})
			if err != nil {
				return base.ReplaceNotFound(err, noVHost(vhost))
			}

			says := "may have links, which may dial " + cmp.Or(strings.Join(hosts, ", "), "no address")
			if c.Bool("revoke") {
				says = "may have no links"
			}
			result := map[string]any{"vhost": vhost, "allowed": !c.Bool("revoke"), "hosts": hosts}
			return base.ShowLine(c, result, "%s: %s", vhost, says)
		},
	}
}
