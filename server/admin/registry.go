package admin

import (
	"net"
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server/listener"
)

// isRegistry reports whether a request is for the schema registry, which has its own routes and permissions.
func isRegistry(r *http.Request) bool { return strings.HasPrefix(r.URL.Path+"/", api.RegistryPath+"/") }

func (s *Server) registry(w http.ResponseWriter, r *http.Request) {
	h := s.o.Schemas()
	if h == nil {
		refuse(w, r, http.StatusServiceUnavailable, "the broker is starting")
		return
	}
	h.ServeHTTP(w, r)
}

// ServeRegistry is like Serve for a second port, which has only the schema registry, at its root.
func (s *Server) ServeRegistry(socket net.Listener) error {
	noProbes := func(*http.Request) bool { return false }
	return s.serve(socket, listener.HTTP{Server: s.registryHTTP, Probe: noProbes, Refuse: refuseRegistry})
}

// belowRegistry moves the path of each request below api.RegistryPath.
func belowRegistry(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		below := func(path string) string { return api.RegistryPath + "/" + strings.TrimPrefix(path, "/") }
		r.URL.Path, r.URL.RawPath = below(r.URL.Path), below(r.URL.EscapedPath())
		next.ServeHTTP(w, r)
	})
}

// refuse rejects a request before it reaches its route. Clients of the registry expect its format for every error.
func refuse(w http.ResponseWriter, r *http.Request, status int, reason string) {
	if isRegistry(r) {
		refuseRegistry(w, r, status, reason)
		return
	}
	writeText(w, status, reason+"\n")
}

func refuseRegistry(w http.ResponseWriter, _ *http.Request, status int, reason string) {
	(&api.RegistryError{Code: status, Message: reason}).Respond(w)
}
