package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Connections lists the client connections of the broker.
func (c Client) Connections(ctx context.Context) (all []Connection, err error) {
	err = c.Get(ctx, "/v1/clients", &all)
	return all, err
}

// CloseConnection closes a client connection of the broker. An AMQP client receives the reason, which may be empty.
func (c Client) CloseConnection(ctx context.Context, name, reason string) error {
	path := "/v1/clients/" + url.PathEscape(name) + "?reason=" + url.QueryEscape(reason)
	_, err := c.call(ctx, http.MethodDelete, path, BrokerHeader, nil, nil)
	return err
}

// The values of Connection.Protocol.
const (
	ProtocolKafka    = "kafka"
	ProtocolAMQP     = "amqp"
	ProtocolRocketMQ = "rocketmq"
	ProtocolZeroMQ   = "zeromq"
)

// Protocols returns all values of Connection.Protocol.
func Protocols() []string {
	return []string{ProtocolKafka, ProtocolAMQP, ProtocolRocketMQ, ProtocolZeroMQ}
}

// Connection describes the connection of a client to one broker.
type Connection struct {
	Name     string `json:"name"` // both addresses: "127.0.0.1:40000 -> 127.0.0.1:9092"
	Broker   int32  `json:"broker"`
	Protocol string `json:"protocol"`
	Peer     string `json:"peer"` // the client's address
	User     string `json:"user"`
	// Client is the client ID of a Kafka or RocketMQ client, or the connection name that an AMQP client has chosen.
	// For ZeroMQ, it is the type of the socket and its destination.
	Client    string    `json:"client"`
	Software  string    `json:"software"` // the client library and its version, if the client has sent them
	Connected time.Time `json:"connected"`
	Received  int64     `json:"received_bytes"`
	Sent      int64     `json:"sent_bytes"`

	// The remaining fields apply to AMQP only.
	VHost     string `json:"vhost,omitempty"`
	Channels  int    `json:"channels,omitempty"`
	Consumers int    `json:"consumers,omitempty"`
	Unacked   int    `json:"unacknowledged,omitempty"`
	Blocked   bool   `json:"blocked,omitempty"`
}

// ClosedConnection is the response to a request to close a connection.
type ClosedConnection struct {
	Name string `json:"name"`
}
