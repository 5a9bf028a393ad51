package kafka

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
)

// ServeForwarded serves a request from another broker (cluster.Node.OnForwarded) with the same handlers as for clients.
// Produce and Fetch cannot be forwarded.
func (s *Server) ServeForwarded(ctx context.Context, from int32, req kmsg.Request) (resp kmsg.Response, err error) {
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("panic while handling a forwarded request", "api", kmsg.NameForKey(req.Key()), "peer", from, "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("kafka: panic: %v", p)
		}
	}()
	h, ok := handlers[req.Key()]
	if !ok || h.handle == nil || req.GetVersion() < h.min || req.GetVersion() > h.max {
		return nil, fmt.Errorf("kafka: forwarded %s version %d is not served here", kmsg.NameForKey(req.Key()), req.GetVersion())
	}
	// Finish before the caller's deadline, so that if part of the request hangs, the caller still gets the other
	// results.
	if d, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(d)*4/5)
		defer cancel()
	}
	r := &requestContext{ctx: ctx, waitCtx: ctx, clientID: fmt.Sprintf("broker-%d", from), identity: auth.Identity{Operator: true}, forwarded: true}
	r.header.Key, r.header.Version = req.Key(), req.GetVersion()
	r.client = s.gateway.Open(gateway.Client{FrontEnd: gateway.Kafka, Identity: r.identity})
	defer r.client.Close()

	resp, err = h.handle(s, r, req)
	if err == nil && resp == nil {
		err = fmt.Errorf("kafka: forwarded %s has no answer", kmsg.NameForKey(req.Key()))
	}
	return resp, err
}
