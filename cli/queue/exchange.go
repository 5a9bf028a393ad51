package queue

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/words"
)

func ExchangeCommand() *cli.Command {
	return &cli.Command{
		Name: "exchange", Usage: "manage exchanges: they pass messages to queues and topics",
		Subcommands: []*cli.Command{
			exchangeListCommand(), exchangeDeclareCommand(), exchangeDeleteCommand(), exchangeBindCommand(), exchangeUnbindCommand(),
		},
	}
}

func exchangeListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list exchanges, or the bindings of one", ArgsUsage: "[EXCHANGE]",
		Description: "Examples:\n  balsa exchange list\n  balsa exchange list orders      its bindings",
		Flags:       managementFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			if len(args) == 1 {
				return listBindings(c, args[0])
			}
			var all []struct {
				Name       string         `json:"name"`
				VHost      string         `json:"vhost"`
				Type       string         `json:"type"`
				AutoDelete bool           `json:"auto_delete"`
				Internal   bool           `json:"internal"`
				Arguments  map[string]any `json:"arguments"`
			}
			if _, err := base.Manage(c, http.MethodGet, api.Path("exchanges", c.String("vhost")), nil, &all); err != nil {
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
	all := []bindingRow{}
	if _, err := base.Manage(c, http.MethodGet, api.Path("exchanges", c.String("vhost"), exchange, "bindings", "source"), nil, &all); err != nil {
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
		Name: "declare", Aliases: []string{"create"}, Usage: "make exchanges", ArgsUsage: "EXCHANGE...",
		Description: "A direct exchange compares the routing key, a topic exchange matches it with patterns such as eu.* or eu.#, a fanout exchange\n" +
			"takes every message, and a headers exchange compares headers.\n\n" +
			"Examples:\n" +
			"  balsa exchange declare orders --type topic\n" +
			"  balsa exchange declare orders --type topic --argument alternate-exchange=unrouted",
		Flags: managementFlags(
			&cli.StringFlag{Name: "type", Aliases: []string{"t"}, Value: "direct", Usage: "direct, topic, fanout, headers, x-consistent-hash or x-delayed-message"},
			argumentFlag("`ARGUMENT=VALUE` of the exchange; may be given several times"),
			&cli.BoolFlag{Name: "auto-delete", Usage: "delete it when its last binding has gone"},
			&cli.BoolFlag{Name: "internal", Usage: "only other exchanges may send to it"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			arguments, err := amqpArguments(c)
			if err != nil {
				return err
			}
			return eachNamed(c, func(name string) (string, error) {
				return declareStatus(base.Manage(c, http.MethodPut, api.Path("exchanges", c.String("vhost"), name), map[string]any{
					"type": c.String("type"), "durable": true, "auto_delete": c.Bool("auto-delete"), "internal": c.Bool("internal"), "arguments": arguments,
				}, nil))
			})
		},
	}
}

func exchangeDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete exchanges with their bindings", ArgsUsage: "EXCHANGE...",
		Description: base.RemovalHelp + "\n\nExamples:\n  balsa exchange delete orders --dry-run\n  balsa exchange delete orders --if-unused",
		Flags: managementFlags(base.RemovalFlags(
			&cli.BoolFlag{Name: "if-unused", Usage: "only if nothing is bound to it"},
			&cli.BoolFlag{Name: "if-exists", Usage: "an exchange that is not there is not an error"},
		)...),
		Action: func(c *cli.Context) error {
			look := func(name string) (base.Contents, error) { return exchangeContents(c, name) }
			return removal{noun: "exchange", done: "deleted", inspect: look, remove: func(name string) (base.Contents, error) {
				n, _ := look(name) // the deletion reports what is wrong
				path := api.Path("exchanges", c.String("vhost"), name) + "?if-unused=" + strconv.FormatBool(c.Bool("if-unused"))
				_, err := base.Manage(c, http.MethodDelete, path, nil, nil)
				return n, base.ReplaceNotFound(err, noExchange(c, name))
			}}.run(c)
		},
	}
}

