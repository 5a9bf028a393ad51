package admin

import (
	"fmt"
	"net/http"

	"github.com/balsa-broker/balsa/auth"
)

// audit logs a change that a request has made.
func (s *Server) audit(r *http.Request, what string) {
	if s.o.Guard != nil {
		s.o.Guard.Changed(auth.IdentityOfRequest(r), r.Pattern, what)
	}
}

// auditURL logs a successful change whose URL says everything about it.
func (s *Server) auditURL(r *http.Request, err error) {
	if err == nil && r.Method != http.MethodGet && r.Method != http.MethodHead {
		s.audit(r, fmt.Sprintf("%.1000s", r.URL.RequestURI()))
	}
}
