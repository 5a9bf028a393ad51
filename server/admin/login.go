package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

// Security authenticates the clients of the HTTP port. The zero value admits everybody.
type Security struct{ Guard *auth.Guard }

// Login reports whether every path except the probes requires a password, an OAuth token or a certificate.
func (s Security) Login() bool {
	return s.Guard != nil && s.Guard.Door(config.HTTPName).Login == config.Required
}

// requireEncryption refuses requests without TLS where a password must not cross the network in clear text.
func (s Security) requireEncryption(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.Guard != nil && !isProbe(r.URL.Path) && s.Guard.NeedsHTTPS(r) {
			refuse(w, r, http.StatusForbidden, "this port requires a login, so other machines must use https. "+
				"To permit passwords in clear text, set balsa.http.security=plaintext-login")
			return
		}
		next.ServeHTTP(w, r)
	})
}

// authenticate puts the client's identity into the context of each request, and rejects clients that fail to
// authenticate.
func (s Security) authenticate(next http.Handler, log *slog.Logger) http.Handler {
	if s.Guard == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isProbe(r.URL.Path) {
			next.ServeHTTP(w, r)
			return
		}
		monitoring := r.URL.Path == "/metrics" // metrics must keep working on an isolated broker
		var leaseErr error
		if s.Login() && !monitoring {
			leaseErr = s.Guard.AwaitLease(r.Context()) // so that the password is checked against current metadata
		}
		id, err := s.Identity(r)
		if errors.Is(err, auth.ErrUnavailable) {
			refuse(w, r, http.StatusServiceUnavailable, err.Error())
			return
		}
		if suspension, ok := errors.AsType[*auth.SuspensionError](cmp.Or(err, s.Guard.CheckSuspension(id))); ok {
			writeForbidden(w, r, suspension)
			return
		}
		if err != nil {
			log.Debug("refusing a request", "remote", r.RemoteAddr, "path", r.URL.Path, "err", err)
			s.Challenge(w)
			refuse(w, r, http.StatusUnauthorized, err.Error())
			return
		}
		if !monitoring && s.Guard.NeedsLease(id) {
			if err := cmp.Or(leaseErr, s.Guard.AwaitLease(r.Context())); err != nil {
				refuse(w, r, http.StatusServiceUnavailable, err.Error())
				return
			}
		}
		ctx, forget := s.Guard.WatchRequest(r, id)
		defer forget()
		r = r.WithContext(auth.WithIdentity(auth.FromHTTPPort(ctx), id))
		// Requests that change something must pass AdmitHTTP here. The few GET routes that return messages or
		// secrets call AdmitHTTP themselves.
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			if err := s.Guard.AdmitHTTP(r, id, auth.Tools); err != nil {
				writeForbidden(w, r, err)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// credentialPaths begin the paths at which a client may revoke its own credential.
var credentialPaths = []string{
	"/api/users", "/api/whoami", "/api/definitions", "/api/all-configuration", api.RevocationsPath,
}

// changesCredentials reports whether a request must be answered even if it ends its sender's session.
func changesCredentials(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead &&
		slices.ContainsFunc(credentialPaths, func(p string) bool { return strings.HasPrefix(r.URL.Path, p) })
}

// writeForbidden rejects a request that the guard does not admit. Clients of /api expect RabbitMQ's error format.
func writeForbidden(w http.ResponseWriter, r *http.Request, err error) {
	if !strings.HasPrefix(r.URL.Path, "/api/") {
		refuse(w, r, http.StatusForbidden, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusForbidden)
	// Encode fails only if the client has disconnected.
	_ = json.NewEncoder(w).Encode(map[string]string{"error": "Forbidden", "reason": err.Error()})
}

// Challenge sets the WWW-Authenticate headers for the supported authentication schemes.
func (s Security) Challenge(w http.ResponseWriter) {
	w.Header().Set("WWW-Authenticate", `Basic realm="Balsa", charset="UTF-8"`)
	if s.acceptsTokens() {
		w.Header().Add("WWW-Authenticate", `Bearer realm="Balsa"`)
	}
}

var (
	errNoLogin  = errors.New("this port asks for a user: a name and a password (Basic), or a client certificate")
	errNoTokens = errors.New("this port accepts no tokens: sasl.enabled.mechanisms has no OAUTHBEARER")
)

// acceptsTokens reports whether clients may authenticate with OAuth tokens.
func (s Security) acceptsTokens() bool {
	return s.Login() && slices.Contains(s.Guard.Mechanisms(config.HTTPName), "OAUTHBEARER")
}

// Identity authenticates the sender of a request. A password or a token takes precedence over a certificate.
func (s Security) Identity(r *http.Request) (auth.Identity, error) {
	id := auth.Identity{Principal: auth.Anonymous, Host: auth.HostOf(address(r.RemoteAddr))}
	if name, password, ok := r.BasicAuth(); ok && s.Login() {
		return s.Guard.PasswordOn(r.Context(), config.HTTPName, r.RemoteAddr, name, password)
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") && s.Login() {
		if !s.acceptsTokens() {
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
		id = id.WithCertificate(*r.TLS)
	}
	if s.Login() && id.Principal == auth.Anonymous {
		return id, errNoLogin
	}
	return id, nil
}

// address is the remote address of a request as a net.Addr.
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }
