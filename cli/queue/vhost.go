package queue

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func VHostCommand() *cli.Command {
	return &cli.Command{
		Name: "vhost", Usage: "manage virtual hosts, each with its own queues and exchanges",
		Subcommands: []*cli.Command{
			vhostListCommand(), vhostDescribeCommand(), vhostCreateCommand(), vhostSuspendCommand(),
			vhostResumeCommand(), vhostDeleteCommand(),
		},
	}
}

func vhostListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list virtual hosts",
		Description: `Examples:
  balsa vhost list`,
		Flags: base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			all, err := base.CallAPI(c, func(client api.Client) ([]operations.VHostStatus, error) {
				return operations.ListVHosts(c.Context, client)
			})
			if err != nil {
				return err
			}
			var rows [][]string
			for _, v := range all {
				rows = append(rows, []string{
					v.Name, strconv.FormatInt(v.Ready, 10), strconv.FormatInt(v.Held, 10), v.State(),
				})
			}
			return base.Show(c, all, []string{"VHOST", "READY", "UNACKNOWLEDGED", "STATE"}, rows)
		},
	}
}

func vhostCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "create virtual hosts", ArgsUsage: "VHOST...",
		Description: `Clients select a virtual host with the path of the URL, as in amqp://host/app.

Examples:
  balsa vhost create app`,
		Flags: base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			return eachNamed(c, func(name string) (string, error) {
				done, err := declareStatus(base.CallAPI(c, func(client api.Client) (bool, error) {
					return client.CreateVHost(c.Context, name)
				}))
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
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete virtual hosts with all that they have",
		ArgsUsage: "VHOST...",
		Description: `The command shows what would be deleted and asks for confirmation. In a script, --yes is
required. The permissions and allow rules of the virtual host are deleted too. If it has topics, users or groups
of its own, --everything is required, and its groups must have no members. Topics of the virtual host / stay.

Examples:
  balsa vhost delete app --dry-run
  balsa vhost delete app --yes
  balsa vhost delete app --everything --dry-run`,
		Flags: base.APIFlags(base.RemovalFlags(&cli.BoolFlag{
			Name: "if-exists", Usage: "succeed even if a virtual host does not exist",
		}, &cli.BoolFlag{
			Name: "everything", Usage: "also delete the topics, users and groups of the virtual host",
		})...),
		Action: func(c *cli.Context) error {
			noteRemainingTopics(c)
			noteRemainingSubjects(c)
			return removal{
				noun: "virtual host", done: "deleted", alwaysConfirm: true, order: base.AnyOrder,
				inspect: func(name string) (base.Contents, error) { return inspectVHost(c, name) },
				effects: func() base.Preview { return vhostLosses(c) },
				remove: func(name string) (base.Contents, error) {
					n, _ := vhostContents(c, name) // Ignore the error; the deletion below reports it.
					remove := api.Client.DeleteVHost
					if c.Bool("everything") {
						remove = api.Client.DeleteTeam
					}
					err := base.WithAPI(c, func(client api.Client) error { return remove(client, c.Context, name) })
					return n, base.ReplaceNotFound(err, "there is no virtual host "+name)
				},
			}.run(c)
		},
	}
}

// noteRemainingTopics names the Kafka topics that the clients of the named virtual hosts see as streams.
func noteRemainingTopics(c *cli.Context) {
	// The deletion reports an error.
	all, _ := base.CallAPI(c, func(client api.Client) ([]api.Queue, error) {
		return client.Queues(c.Context, "/", "name,declared")
	})
	for _, vhost := range c.Args().Slice() {
		var topics []string
		for _, q := range all {
			if q.Declared != nil && !*q.Declared && strings.HasPrefix(q.Name, vhost+".") {
				topics = append(topics, q.Name)
			}
		}
		if len(topics) > 0 {
			fmt.Fprintf(c.App.ErrWriter, "balsa: these Kafka topics do not belong to %s, and stay: %s\n",
				vhost, humanize.List(topics, 20))
		}
	}
}

// noteRemainingSubjects names the schemas whose names begin with those of the named virtual hosts.
func noteRemainingSubjects(c *cli.Context) {
	for _, vhost := range c.Args().Slice() {
		// The deletion does not depend on the registry.
		subjects, _ := base.CallAPI(c, func(client api.Client) ([]string, error) {
			return base.Registry(c, client).Subjects(sr.WithParams(c.Context, sr.SubjectPrefix(vhost+".")))
		})
		if len(subjects) > 0 {
			fmt.Fprintf(c.App.ErrWriter, "balsa: these schemas are not deleted: %s\n", humanize.List(subjects, 20))
		}
	}
}

// vhostContents counts the queues of a virtual host, their messages, and the exchanges that clients have declared.
func vhostContents(c *cli.Context, name string) (base.Contents, error) {
	var queues []api.Queue
	var shares []api.Share
	exchanges, err := base.CallAPI(c, func(client api.Client) (_ []api.Exchange, err error) {
		const columns = "name,declared,messages_ready,messages_delayed,messages_unacknowledged"
		if queues, err = client.Queues(c.Context, name, columns); err != nil {
			return nil, err
		}
		shares = operations.SharesOfVHost(c.Context, client, name)
		return client.Exchanges(c.Context, name)
	})
	if err != nil {
		return base.Contents{}, base.ReplaceNotFound(err, noVHost(name))
	}
	queues = slices.DeleteFunc(queues, func(q api.Queue) bool { return q.Declared != nil && !*q.Declared })
	n := base.Contents{Queues: base.CountOf(queues), Exchanges: new(int64), Messages: new(int64), Shares: shares}
	if own, err := readVHost(c, name); err == nil && hasOwnNames(own) { // An older broker cannot tell.
		n.Topics = base.CountOf(own.Topics)
		n.Users = base.CountOf(own.Users)
		n.Groups = base.CountOf(own.Groups)
	}
	for _, q := range queues {
		*n.Messages += q.Waiting() + base.OrZero(q.Held)
	}
	for _, x := range exchanges {
		if x.Name != "" && !strings.HasPrefix(x.Name, "amq.") {
			*n.Exchanges++
		}
	}
	return n, nil
}
