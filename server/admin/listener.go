package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/balsa-broker/balsa/server/listener"
)

// Serve serves requests on socket until Shutdown, and then returns nil. It closes the socket.
func (s *Server) Serve(socket net.Listener) error {
	return s.serve(socket, listener.HTTP{Server: s.http, Probe: isHealthCheck, Refuse: refuse})
}

func (s *Server) serve(socket net.Listener, front listener.HTTP) error {
	l := s.o.Listener
	if l == nil {
		l = listener.New(listener.Options{Guard: cmp.Or(s.o.Security.Guard, s.o.Guard)})
	}
	err := l.RunHTTP(socket, front)
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("http: %w", err)
	}
	return nil
}

// isHealthCheck reports whether a request is a health probe from a supervisor or load balancer. A request with a body
// never counts as a probe.
func isHealthCheck(r *http.Request) bool {
	return isProbe(r.URL.Path) && r.ContentLength == 0
}
