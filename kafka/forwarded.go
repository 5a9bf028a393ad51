package kafka

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/auth"
)

// ServeForwarded runs a request that another broker forwarded (cluster.Node.OnForwarded), from the table that clients are
// served from. It must have been decoded: Produce and Fetch are not forwarded.
func (s *Server) ServeForwarded(ctx context.Context, from int32, req kmsg.Request) (resp kmsg.Response, err error) {
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("panic while handling a forwarded request", "api", kmsg.NameForKey(req.Key()), "from", from, "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("broker: panic: %v", p)
		}
	}()
	h, ok := handlers[req.Key()]
	if !ok || h.handle == nil || req.GetVersion() < h.min || req.GetVersion() > h.max {
		return nil, fmt.Errorf("broker: forwarded %s version %d is not served here", kmsg.NameForKey(req.Key()), req.GetVersion())
	}
	// The answer has to be there before its caller gives up: when a part of the request hangs, the rest is told all the same.
	if d, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(d)*4/5)
		defer cancel()
	}
	r := &requestContext{ctx: ctx, calm: ctx, clientID: fmt.Sprintf("broker-%d", from), identity: auth.Identity{Operator: true}, forwarded: true}
	r.header.Key, r.header.Version = req.Key(), req.GetVersion()
	resp, err = h.handle(s, r, req)
	if err == nil && resp == nil {
		err = fmt.Errorf("broker: forwarded %s has no answer", kmsg.NameForKey(req.Key()))
	}
	return resp, err
}
