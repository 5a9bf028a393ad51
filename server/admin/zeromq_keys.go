package admin

import (
	"context"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
)

// CurveKeys manages the keys of ZeroMQ's mechanism CURVE. Its methods may be called concurrently.
type CurveKeys interface {
	ServerKey(context.Context) (api.ServerKey, error)
	RotateServerKey(context.Context) (api.ServerKey, error)
	Keys() []api.CurveKey
	AddKey(context.Context, api.CurveKey) error
	RemoveKey(context.Context, api.CurveKey) error
}

func (s *Server) curveKeyRoutes(mux *authorizingMux) {
	if s.o.CurveKeys == nil {
		return
	}
	handle := func(pattern string, operation func(CurveKeys, *http.Request) (any, error)) {
		mux.HandleFunc(pattern, storeHandler(api.BrokerHeader, s.o.CurveKeys, auditedByURL(operation)))
	}
	change := func(pattern string, method func(CurveKeys, context.Context, api.CurveKey) error) {
		handle(pattern, func(keys CurveKeys, r *http.Request) (any, error) {
			k := api.CurveKey{User: r.URL.Query().Get("user"), Key: r.URL.Query().Get("key")}
			return k, method(keys, r.Context(), k)
		})
	}

	handle("GET /v1/zeromq/server-key", withoutArguments(CurveKeys.ServerKey))
	handle("POST /v1/zeromq/server-key", withoutArguments(CurveKeys.RotateServerKey))
	handle("GET /v1/zeromq/keys", func(keys CurveKeys, _ *http.Request) (any, error) { return keys.Keys(), nil })
	change("POST /v1/zeromq/keys", CurveKeys.AddKey)
	change("DELETE /v1/zeromq/keys", CurveKeys.RemoveKey)
}
