// Package calls implements typed JSON calls between brokers. They serve requests that are rare; the calls on the
// message path have binary formats of their own. Brokers of different versions call each other, so a method's Route
// never changes, and its arguments and results may only gain fields. See docs/design/cluster.md.
//
// The package sets no timeout. Callers bound each call with its context.
package calls

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// Route identifies a method on the wire. The methods of one kind have the same envelope and different names.
type Route struct {
	Kind     wire.Kind
	Name     string // empty with the envelopes Plain and Wrapped, which allow one method for each kind
	Envelope Envelope
}

// Method is a function that brokers can call on each other.
type Method[Args, Result any] Route

// Outcome is one broker's result or error.
type Outcome[Result any] = work.Outcome[Result]

// Caller sends a request to a broker, and waits for the response. *cluster.Node implements it.
type Caller interface {
	Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error)
}

// ControllerCaller is a Caller that knows the controller's leader. *cluster.Node implements it.
type ControllerCaller interface {
	Caller
	Controller() int32 // negative if there is none
}

// ErrNoController means that CallController found no controller that accepted the request.
var ErrNoController = errors.New("the cluster has no controller; `balsa cluster status` shows the brokers")

// controllerPause is the time between two attempts of CallController.
const controllerPause = 50 * time.Millisecond

// Call runs the method once on a broker, which may be this one. The envelope determines the type of a handler's error.
func (m Method[Args, Result]) Call(ctx context.Context, c Caller, node int32, args Args) (result Result, err error) {
	payload, err := m.Envelope.encodeRequest(m.Name, args)
	if err != nil {
		return result, err
	}
	if payload, err = c.Call(ctx, node, m.Kind, payload); err != nil {
		return result, err
	}
	err = m.Envelope.decodeResponse(payload, &result)
	return result, err
}

// CallController runs the method on the controller's leader. For the duration wait, it repeats the attempts that have
// certainly had no effect: there was no controller, it was unreachable, or the optional function declined returned true
// for its result. It then fails with the last attempt's transport.ErrUnreachable, or with ErrNoController.
func (m Method[Args, Result]) CallController(
	ctx context.Context, c ControllerCaller, wait time.Duration, args Args, declined func(Result) bool,
) (Result, error) {
	var notSent error
	deadline := time.Now().Add(wait)
	for {
		if node := c.Controller(); node >= 0 {
			result, err := m.Call(ctx, c, node, args)
			repeat := errors.Is(err, transport.ErrUnreachable) || (err == nil && declined != nil && declined(result))
			if !repeat {
				return result, err
			}
			notSent = err
		}
		if time.Now().After(deadline) || retry.Sleep(ctx, controllerPause) != nil {
			var none Result
			return none, cmp.Or(notSent, ErrNoController)
		}
	}
}

// CallAll runs the method on the given brokers concurrently, and returns their outcomes in the order of nodes.
func (m Method[Args, Result]) CallAll(ctx context.Context, c Caller, nodes []int32, args Args) []Outcome[Result] {
	return work.CallAll(nodes, func(node int32) (Result, error) { return m.Call(ctx, c, node, args) })
}
