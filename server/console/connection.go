package console

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/service/auth"
)

// maxChannelConsumers limits the consumers that are listed for one channel.
const maxChannelConsumers = 20

var (
	connectionParam = field{name: "connection", label: "Connection", required: true, kind: fixed}
	brokerParam     = field{name: "broker", label: "Broker", required: true, kind: fixed}
)

// OneConnection is a client connection with one page of its channels.
type OneConnection struct {
	Partial
	Paging
	Connection api.Connection `json:"connection"`
	// AMQP is nil for other protocols, and if the details could not be read.
	AMQP *AMQPDetails `json:"amqp"`
}

// AMQPDetails has what an AMQP connection has negotiated, and its channels. For AMQP 1.0, these are its sessions.
type AMQPDetails struct {
	Version          string   `json:"version"`
	ContainerID      string   `json:"container_id,omitempty"`
	HeartbeatSeconds int      `json:"heartbeat_seconds"`
	FrameMax         int      `json:"frame_max"`
	Properties       []Header `json:"client_properties"`
	// Channels list at most maxChannelConsumers consumers each, and only of queues that the visitor may see.
	Channels []management.Channel `json:"channels"`
}

// Unit returns what the protocol calls a channel.
func (d *AMQPDetails) Unit() string {
	if d.Version == "AMQP 1-0" {
		return "Session"
	}
	return "Channel"
}

// Unlisted returns how many consumers of a channel are left out.
func (*AMQPDetails) Unlisted(ch management.Channel) int {
	return max(ch.Consumers-len(ch.Consuming), 0)
}

// connectionOf finds the connection that the parameters connection and broker name.
func (v *visit) connectionOf(in url.Values) (c api.Connection, err error) {
	name := in.Get("connection")
	id, err := v.brokerOfConnection(in)
	if err != nil {
		return c, err
	}
	if node := v.c.o.Node(); id != node.Self() && !node.Alive(id) {
		return c, operations.Missing("broker %d is down, so its connections have ended", id)
	}
	all, err := v.adm.API().At(id).Connections(v.ctx)
	if err != nil {
		return c, err
	}
	i := slices.IndexFunc(all, func(c api.Connection) bool { return c.Name == name })
	if i < 0 {
		return c, operations.Missing("broker %d has no connection %s; it may have ended", id, humanize.Name(name))
	}
	return all[i], nil
}

// brokerOf returns the registered broker that the parameter broker names. It needs Describe on the cluster.
func (v *visit) brokerOf(in url.Values) (int32, error) {
	id, err := number(in, "broker", 0, 0, math.MaxInt32)
	if err != nil {
		return 0, err
	}
	if err := v.mayDescribe(); err != nil {
		return 0, err
	}
	if v.c.o.Node().Image().Brokers[int32(id)] == nil {
		return 0, operations.Missing("there is no broker %d", id)
	}
	return int32(id), nil
}

func readConnection(v *visit) (*OneConnection, error) {
	c, err := v.connectionOf(v.query)
	if err != nil {
		return nil, err
	}
	out := &OneConnection{Connection: c, Page: 1, Pages: 1}
	if c.Protocol != api.ProtocolAMQP {
		return out, nil
	}

	// Only the management API has the channels.
	var details management.Connection
	if err := v.adm.API().At(c.Broker).Get(v.ctx, api.Path("connections", c.Name), &details); err != nil {
		out.note(fmt.Errorf("the channels are missing: %w", err))
		return out, nil
	}
	out.AMQP = &AMQPDetails{
		Version: details.Protocol, ContainerID: details.ContainerID, HeartbeatSeconds: details.Timeout,
		FrameMax: details.FrameMax, Properties: headersOf(details.ClientProperties, listedBytes),
	}
	if out.AMQP.Channels, out.Paging, err = pageOf(v, details.ChannelDetails, rowsPerPage); err != nil {
		return nil, err
	}

	// The name of a queue needs its own permission, as in the list of consumers.
	for i := range out.AMQP.Channels {
		ch := &out.AMQP.Channels[i]
		ch.Consuming = slices.DeleteFunc(ch.Consuming, func(k management.Consumer) bool {
			return !v.permits(auth.OnQueue(kmsg.ACLOperationDescribe, c.VHost, k.Queue))
		})
		ch.Consuming = ch.Consuming[:min(len(ch.Consuming), maxChannelConsumers)]
	}
	return out, nil
}

// brokerOfConnection is brokerOf, but also accepts the administrators of a team, who have connections on any broker.
func (v *visit) brokerOfConnection(in url.Values) (int32, error) {
	if !v.id.IsMember() {
		return v.brokerOf(in)
	}
	id, err := number(in, "broker", 0, 0, math.MaxInt32)
	return int32(id), cmp.Or(err, v.require("connection", v.onHome(kmsg.ACLOperationDescribe)))
}
