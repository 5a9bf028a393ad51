package queue

import (
	"cmp"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func ExchangeCommand() *cli.Command {
	return &cli.Command{
		Name: "exchange", Usage: "manage exchanges, which route messages to queues and topics",
		Subcommands: []*cli.Command{
			exchangeListCommand(), exchangeDeclareCommand(), exchangeDeleteCommand(), exchangeBindCommand(), exchangeUnbindCommand(),
		},
	}
}

func exchangeListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list exchanges, or the bindings of one", ArgsUsage: "[EXCHANGE]",
		Description: `Examples:
  balsa exchange list
  balsa exchange list orders  # list its bindings`,
		Flags: managementFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			if len(args) == 1 {
				return listBindings(c, args[0])
			}
			all, err := base.CallAPI(c, func(client api.Client) ([]api.Exchange, error) {
				return client.Exchanges(c.Context, c.String("vhost"))
			})
			if err != nil {
				return base.ReplaceNotFound(err, noVHost(c.String("vhost")))
			}
			var rows [][]string
			for _, x := range all {
				text := withNoEffect(argumentsText(x.Arguments), meta.ExchangeNoEffect(x.Type, x.Arguments))
				rows = append(rows, []string{cmp.Or(x.Name, "(default)"), x.Type, text})
			}
			return base.Show(c, all, []string{"EXCHANGE", "TYPE", "ARGUMENTS"}, rows)
		},
	}
}

func listBindings(c *cli.Context, exchange string) error {
	all, err := base.InVHost(c, api.Client.BindingsFrom, exchange)
	if err != nil {
		return base.ReplaceNotFound(err, noExchange(c, exchange))
	}
	var rows [][]string
	for _, b := range all {
		rows = append(rows, []string{b.Key, b.TargetType, b.Target, argumentsText(b.Arguments)})
	}
	return base.Show(c, all, []string{"ROUTING KEY", "TO", "NAME", "ARGUMENTS"}, rows)
}

func exchangeDeclareCommand() *cli.Command {
	return &cli.Command{
		Name: "declare", Aliases: []string{"create"}, Usage: "create exchanges", ArgsUsage: "EXCHANGE...",
		Description: `A direct exchange routes by exact routing key. A topic exchange matches the routing key against
patterns such as eu.* or eu.#. A fanout exchange routes every message to all bindings, and a headers exchange matches
headers.

Examples:
  balsa exchange declare orders --type topic
  balsa exchange declare orders --type topic --argument alternate-exchange=unrouted`,
		Flags: managementFlags(
			&cli.StringFlag{Name: "type", Aliases: []string{"t"}, Value: "direct", Usage: "direct, topic, fanout, headers, x-consistent-hash, x-local-random or x-delayed-message"},
			argumentFlag("exchange `ARGUMENT=VALUE`"),
			&cli.BoolFlag{Name: "auto-delete", Usage: "delete the exchange when its last binding is removed"},
			&cli.BoolFlag{Name: "internal", Usage: "accept messages only from other exchanges"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			arguments, err := amqpArguments(c)
			if err != nil {
				return err
			}
			warnOfUnknown(c, arguments, meta.ExchangeArgumentNames())
			return eachNamed(c, func(name string) (string, error) {
				return declareObject(c, api.Client.DeclareExchange, api.Declaration{
					Name: name, Type: c.String("type"), Durable: true, AutoDelete: c.Bool("auto-delete"),
					Internal: c.Bool("internal"), Arguments: arguments,
				})
			})
		},
	}
}

func exchangeDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete exchanges with their bindings", ArgsUsage: "EXCHANGE...",
		Description: base.RemovalHelp + `

Examples:
  balsa exchange delete orders --dry-run
  balsa exchange delete orders --if-unused`,
		Flags: managementFlags(base.RemovalFlags(
			&cli.BoolFlag{Name: "if-unused", Usage: "delete only if nothing is bound to the exchange"},
			&cli.BoolFlag{Name: "if-exists", Usage: "succeed even if an exchange does not exist"},
		)...),
		Action: func(c *cli.Context) error {
			look := func(name string) (base.Contents, error) { return exchangeContents(c, name) }
			return removal{
				noun: "exchange", done: "deleted", inspect: look, kind: api.DeletableExchange, order: exchangeOrder(c),
				remove: func(name string) (base.Contents, error) {
					n, _ := look(name) // Ignore the error; the deletion below reports it.
					only := api.Conditions{IfUnused: c.Bool("if-unused")}
					err := base.WithAPI(c, func(client api.Client) error {
						return client.DeleteExchange(c.Context, c.String("vhost"), name, only)
					})
					return n, base.ReplaceNotFound(err, noExchange(c, name))
				},
			}.run(c)
		},
	}
}

