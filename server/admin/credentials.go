package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
)

// BrokerCredentials manages the credentials that a cluster issues to its brokers.
type BrokerCredentials interface {
	// Authority returns the certificate of the CA that clients must trust, as PEM text.
	Authority() ([]byte, error)
	NewToken(lifetime time.Duration) (api.JoinToken, error)
	Status(ctx context.Context) (api.BrokerCredentials, error)
	// Rotate begins a new generation, and does not wait for its completion.
	Rotate(ctx context.Context) (api.BrokerCredentials, error)
}

func (s *Server) credentialRoutes(mux *authorizingMux) {
	mux.HandleFunc("GET /v1/ca", func(w http.ResponseWriter, _ *http.Request) {
		certificate, err := s.o.Credentials.Authority()
		writeResult(w, api.Authority{Certificate: string(certificate)}, err)
	})
	mux.HandleFunc("GET /v1/broker-credentials", func(w http.ResponseWriter, r *http.Request) {
		status, err := s.o.Credentials.Status(r.Context())
		writeResult(w, status, err)
	})
	mux.HandleFunc("POST /v1/broker-credentials", func(w http.ResponseWriter, r *http.Request) {
		if hasBrokerHeader(w, r) {
			status, err := s.o.Credentials.Rotate(r.Context())
			auditURL(r, err)
			writeResult(w, status, err)
		}
	})
	mux.HandleFunc("POST /v1/join-tokens", s.newToken)
}

// newToken responds with a join token.
func (s *Server) newToken(w http.ResponseWriter, r *http.Request) {
	if !hasBrokerHeader(w, r) {
		return
	}

	// A listener that the operator has left open must not open the cluster port, whatever the ACLs say.
	if id := auth.IdentityOfRequest(r); id.Principal == auth.Anonymous && !id.Operator {
		writeText(w, http.StatusForbidden, "a join token needs a login, or --local on a broker's machine\n")
		return
	}
	lifetime, err := time.ParseDuration(r.URL.Query().Get("expires"))
	if err != nil || lifetime < api.MinTokenLifetime || lifetime > api.MaxTokenLifetime {
		writeText(w, http.StatusBadRequest,
			fmt.Sprintf("expires must be a duration from %v to %v\n", api.MinTokenLifetime, api.MaxTokenLifetime))
		return
	}
	token, err := s.o.Credentials.NewToken(lifetime)
	auditURL(r, err)
	w.Header().Set("Cache-Control", "no-store")
	writeResult(w, token, err)
}

// hasBrokerHeader reports whether a request has api.BrokerHeader, and responds with an error if it does not.
func hasBrokerHeader(w http.ResponseWriter, r *http.Request) bool {
	if r.Header.Get(api.BrokerHeader) != "yes" {
		writeText(w, http.StatusForbidden, "the header "+api.BrokerHeader+": yes is missing\n")
		return false
	}
	return true
}
