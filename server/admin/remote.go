package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// remoteTimeout is longer than the default of balsa.remote.timeout.ms, and shorter than api.Timeout.
const remoteTimeout = 37 * time.Second

// Remote is the cluster's object store.
type Remote interface {
	Status(ctx context.Context) *api.RemoteStatus
	Check(ctx context.Context) (*api.RemoteCheck, error)
	CreateMarker(ctx context.Context) (*api.RemoteOwner, error)
	TakeOver(ctx context.Context, cluster string) (*api.RemoteOwner, error)
	ForceTakeOver(ctx context.Context, cluster string) (*api.RemoteOwner, error)
	PlanTakeOver(ctx context.Context, cluster string, force bool) (*api.TakeOverPlan, error)
	UndoTakeOver(ctx context.Context, cluster string, dryRun bool) (*api.RemoteOwner, error)
	Claims(ctx context.Context) (*api.RemoteClaims, error)
	Release(ctx context.Context, cluster string, dryRun bool) (*api.RemoteClaims, error)
}

func (s *Server) remoteRoutes(mux *authorizingMux) {
	if s.o.Remote == nil {
		return
	}
	handle := func(pattern string, call func(context.Context, Remote, *http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			changes := r.Method == http.MethodPost || r.Method == http.MethodDelete
			if changes && r.Header.Get(api.RemoteHeader) != "yes" {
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
	handle("GET /v1/remote/claims", func(ctx context.Context, store Remote, _ *http.Request) (any, error) {
		return store.Claims(ctx)
	})
	handle("DELETE /v1/remote/claims/{cluster}", aboutCluster("dry_run", Remote.Release))
	handle("GET /v1/remote/take-over/{cluster}", aboutCluster("force", Remote.PlanTakeOver))
	handle("DELETE /v1/remote/take-over/{cluster}", aboutCluster("dry_run", Remote.UndoTakeOver))
	handle("POST /v1/remote/take-over/{cluster}", aboutCluster("force",
		func(store Remote, ctx context.Context, cluster string, force bool) (*api.RemoteOwner, error) {
			if force {
				return store.ForceTakeOver(ctx, cluster)
			}
			return store.TakeOver(ctx, cluster)
		}))
}

// aboutCluster passes the cluster in the path and one Boolean parameter to a method. It rejects other parameters, so
// that a misspelled dry run changes nothing.
func aboutCluster[T any](parameter string, method func(Remote, context.Context, string, bool) (T, error),
) func(context.Context, Remote, *http.Request) (any, error) {
	return func(ctx context.Context, store Remote, r *http.Request) (_ any, err error) {
		var set bool
		for name, values := range r.URL.Query() {
			if set, err = strconv.ParseBool(values[0]); err != nil || name != parameter {
				return nil, fmt.Errorf("the only parameter of this request is %s, which is true or false", parameter)
			}
		}
		return method(store, ctx, r.PathValue("cluster"), set)
	}
}
