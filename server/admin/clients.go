package admin

import (
	"cmp"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
)

// maxCloseReason bounds the reason for closing a connection. AMQP sends the reason after a prefix, in a string of at
// most 255 bytes.
const maxCloseReason = 200

// Clients gives access to the client connections of this broker. Its methods may be called concurrently.
type Clients interface {
	Connections() []api.Connection
	// Close closes the connection with this name, and reports whether there was one. An AMQP client receives the reason.
	Close(name, reason string) bool
}

func (s *Server) listClients(w http.ResponseWriter, r *http.Request) {
	writeCompact(w, s.connectionsFor(auth.IdentityOfRequest(r)))
}

func (s *Server) closeClient(w http.ResponseWriter, r *http.Request) {
	name, reason := r.PathValue("name"), cmp.Or(r.URL.Query().Get("reason"), "closed by an operator")
	switch {
	case r.Header.Get(api.BrokerHeader) != "yes":
		writeText(w, http.StatusForbidden, "the header "+api.BrokerHeader+": yes is missing\n")
	case len(reason) > maxCloseReason:
		writeText(w, http.StatusBadRequest, "the reason is longer than 200 bytes\n")
	case !s.mayClose(auth.IdentityOfRequest(r), name) || !s.o.Clients.Close(name, reason):
		writeText(w, http.StatusNotFound, "this broker has no such connection\n")
	default:
		audit(r, "closed the connection "+name+": "+reason)
		writeCompact(w, api.ClosedConnection{Name: name})
	}
}
