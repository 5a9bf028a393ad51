package admin

import (
	"cmp"
	"net/http"
	"time"

	"github.com/balsa-broker/balsa/auth"
)

// The values of Connection.Protocol.
const (
	ProtocolKafka = "kafka"
	ProtocolAMQP  = "amqp"
)

// maxCloseReason bounds the reason for closing a connection. AMQP sends it, behind a prefix, in a string of at most 255 bytes.
const maxCloseReason = 200

// Connection describes the connection of a Kafka or AMQP client to one broker. A list of them answers /v1/clients.
type Connection struct {
	Name     string `json:"name"` // both addresses: "127.0.0.1:40000 -> 127.0.0.1:9092"
	Broker   int32  `json:"broker"`
	Protocol string `json:"protocol"`
	Peer     string `json:"peer"` // the client's address
	User     string `json:"user"`
	// Client is Kafka's client ID, or the connection name that an AMQP client has chosen.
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

// Clients gives access to the client connections of this broker. Its methods may be called concurrently.
type Clients interface {
	Connections() []Connection
	// Close closes the connection with this name, and reports whether there was one. An AMQP client receives the reason.
	Close(name, reason string) bool
}

// ClosedConnection answers a request to close a connection.
type ClosedConnection struct {
	Name string `json:"name"`
}

func (s *Server) listClients(w http.ResponseWriter, _ *http.Request) {
	writeCompact(w, s.o.Clients.Connections())
}

func (s *Server) closeClient(w http.ResponseWriter, r *http.Request) {
	name, reason := r.PathValue("name"), cmp.Or(r.URL.Query().Get("reason"), "closed by an operator")
	switch {
	case r.Header.Get(BrokerHeader) != "yes":
		text(w, http.StatusForbidden, "the header "+BrokerHeader+": yes is missing\n")
	case len(reason) > maxCloseReason:
		text(w, http.StatusBadRequest, "the reason is longer than 200 bytes\n")
	case !s.o.Clients.Close(name, reason):
		text(w, http.StatusNotFound, "this broker has no such connection\n")
	default:
		by := auth.IdentityOfRequest(r)
		s.o.Logger.Info("An operator closed a client connection", "connection", name, "reason", reason, "user", by.Principal, "remote", by.Host)
		writeCompact(w, ClosedConnection{name})
	}
}