// exchangeContents counts the bindings from and to an exchange.
func exchangeContents(c *cli.Context, name string) (base.Contents, error) {
	var from, to []bindingRow
	path := api.Path("exchanges", c.String("vhost"), name, "bindings")
	_, err := base.Manage(c, http.MethodGet, path+"/source", nil, &from)
	if err == nil {
		_, err = base.Manage(c, http.MethodGet, path+"/destination", nil, &to)
	}
	if err != nil {
		return base.Contents{}, base.ReplaceNotFound(err, noExchange(c, name))
	}
	if c.Bool("if-unused") && len(from) > 0 {
		err = fmt.Errorf("exchange %s would not be deleted, because it has %s", name, words.Plural(len(from), "binding"))
	}
	to = slices.DeleteFunc(to, func(b bindingRow) bool { return b.Source == name }) // those are in both lists
	return base.Contents{Bindings: base.CountOf(append(from, to...))}, err
}

func bindFlags() []cli.Flag {
	return managementFlags(
		&cli.StringFlag{Name: "key", Aliases: []string{"k"}, Usage: "the routing `KEY`, or the pattern of a topic exchange"},
		argumentFlag("`ARGUMENT=VALUE` of the binding; may be given several times"),
		&cli.BoolFlag{Name: "to-exchange", Usage: "the second name is an exchange, not a queue"},
		base.OutputFlag(),
	)
}

// bindingsPath returns the path of the bindings from an exchange to a queue or another exchange.
func bindingsPath(c *cli.Context, source, target string) string {
	kind := "q"
	if c.Bool("to-exchange") {
		kind = "e"
	}
	return api.Path("bindings", c.String("vhost"), "e", source, kind, target)
}

func noBindingEnds(c *cli.Context, source, target string) string {
	return fmt.Sprintf("exchange %s or %s does not exist in virtual host %s; balsa exchange list and balsa queue list --streams show what does", source, target, c.String("vhost"))
}

func exchangeBindCommand() *cli.Command {
	return &cli.Command{
		Name: "bind", Usage: "pass messages of an exchange to a queue or a topic", ArgsUsage: "EXCHANGE QUEUE",
		Description: "A binding to a topic may choose the records' key with the argument x-record-key: routing-key (the default), header:NAME or none.\n\n" +
			"Examples:\n" +
			"  balsa exchange bind orders eu-orders --key 'eu.#'\n" +
			"  balsa exchange bind orders archive --key '#' --argument x-record-key=header:customer\n" +
			"  balsa exchange bind orders audit --to-exchange --key '#'",
		Flags: bindFlags(),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			arguments, err := amqpArguments(c)
			if err != nil {
				return err
			}
			body := map[string]any{"routing_key": c.String("key"), "arguments": arguments}
			if _, err := base.Manage(c, http.MethodPost, bindingsPath(c, args[0], args[1]), body, nil); err != nil {
				return base.ReplaceNotFound(err, noBindingEnds(c, args[0], args[1]))
			}
			return base.Show(c, map[string]string{"exchange": args[0], "target": args[1], "status": "bound"}, nil, [][]string{{args[1] + ": bound to " + args[0]}})
		},
	}
}

func exchangeUnbindCommand() *cli.Command {
	return &cli.Command{
		Name: "unbind", Usage: "end a binding", ArgsUsage: "EXCHANGE QUEUE",
		Description: "The routing key and the arguments must be those of the binding: balsa exchange list EXCHANGE shows them.\n\n" +
			"Examples:\n  balsa exchange unbind orders eu-orders --key 'eu.#'",
		Flags: bindFlags(),
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			wanted, err := amqpArguments(c)
			if err != nil {
				return err
			}
			var all []bindingRow
			path := bindingsPath(c, args[0], args[1])
			if _, err := base.Manage(c, http.MethodGet, path, nil, &all); err != nil {
				return base.ReplaceNotFound(err, noBindingEnds(c, args[0], args[1]))
			}
			for _, b := range all {
				if b.Key != c.String("key") || argumentsText(b.Arguments) != argumentsText(wanted) {
					continue
				}
				if _, err := base.Manage(c, http.MethodDelete, path+api.Path(b.Properties)[len("/api"):], nil, nil); err != nil {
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