// exchangeOrder keeps the order of the arguments if one deletion can make a later exchange unused.
func exchangeOrder(c *cli.Context) base.Order {
	if c.Bool("if-unused") {
		return base.InOrder
	}
	return base.AnyOrder
}

// exchangeContents counts the bindings from and to an exchange.
func exchangeContents(c *cli.Context, name string) (base.Contents, error) {
	var from, to []api.Binding
	err := base.WithAPI(c, func(client api.Client) (err error) {
		from, to, err = operations.ExchangeBindings(c.Context, client, c.String("vhost"), name)
		return err
	})
	if err != nil {
		return base.Contents{}, base.ReplaceNotFound(err, noExchange(c, name))
	}
	if c.Bool("if-unused") && len(from) > 0 {
		err = fmt.Errorf("exchange %s would not be deleted, because it has %s", name, humanize.Plural(len(from), "binding"))
	}
	return base.Contents{Bindings: base.CountOf(append(from, to...))}, err
}

func bindFlags() []cli.Flag {
	return managementFlags(
		&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "routing `KEY`, or a pattern for a topic exchange"},
		argumentFlag("binding `ARGUMENT=VALUE`"),
		&cli.BoolFlag{Name: "to-exchange", Usage: "the second name is an exchange, not a queue"},
		base.OutputFlag(),
	)
}

// bindingOf returns the binding that the arguments and bindFlags describe.
func bindingOf(c *cli.Context) (b api.Binding, err error) {
	b = api.Binding{Source: c.Args().Get(0), Target: c.Args().Get(1), TargetType: "queue", Key: c.String("key")}
	if c.Bool("to-exchange") {
		b.TargetType = "exchange"
	}
	b.Arguments, err = amqpArguments(c)
	return b, err
}

func noBindingEnds(c *cli.Context, source, target string) string {
	return fmt.Sprintf("exchange %s or %s does not exist in virtual host %s; see balsa exchange list and balsa queue "+
		"list --streams", source, target, c.String("vhost"))
}

func exchangeBindCommand() *cli.Command {
	return &cli.Command{
		Name: "bind", Usage: "bind a queue or topic to an exchange", ArgsUsage: "EXCHANGE QUEUE",
		Description: `In a binding to a topic, the argument x-record-key selects the key of the records: routing-key
(the default), header:NAME or none.

Examples:
  balsa exchange bind orders eu-orders --key 'eu.#'
  balsa exchange bind orders archive --key '#' --argument x-record-key=header:customer
  balsa exchange bind orders audit --to-exchange --key '#'`,
		Flags: bindFlags(),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			b, err := bindingOf(c)
			if err != nil {
				return err
			}
			err = base.WithAPI(c, func(client api.Client) error { return client.Bind(c.Context, c.String("vhost"), b) })
			if err != nil {
				return base.ReplaceNotFound(err, noBindingEnds(c, args[0], args[1]))
			}
			return base.Show(c, map[string]string{"exchange": args[0], "target": args[1], "status": "bound"}, nil, [][]string{{args[1] + ": bound to " + args[0]}})
		},
	}
}

func exchangeUnbindCommand() *cli.Command {
	return &cli.Command{
		Name: "unbind", Usage: "remove a binding", ArgsUsage: "EXCHANGE QUEUE",
		Description: `The routing key and arguments must match the binding exactly. balsa exchange list EXCHANGE
shows them.

Examples:
  balsa exchange unbind orders eu-orders --key 'eu.#'`,
		Flags: append(bindFlags(), base.YesFlag(), base.DryRunFlag()),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			wanted, err := bindingOf(c)
			if err != nil {
				return err
			}
			all, err := base.InVHost(c, api.Client.BindingsBetween, wanted)
			if err != nil {
				return base.ReplaceNotFound(err, noBindingEnds(c, args[0], args[1]))
			}
			for _, b := range all {
				if b.Key != wanted.Key || argumentsText(b.Arguments) != argumentsText(wanted.Arguments) {
					continue
				}
				effect := fmt.Sprintf("this unbinds %s from %s for the key %q", args[1], args[0], b.Key)
				if ok, err := base.PreviewOrConfirm(c, effect); !ok {
					return err
				}
				wanted.ID = b.ID
				err := base.WithAPI(c, func(client api.Client) error {
					return client.Unbind(c.Context, c.String("vhost"), wanted)
				})
				if err != nil {
					return err
				}
				return base.Show(c, map[string]string{"exchange": args[0], "target": args[1], "status": "unbound"}, nil, [][]string{{args[1] + ": unbound from " + args[0]}})
			}
			return base.Errorf(base.ExitNotFound, "there is no such binding; balsa exchange list %s shows those that exist", args[0])
		},
	}
}

func noExchange(c *cli.Context, name string) string {
	return fmt.Sprintf("there is no exchange %s in virtual host %s; balsa exchange list shows those that exist", name, c.String("vhost"))
}
