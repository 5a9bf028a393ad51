package calls

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/work"
)

func TestMethodsShareAKind(t *testing.T) {
	sender := Method[struct{}, int32]{Kind: standard.Kind, Name: "sender"}
	l := serving(standard.Handler(greet),
		sender.HandlerFrom(func(_ context.Context, from int32, _ struct{}) (int32, error) { return from, nil }))
	if from, err := sender.Call(t.Context(), l, 1, struct{}{}); from != 7 || err != nil {
		t.Errorf("the sender is %d: %v", from, err)
	}
	if got, err := standard.Call(t.Context(), l, 1, person{"a"}); got.Text != "hello a" || err != nil {
		t.Errorf("got %v, %v", got, err)
	}
}

// The brokers of a scriptedCluster.
const (
	nobody int32 = iota - 1
	healthy
	declining
	unreachable
	failing
	frozen
)

// scriptedCluster has brokers that respond with their IDs or fail. Its controller changes with each attempt.
type scriptedCluster struct{ controllers []int32 }

var identify = Method[struct{}, int32]{Envelope: Plain}

func (c *scriptedCluster) Controller() int32 {
	node := c.controllers[0]
	if len(c.controllers) > 1 {
		c.controllers = c.controllers[1:]
	}
	return node
}

func (*scriptedCluster) Call(ctx context.Context, node int32, _ wire.Kind, _ []byte) ([]byte, error) {
	switch node {
	case unreachable:
		return nil, transport.ErrUnreachable
	case failing:
		return nil, errFailed
	case frozen:
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return fmt.Append(nil, node), nil
}

func TestCallControllerRepeatsOnlyAttemptsWithoutEffect(t *testing.T) {
	const wait, timeout = time.Second, 2 * time.Second
	declined := func(node int32) bool { return node == declining }
	for name, c := range map[string]struct {
		controllers []int32
		wait, took  time.Duration
		err         error
	}{
		"election":        {[]int32{unreachable, nobody, declining, healthy}, wait, 3 * controllerPause, nil},
		"unknown outcome": {[]int32{failing, healthy}, wait, 0, errFailed},
		"slow controller": {[]int32{frozen, healthy}, wait, timeout, context.DeadlineExceeded},
		"no controller":   {[]int32{nobody}, wait, wait + controllerPause, ErrNoController},
		"always declined": {[]int32{declining}, wait, wait + controllerPause, ErrNoController},
		"unreachable":     {[]int32{unreachable, nobody}, wait, wait + controllerPause, transport.ErrUnreachable},
		"context ends":    {[]int32{nobody}, time.Hour, timeout, ErrNoController},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				began := time.Now()
				got, err := identify.CallController(ctx, &scriptedCluster{c.controllers}, c.wait, struct{}{}, declined)
				if got != healthy || !errors.Is(err, c.err) || time.Since(began) != c.took {
					t.Errorf("got %d and %v after %v, want %v after %v", got, err, time.Since(began), c.err, c.took)
				}
			})
		})
	}
}

func TestCallAllReturnsEveryOutcomeInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		got := identify.CallAll(ctx, &scriptedCluster{}, []int32{frozen, declining, failing}, struct{}{})
		want := []Outcome[int32]{
			{Node: frozen, Err: context.DeadlineExceeded},
			{Node: declining, Result: declining},
			{Node: failing, Err: errFailed},
		}
		same := func(a, b Outcome[int32]) bool {
			return a.Node == b.Node && a.Result == b.Result && errors.Is(a.Err, b.Err)
		}
		if !slices.EqualFunc(got, want, same) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// synctest also fails the test if the call whose outcome is never received stays blocked.
func TestStartAllDoesNotWaitForASlowBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		arrivals := work.StartAll([]int32{frozen, failing}, func(node int32) (int32, error) {
			return identify.Call(t.Context(), &scriptedCluster{}, node, struct{}{})
		})
		if o := <-arrivals; o.Node != failing {
			t.Errorf("the first outcome is %v", o)
		}
	})
}
