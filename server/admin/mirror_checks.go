package admin

import (
	"context"
	"fmt"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
)

// MirrorChecks examines the sources of mirrors, and compares them with this cluster. The methods that receive a request
// read this cluster with the permissions of its sender. All methods may be called concurrently.
type MirrorChecks interface {
	Check(r *http.Request, mirror api.MirrorCheckRequest) (*api.MirrorCheck, error)
	StartVerification(r *http.Request, mirror, topics string) (*api.Verification, error)
	PollVerification(ctx context.Context, id string) (*api.Verification, error)
	CancelVerification(id string) (*api.Verification, error)
}

func (s *Server) mirrorCheckRoutes(mux *authorizingMux) {
	checks := s.o.MirrorChecks
	route := func(pattern string, serve func(*http.Request) (any, error)) {
		mux.Handle(pattern, s.mirrorRoute(func(r *http.Request, _ Mirrors) (any, error) { return serve(r) }))
	}
	route("POST /v1/mirror-check", func(r *http.Request) (any, error) {
		var req api.MirrorCheckRequest
		if err := readMirrorRequest(r, maxMirrorRequest, &req, true); err != nil {
			return nil, err
		}
		// Even a check that fails has connected to the source.
		s.audit(r, fmt.Sprintf("check of the source %.1000s for mirror %.200q",
			req.Settings["bootstrap.servers"], req.Name))
		return checks.Check(r, req)
	})
	route("POST /v1/mirror-verifications", func(r *http.Request) (any, error) {
		result, err := checks.StartVerification(r, r.URL.Query().Get("mirror"), r.URL.Query().Get("topics"))
		if err == nil {
			s.auditURL(r, nil)
		}
		return result, err
	})
	route("GET /v1/mirror-verifications/{id}", func(r *http.Request) (any, error) {
		return checks.PollVerification(r.Context(), r.PathValue("id"))
	})
	route("DELETE /v1/mirror-verifications/{id}", func(r *http.Request) (any, error) {
		result, err := checks.CancelVerification(r.PathValue("id"))
		if err == nil {
			s.auditURL(r, nil)
		}
		return result, err
	})
}
