package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/config"
)

// Security says how the server's port treats its clients. The zero value encrypts nothing and asks for no user.
type Security struct {
	Guard *auth.Guard // needed for the others
	TLS   bool        // encrypt
	// Login asks for a user on every path but /healthz and /readyz: a password, an OAuth token or a certificate. It needs TLS.
	Login bool
}

// identify puts the client into the context of each request, and refuses those who are to log in and do not.
func (s Security) identify(next http.Handler, log *slog.Logger) http.Handler {
	if s.Guard == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/healthz" || r.URL.Path == "/readyz" { // supervisors and load balancers are no users
			next.ServeHTTP(w, r)
			return
		}
		monitoring := r.URL.Path == "/metrics" // it must keep working on an isolated broker
		var unleased error
		if s.Login && !monitoring {
			unleased = s.Guard.AwaitLease(r.Context()) // before the password is checked
		}
		id, err := s.Identity(r)
		if err != nil {
			log.Debug("refusing a request", "remote", r.RemoteAddr, "path", r.URL.Path, "err", err)
			s.Challenge(w)
			text(w, http.StatusUnauthorized, err.Error()+"\n")
			return
		}
		if !monitoring && s.Guard.NeedsLease(id) {
			if err := cmp.Or(unleased, s.Guard.AwaitLease(r.Context())); err != nil {
				text(w, http.StatusServiceUnavailable, err.Error()+"\n")
				return
			}
		}
		r = r.WithContext(auth.WithIdentity(auth.FromHTTPPort(r.Context()), id))
		// Every change passes the guard here. The few GET routes that return messages ask it themselves.
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			if err := s.Guard.AdmitHTTP(r, id, auth.Tools); err != nil {
				refuse(w, r, err)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// refuse answers a request that the guard does not admit. Clients of /api expect RabbitMQ's form of an error.
func refuse(w http.ResponseWriter, r *http.Request, err error) {
	if !strings.HasPrefix(r.URL.Path, "/api/") {
		text(w, http.StatusForbidden, err.Error()+"\n")
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusForbidden)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": "Forbidden", "reason": err.Error()}) // the client is gone: nobody to tell
}

// Challenge tells a client how it can log in.
func (s Security) Challenge(w http.ResponseWriter) {
	w.Header().Set("WWW-Authenticate", `Basic realm="Balsa", charset="UTF-8"`)
	if s.tokens() {
		w.Header().Add("WWW-Authenticate", `Bearer realm="Balsa"`)
	}
}

var (
	errNoLogin  = errors.New("this port asks for a user: a name and a password (Basic), or a client certificate")
	errNoTokens = errors.New("this port takes no tokens: sasl.enabled.mechanisms has no OAUTHBEARER")
)

// tokens says whether clients may log in with OAuth tokens.
func (s Security) tokens() bool {
	return s.Login && slices.Contains(s.Guard.Mechanisms(config.HTTPName), "OAUTHBEARER")
}

// Identity is who sends a request. A password or a token counts more than a certificate.
func (s Security) Identity(r *http.Request) (auth.Identity, error) {
	id := auth.Identity{Principal: auth.Anonymous, Host: auth.HostOf(address(r.RemoteAddr))}
	if name, password, ok := r.BasicAuth(); ok && s.Login {
		return s.Guard.Password(r.Context(), r.RemoteAddr, name, password)
	}
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") && s.Login {
		if !s.tokens() {
			return id, errNoTokens
		}
		who, _, err := s.Guard.Token(auth.WithIdentity(r.Context(), id), config.HTTPName, strings.TrimSpace(token))
		return who, err
	}
	if r.TLS != nil {
		var err error
		if id.Principal, err = s.Guard.CertificatePrincipal(*r.TLS, config.HTTPName); err != nil {
			return id, err
		}
	}
	if s.Login && id.Principal == auth.Anonymous {
		return id, errNoLogin
	}
	return id, nil
}

// address is the remote address of a request, which net/http has as text.
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }
