package management

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/service/auth"
)

// toObject converts a struct to an object, so that paginate can filter and sort it.
func toObject(v any) (object, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	var o object
	return o, json.Unmarshal(b, &o)
}

func (a *handlers) listConnections(r *http.Request, vhost string) (any, error) {
	list := []object{}
	for _, c := range a.connections(r.Context()) {
		if user := userInPath(r); (vhost == "" || c.VHost == vhost) && (user == "" || c.User == user) {
			o, err := toObject(c)
			if err != nil {
				return nil, err
			}
			list = append(list, o)
		}
	}
	return list, nil
}

func (a *handlers) connectionOf(r *http.Request) (*Connection, error) {
	all := a.connections(r.Context())
	i := slices.IndexFunc(all, func(c Connection) bool { return c.Name == pathValue(r, "name") })
	if i < 0 {
		return nil, errNotFound
	}
	return &all[i], nil
}

func (a *handlers) getConnection(r *http.Request) (any, error) {
	c, err := a.connectionOf(r)
	if err != nil {
		return nil, err
	}
	return c, nil
}

func (a *handlers) closeConnection(r *http.Request) (any, error) {
	c, err := a.connectionOf(r)
	if err != nil {
		return nil, err
	}
	return noBody, a.disconnect(r, c)
}

func (a *handlers) closeConnectionsOfUser(r *http.Request) (any, error) {
	for _, c := range a.connections(r.Context()) {
		if c.User != userInPath(r) {
			continue
		}
		if err := a.disconnect(r, &c); err != nil {
			return nil, err
		}
	}
	return noBody, nil
}

// closeReason returns the reason that the AMQP client receives. A forwarding broker passes it in the query.
func closeReason(r *http.Request) string {
	return fmt.Sprintf("%.200s", cmp.Or(r.Header.Get("X-Reason"), r.URL.Query().Get("reason"), "Closed via management plugin"))
}

// disconnect closes a connection on whichever broker has it. It is not an error if the connection has already ended.
func (a *handlers) disconnect(r *http.Request, c *Connection) error {
	if c.Node == nodeName(a.Node.Self()) {
		a.Close(c.Name, closeReason(r))
		return nil
	}
	for _, b := range a.brokers() {
		if nodeName(b.ID) != c.Node {
			continue
		}
		path := LocalConnections + "/" + url.PathEscape(c.Name) + "?reason=" + url.QueryEscape(closeReason(r))
		_, code, err := a.Peer(b.ID).Raw(r.Context(), http.MethodDelete, path, 0)
		if err == nil && code != http.StatusNoContent && code != http.StatusNotFound {
			err = fmt.Errorf("broker %d answers with status %d", b.ID, code)
		}
		return err
	}
	return nil
}

// closeOwnConnection closes a connection to this broker.
func (a *handlers) closeOwnConnection(r *http.Request) (any, error) {
	if !a.Close(pathValue(r, "name"), closeReason(r)) {
		return nil, errNotFound
	}
	return noBody, nil
}

// channels lists the channels of the connections for which keep returns true.
func (a *handlers) channels(ctx context.Context, keep func(*Connection) bool) ([]object, error) {
	list := []object{}
	for _, c := range a.connections(ctx) {
		if !keep(&c) {
			continue
		}
		for _, ch := range c.ChannelDetails {
			o, err := toObject(ch)
			if err != nil {
				return nil, err
			}
			o["name"], o["node"], o["vhost"], o["user"] = fmt.Sprintf("%s (%d)", c.Name, ch.Number), c.Node, c.VHost, c.User
			o["connection_details"] = object{"name": c.Name, "peer_host": c.PeerHost, "peer_port": c.PeerPort}
			list = append(list, o)
		}
	}
	return list, nil
}

func (a *handlers) listChannels(r *http.Request, vhost string) (any, error) {
	return a.channels(r.Context(), func(c *Connection) bool { return vhost == "" || c.VHost == vhost })
}

// channelsOfConnection serves /connections/NAME/channels. The route matches "channels" with a wildcard, because a
// literal would make the pattern conflict with /connections/username/USER.
func (a *handlers) channelsOfConnection(r *http.Request) (any, error) {
	if _, err := a.connectionOf(r); err != nil || pathValue(r, "channels") != "channels" {
		return nil, errNotFound
	}
	return a.channels(r.Context(), func(c *Connection) bool { return c.Name == pathValue(r, "name") })
}

func (a *handlers) getChannel(r *http.Request) (any, error) {
	name := pathValue(r, "name")
	list, err := a.channels(r.Context(), func(c *Connection) bool { return strings.HasPrefix(name, c.Name) })
	if i := slices.IndexFunc(list, func(o object) bool { return o["name"] == name }); i >= 0 {
		return list[i], nil
	}
	return nil, cmp.Or[error](err, errNotFound)
}

// providedName returns the beginning of the name that the client has given its connection, or "".
func (c *Connection) providedName() string {
	name, _ := c.ClientProperties["connection_name"].(string)
	return fmt.Sprintf("%.256s", name)
}

// consumers lists the consumers of a virtual host, or of all if vhost is empty.
// The name that a client has given its connection needs the same permission as the list of connections.
func (a *handlers) consumers(r *http.Request, vhost string) []object {
	id := auth.IdentityOfRequest(r)
	seesNames := !a.Guard.Checks(id) || a.Guard.Permits(id, auth.OnVHost(describe, id.Home()))
	list := []object{}
	for _, c := range a.connections(r.Context()) {
		if vhost != "" && c.VHost != vhost {
			continue
		}
		name := ""
		if seesNames {
			name = c.providedName()
		}
		for _, ch := range c.ChannelDetails {
			for _, k := range ch.Consuming {
				list = append(list, object{
					"consumer_tag": k.Tag, "queue": object{"name": k.Queue, "vhost": c.VHost}, "ack_required": !k.NoAck, "exclusive": k.Exclusive,
					"prefetch_count": k.Prefetch, "messages_unacknowledged": k.Held, "active": true, "activity_status": "up", "arguments": object{},
					"channel_details": object{
						"name": fmt.Sprintf("%s (%d)", c.Name, ch.Number), "number": ch.Number, "connection_name": c.Name, "node": c.Node, "user": c.User,
						"peer_host": c.PeerHost, "peer_port": c.PeerPort, "user_provided_name": name,
					},
				})
			}
		}
	}
	return list
}

func (a *handlers) listConsumers(r *http.Request, vhost string) (any, error) {
	return a.consumers(r, vhost), nil
}
