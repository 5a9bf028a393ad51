package admin

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/balsa-broker/balsa/api"
)

// remoteTimeout is longer than the default of balsa.remote.timeout.ms, and shorter than api.Timeout.
const remoteTimeout = 37 * time.Second

// Remote is the cluster's object store.
type Remote interface {
	Status(ctx context.Context) *api.RemoteStatus
	Check(ctx context.Context) (*api.RemoteCheck, error)
	CreateMarker(ctx context.Context) (*api.RemoteOwner, error)
	TakeOver(ctx context.Context, cluster string) (*api.RemoteOwner, error)
}

func (s *Server) remoteRoutes(mux *authorizingMux) {
	if s.o.Remote == nil {
		return
	}
	handle := func(pattern string, call func(context.Context, Remote, *http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost && r.Header.Get(api.RemoteHeader) != "yes" {
				writeText(w, http.StatusForbidden, "the header "+api.RemoteHeader+": yes is missing\n")
				return
			}
			store := s.o.Remote()
			if store == nil {
				writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
				return
			}
			tooSlow := errors.New("the object store did not respond in time")
			ctx, cancel := context.WithTimeoutCause(r.Context(), remoteTimeout, tooSlow)
			defer cancel()
			result, err := call(ctx, store, r)
			s.auditURL(r, err)
			writeResult(w, result, err)
		})
	}
	handle("GET /v1/remote", func(ctx context.Context, store Remote, _ *http.Request) (any, error) {
		return store.Status(ctx), nil
	})
	handle("POST /v1/remote/check", func(ctx context.Context, store Remote, _ *http.Request) (any, error) {
		return store.Check(ctx)
	})
	handle("POST /v1/remote/marker", func(ctx context.Context, store Remote, _ *http.Request) (any, error) {
		return store.CreateMarker(ctx)
	})
	handle("POST /v1/remote/take-over/{cluster}", func(ctx context.Context, store Remote, r *http.Request) (any, error) {
		return store.TakeOver(ctx, r.PathValue("cluster"))
	})
}
