package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func ConnectionCommand() *cli.Command {
	return &cli.Command{
		Name: "connection", Usage: "list and close the connections of clients",
		Subcommands: []*cli.Command{connectionListCommand(), connectionCloseCommand()},
	}
}

// connectionFilters are the names of the flags that select connections.
var connectionFilters = []string{"protocol", "of-user", "client", "host", "vhost", "broker"}

func connectionFlags(own ...cli.Flag) []cli.Flag {
	return base.ClientFlags(append([]cli.Flag{
		&cli.StringFlag{
			Name: "protocol", Usage: "only connections with this `PROTOCOL`: kafka, amqp, rocketmq or zeromq",
			Action: func(_ *cli.Context, v string) error {
				if !slices.Contains(api.Protocols(), v) {
					return base.Usagef("--protocol must be kafka, amqp, rocketmq or zeromq, not %q", v)
				}
				return nil
			},
		},
		&cli.StringFlag{Name: "of-user", Usage: "only the connections of this `USER` (--user is your own login)"},
		&cli.StringFlag{Name: "client", Usage: "only connections with this client `ID` or AMQP connection name"},
		&cli.StringFlag{Name: "host", Usage: "only connections from this IP `ADDRESS`"},
		&cli.StringFlag{Name: "vhost", Usage: "only connections to this `VHOST`, or of its users"},
		&cli.IntFlag{Name: "broker", Usage: "only connections to the broker with this `ID`", DefaultText: "all"},
	}, append(own, base.HTTPFlag(), base.OutputFlag())...)...)
}

// selectedConnection reports whether a connection passes the filters on the command line.
func selectedConnection(c *cli.Context, k api.Connection) bool {
	host, _, _ := net.SplitHostPort(k.Peer)
	home, login := meta.SplitQualified(k.User)
	if home != meta.DefaultVHost {
		k.VHost = home
	}
	if login == c.String("of-user") {
		k.User = login
	}
	for flag, value := range map[string]string{"protocol": k.Protocol, "of-user": k.User, "client": k.Client, "host": host, "vhost": k.VHost} {
		if c.IsSet(flag) && c.String(flag) != value {
			return false
		}
	}
	if c.IsSet("vhost") && k.Protocol != api.ProtocolAMQP && (k.VHost == "" || k.VHost == meta.DefaultVHost) {
		return false
	}
	return !c.IsSet("broker") || c.Int("broker") == int(k.Broker)
}

// connections lists and closes client connections on all brokers, or on the one broker that --http names.
type connections struct {
	list  func(context.Context) ([]api.Connection, error)
	close func(ctx context.Context, k api.Connection, reason string) error
}

// withConnections connects to the cluster and runs f. The connection lists that f receives omit the command's own
// connections, so that the command never closes them.
func withConnections(c *cli.Context, f func(connections) error) error {
	if c.String("http") != "" {
		return base.WithAPI(c, func(client api.Client) error {
			return f(connections{
				list: client.Connections,
				close: func(ctx context.Context, k api.Connection, reason string) error {
					return client.CloseConnection(ctx, k.Name, reason)
				},
			})
		})
	}
	own := "balsa-" + rand.Text()[:8]
	cl, err := base.Connect(c, kgo.ClientID(own))
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := operations.NewClient(cl)
	return f(connections{
		list: func(ctx context.Context) ([]api.Connection, error) {
			all, err := operations.ListConnections(ctx, adm)
			return slices.DeleteFunc(all, func(k api.Connection) bool { return k.Client == own }), err
		},
		close: func(ctx context.Context, k api.Connection, reason string) error {
			return operations.CloseConnection(ctx, adm, k.Broker, k.Name, reason)
		},
	})
}

// selected lists the connections that pass the filters. If it returns an error, the connections of some brokers are
// missing.
func (s connections) selected(c *cli.Context) ([]api.Connection, error) {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	all, err := s.list(ctx)
	return slices.DeleteFunc(all, func(k api.Connection) bool { return !selectedConnection(c, k) }), err
}

func connectionListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list the client connections of all brokers",
		Description: `CLIENT is the ID of a Kafka or RocketMQ client, or the connection name of an AMQP client. A Kafka
client usually has several connections to each broker. With --http, only the connections of that broker are listed; this
works even when the broker has reached max.connections.

Examples:
  balsa connection list
  balsa connection list --protocol amqp --vhost shop
  balsa connection list --of-user billing -o json`,
		Flags: connectionFlags(),
		Action: func(c *cli.Context) error {
			return withConnections(c, func(s connections) error {
				all, err := s.selected(c)
				return base.ShowWith(c, all, connectionHeader, connectionRows(all), err)
			})
		},
	}
}

var connectionHeader = []string{"ADDRESS", "BROKER", "PROTOCOL", "USER", "CLIENT", "SOFTWARE", "VHOST", "AGE", "RECEIVED", "SENT"}

func connectionRows(all []api.Connection) (rows [][]string) {
	for _, k := range all {
		protocol := k.Protocol
		if k.Blocked {
			protocol += " (blocked)"
		}
		rows = append(rows, []string{
			k.Peer, strconv.Itoa(int(k.Broker)), protocol, cmp.Or(k.User, "-"), cmp.Or(k.Client, "-"), cmp.Or(k.Software, "-"), cmp.Or(k.VHost, "-"),
			base.AgeText(new(k.Connected.Unix())), humanize.Bytes(k.Received), humanize.Bytes(k.Sent),
		})
	}
	return rows
}

func connectionCloseCommand() *cli.Command {
	return &cli.Command{
		Name: "close", Usage: "close client connections", ArgsUsage: "[ADDRESS...]",
		Description: `Name connections by the ADDRESS that balsa connection list shows, or select them with flags.
Selected connections are shown first, and closed after you confirm; without a terminal this needs --yes.

The messages that an AMQP client has not acknowledged are delivered again. Most clients reconnect at once. To keep a
client out, use balsa acl deny or balsa user delete.

Examples:
  balsa connection close 192.0.2.7:40312
  balsa connection close --client billing --dry-run
  balsa connection close --of-user shop --reason 'password changed' --yes`,
		Flags: connectionFlags(
			&cli.BoolFlag{Name: "all", Usage: "close all client connections"},
			&cli.StringFlag{Name: "reason", Usage: "the `TEXT` that AMQP clients receive and that the broker logs"},
			base.YesFlag(), &cli.BoolFlag{Name: "dry-run", Usage: "show the connections without closing them"},
		),
		Action: func(c *cli.Context) error {
			names := c.Args().Slice()
			switch {
			case len(names) > 0 && c.Bool("all"):
				return base.Usagef("connection close: give either addresses or --all")
			case len(names) == 0 && !c.Bool("all") && !slices.ContainsFunc(connectionFilters, c.IsSet):
				return base.Usagef("connection close: give an ADDRESS, a filter such as --client, or --all; see balsa connection close --help")
			}
			return withConnections(c, func(s connections) error { return closeConnections(c, s, names) })
		},
	}
}

func closeConnections(c *cli.Context, s connections, names []string) error {
	all, err := s.selected(c)
	if err != nil && len(all) == 0 {
		return err
	}
	failures := []error{err}
	if len(names) > 0 {
		var unknown []error
		all, unknown = namedConnections(all, names)
		failures = append(failures, unknown...)
	} else if len(all) == 0 {
		return base.Errorf(base.ExitNotFound, "no connection matches; balsa connection list shows those that exist")
	}
	if len(names) == 0 && !c.Bool("yes") && !c.Bool("dry-run") {
		if err := base.PrintTable(c.App.ErrWriter, connectionHeader, connectionRows(all)); err != nil {
			return err
		}
		if ok, err := base.ConfirmOn(c, c.App.ErrWriter, fmt.Sprintf("Close %s?", humanize.Plural(len(all), "connection"))); !ok {
			return err
		}
	} else if len(all) > 0 && !c.Bool("dry-run") {
		var effects []string
		for _, connection := range all {
			effects = append(effects, "this closes the connection of "+connection.User+" from "+connection.Peer)
		}
		if ok, err := base.ConfirmEffects(c, effects...); !ok {
			return err
		}
	}
	type result struct {
		api.Connection
		Status string `json:"status"`
	}
	results, rows := []result{}, [][]string{}
	for _, k := range all {
		status, err := s.closeOne(c, k)
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", k.Peer, err))
			continue
		}
		results = append(results, result{k, status})
		rows = append(rows, []string{fmt.Sprintf("%s (%s, broker %d): %s", k.Peer, k.Protocol, k.Broker, status)})
	}
	return errors.Join(append(failures, base.ShowText(c, results, func(w io.Writer) error { return base.PrintTable(w, nil, rows) }))...)
}

// namedConnections returns the connections with these addresses or full names, and an error for each name that matches
// no connection.
func namedConnections(all []api.Connection, names []string) (found []api.Connection, unknown []error) {
	matched := map[string]bool{}
	found = slices.DeleteFunc(all, func(k api.Connection) bool {
		matched[k.Peer], matched[k.Name] = true, true
		return !slices.Contains(names, k.Peer) && !slices.Contains(names, k.Name)
	})
	for _, name := range names {
		if !matched[name] {
			unknown = append(unknown, base.Errorf(base.ExitNotFound, "there is no connection %s; balsa connection list shows those that exist", name))
		}
	}
	return found, unknown
}

func (s connections) closeOne(c *cli.Context, k api.Connection) (status string, err error) {
	if c.Bool("dry-run") {
		return "would be closed", nil
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	err = s.close(ctx, k, c.String("reason"))
	if base.ExitCode(err) == base.ExitNotFound || api.HasStatus(err, http.StatusNotFound) {
		return "had already ended", nil
	}
	return "closed", err
}
