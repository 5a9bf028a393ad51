package console

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Connections is one page of the client connections of all brokers and protocols.
type Connections struct {
	Partial
	Paging
	Connections []api.Connection `json:"connections"`
}

var connectionSorting = sorting[api.Connection]{
	ascending("client", func(c api.Connection) string { return c.Client }),
	ascending("address", func(c api.Connection) string { return c.Peer }),
	ascending("protocol", func(c api.Connection) string { return c.Protocol }),
	ascending("user", func(c api.Connection) string { return c.User }),
	ascending("broker", func(c api.Connection) int32 { return c.Broker }),
	descending("age", func(c api.Connection) int64 { return -c.Connected.UnixMilli() }),
	descending("received", func(c api.Connection) int64 { return c.Received }),
	descending("sent", func(c api.Connection) int64 { return c.Sent }),
}

var connectionParams = connectionSorting.params(
	field{name: "q", help: "Only connections whose client, software, address or user contains this text."},
	field{name: "protocol", choices: append([]string{"all"}, api.Protocols()...)},
	pageParam,
)

func readConnections(v *visit) (*Connections, error) {
	all, err := operations.ListConnections(v.ctx, v.adm)
	if statusOf(err) == http.StatusForbidden {
		return nil, err
	}
	out := &Connections{}
	out.note(err)
	protocol := v.query.Get("protocol")
	all = slices.DeleteFunc(all, func(c api.Connection) bool {
		otherProtocol := protocol != "" && protocol != "all" && protocol != c.Protocol
		return otherProtocol || !slices.ContainsFunc([]string{c.Client, c.Software, c.Name, c.User}, v.matchesFilter)
	})
	connectionSorting.apply(v, all)
	out.Connections, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

func connectionActions() []*action {
	return []*action{{
		name: "close-connection", section: "clients", list: "connections", title: "Close a connection", verb: "Close", danger: true,
		prepare: closeConnection,
		fields: []field{
			connectionParam, brokerParam,
			{name: "reason", label: "Reason", help: "The broker logs it, and an AMQP client receives it."},
		},
	}}
}

func closeConnection(v *visit, in url.Values) (*Change, error) {
	name, reason := in.Get("connection"), in.Get("reason")
	c, err := v.connectionOf(in)
	if err != nil {
		return nil, err
	}
	var says strings.Builder
	fmt.Fprintf(&says, "Close the connection from %s to broker %d", c.Peer, c.Broker)
	if c.Client != "" {
		says.WriteString(", of the client " + humanize.Name(c.Client))
	}
	says.WriteString(". Most clients reconnect at once.")
	if c.Unacked > 0 {
		says.WriteString(" Queues redeliver " + pluralText(c.Unacked, "unacknowledged message") + ".")
	}
	change := &Change{
		Says: says.String(), Command: v.command("connection close", []string{c.Peer}, flagsOf(in, "reason")...), back: link("connections"),
		do: func() (string, error) {
			return "The connection from " + c.Peer + " was closed.", operations.CloseConnection(v.ctx, v.adm, c.Broker, name, reason)
		},
	}
	change.dependsOn(c.Peer, c.Client)
	return change, nil
}
