package admin

import (
	"fmt"
	"net/http"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/service/auth"
)

// audit logs a change that a request has made.
func (s *Server) audit(r *http.Request, what string) {
	s.o.Guard.Changed(auth.IdentityOfRequest(r), r.Pattern, what)
}

// auditURL logs a change whose URL says everything about it, unless it was rejected.
func (s *Server) auditURL(r *http.Request, err error) {
	what := fmt.Sprintf("%.1000s", r.URL.RequestURI())
	switch {
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
	case err == nil:
		s.audit(r, what)
	case cluster.OutcomeUnknown(err):
		s.audit(r, what+" (outcome unknown)")
	}
}

// auditFailure logs a request that has failed, but may still take effect.
func (s *Server) auditFailure(r *http.Request, err error) {
	if err != nil {
		s.auditURL(r, err)
	}
}
