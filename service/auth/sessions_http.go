package auth

import (
	"context"
	"net/http"
)

// WatchRequest returns a context that ends when the credential or the client certificate of an HTTP request is revoked,
// so that a long poll or a stream ends with it. Call forget when the request has been served.
func (g *Guard) WatchRequest(r *http.Request, id Identity) (_ context.Context, forget func()) {
	ctx, cancel := context.WithCancelCause(r.Context())
	forgets := []func(){func() { cancel(nil) }}
	if id.proof != nil {
		forgets = append(forgets, g.Watch(id, cancel))
	}

	// A password or a token may name the user of a connection that also has a certificate.
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 && !shows[*clientCertificate](g, id) {
		forgets = append(forgets, g.Watch(id.WithCertificate(*r.TLS), cancel))
	}
	return ctx, func() {
		for _, f := range forgets {
			f()
		}
	}
}

// shows reports whether a client has authenticated with evidence of the type E.
func shows[E evidence](g *Guard, id Identity) bool {
	if id.proof == nil {
		return false
	}
	g.sessions.mu.Lock()
	defer g.sessions.mu.Unlock()
	_, ok := id.proof.evidence.(E)
	return ok
}
