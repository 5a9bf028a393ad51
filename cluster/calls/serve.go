package calls

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/wire"
)

// ServeFunc handles an encoded request from another broker or from this one. It may retain payload.
type ServeFunc = func(ctx context.Context, from int32, payload []byte) ([]byte, error)

// Receiver passes the requests of one kind to a function. *cluster.Node implements it.
type Receiver interface {
	OnCall(k wire.Kind, f ServeFunc)
}

// Handler is a method with its implementation.
type Handler struct {
	route Route
	serve ServeFunc // receives the arguments, and returns the whole response
}

// Handler implements the method with f, which may be called concurrently.
func (m Method[Args, Result]) Handler(f func(context.Context, Args) (Result, error)) Handler {
	return m.HandlerFrom(func(ctx context.Context, _ int32, args Args) (Result, error) { return f(ctx, args) })
}

// HandlerFrom is like Handler, for a function that needs the ID of the calling broker.
func (m Method[Args, Result]) HandlerFrom(f func(ctx context.Context, from int32, args Args) (Result, error)) Handler {
	return Handler{Route(m), func(ctx context.Context, from int32, encoded []byte) ([]byte, error) {
		var args Args
		if err := json.Unmarshal(encoded, &args); err != nil {
			return m.Envelope.rejectArgs(err)
		}
		result, err := f(ctx, from, args)
		if err != nil {
			var none Result
			return m.Envelope.encodeError(none, err)
		}
		return m.Envelope.encodeResult(result)
	}}
}

// Serve makes a broker answer calls. All methods of one kind must be passed together.
func Serve(r Receiver, handlers ...Handler) {
	methods, envelopes := map[Route]ServeFunc{}, map[wire.Kind]Envelope{}
	for _, h := range handlers {
		methods[h.route] = h.serve
		envelopes[h.route.Kind] = h.route.Envelope
	}
	for kind, envelope := range envelopes {
		r.OnCall(kind, func(ctx context.Context, from int32, payload []byte) ([]byte, error) {
			name, args, err := envelope.decodeRequest(payload)
			if err != nil {
				return nil, err
			}
			serve := methods[Route{kind, name, envelope}]
			if serve == nil {
				return nil, fmt.Errorf("unknown method %.100q of kind %d", name, kind)
			}
			return serve(ctx, from, args)
		})
	}
}
