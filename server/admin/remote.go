package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/storemaint"
)

// storeTimeout is longer than the default of balsa.remote.timeout.ms, and shorter than api.Timeout.
const storeTimeout = 37 * time.Second

var errStoreTimeout = errors.New("the object store did not respond in time")

// storeHandler responds with the result of an operation that may wait for the object store. A change needs the header.
// The function service returns nil while the broker is starting.
func storeHandler[S comparable](
	header string, service func() S, operation func(S, *http.Request) (any, error),
) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var none S
		switch provider := service(); {
		case r.Method != http.MethodGet && r.Method != http.MethodHead && r.Header.Get(header) != "yes":
			writeText(w, http.StatusForbidden, "the header "+header+": yes is missing\n")
		case provider == none:
			writeText(w, http.StatusServiceUnavailable, "the broker is starting\n")
		default:
			ctx, cancel := context.WithTimeoutCause(r.Context(), storeTimeout, errStoreTimeout)
			defer cancel()
			result, err := operation(provider, r.WithContext(ctx))
			writeResult(w, result, err)
		}
	}
}

func (s *Server) remoteRoutes(mux *authorizingMux) {
	if s.o.Remote == nil {
		return
	}
	type store = *storemaint.Service
	handle := func(pattern string, operation func(store, *http.Request) (any, error)) {
		mux.HandleFunc(pattern, storeHandler(api.RemoteHeader, s.o.Remote, auditedByURL(operation)))
	}
	handle("GET /v1/remote", func(k store, r *http.Request) (any, error) { return k.Status(r.Context()), nil })
	handle("POST /v1/remote/check", withoutArguments(store.Check))
	handle("POST /v1/remote/marker", withoutArguments(store.CreateMarker))
	handle("GET /v1/remote/claims", withoutArguments(store.Claims))
	handle("DELETE /v1/remote/claims/{cluster}", withArguments("cluster", "dry_run", store.Release))
	handle("GET /v1/remote/take-over/{cluster}", withArguments("cluster", "force", store.PlanTakeOver))
	handle("DELETE /v1/remote/take-over/{cluster}", withArguments("cluster", "dry_run", store.UndoTakeOver))
	handle("POST /v1/remote/take-over/{cluster}", withArguments("cluster", "force", store.TakeOver))
}

func auditedByURL[S any](operation func(S, *http.Request) (any, error)) func(S, *http.Request) (any, error) {
	return func(service S, r *http.Request) (any, error) {
		result, err := operation(service, r)
		auditURL(r, err)
		return result, err
	}
}

func withoutArguments[S, T any](method func(S, context.Context) (T, error)) func(S, *http.Request) (any, error) {
	return func(service S, r *http.Request) (any, error) { return method(service, r.Context()) }
}

// withArguments passes a value from the path and one Boolean parameter to a method. It rejects other parameters, so
// that a misspelled dry run changes nothing.
func withArguments[S, T any](wildcard, parameter string, method func(S, context.Context, string, bool) (T, error),
) func(S, *http.Request) (any, error) {
	return func(service S, r *http.Request) (_ any, err error) {
		var set bool
		for name, values := range r.URL.Query() {
			if set, err = strconv.ParseBool(values[0]); err != nil || name != parameter {
				return nil, fmt.Errorf("the only parameter of this request is %s, which is true or false", parameter)
			}
		}
		return method(service, r.Context(), r.PathValue(wildcard), set)
	}
}
