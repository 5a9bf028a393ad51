package transport

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Broker 1 has no route to broker 2, and broker 3 reaches both.
func TestCallsPassThroughARelay(t *testing.T) {
	for name, ca := range map[string]*authority{"plain": nil, "encrypted": newAuthority(t, "ca")} {
		t.Run(name, func(t *testing.T) {
			n := newNetwork(t)
			n.ca = ca
			target, relay := n.mux(2, nil), n.mux(3, nil)
			target.Handle(7, func(_ context.Context, from int32, p []byte) ([]byte, error) { return append(p, byte(from)), nil })
			unreachable, _ := n.resolve(2)
			var healed, takenForGone atomic.Bool
			m := n.mux(1, func(o *Options) {
				o.PingInterval = 20 * time.Millisecond
				o.Relay = func(int32) bool { return true }
				o.OnPeer = func(e PeerEvent) {
					if e.Node == 2 && (e.Refused || e.Ended) {
						takenForGone.Store(true)
					}
				}
				o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
					if addr == unreachable && !healed.Load() {
						return nil, syscall.EHOSTUNREACH
					}
					return new(net.Dialer).DialContext(ctx, "tcp", addr)
				}
			})
			payload := bytes.Repeat([]byte("x"), 2*bigCall)
			answers := func() bool {
				answer, err := m.Call(t.Context(), 2, 7, payload)
				return err == nil && bytes.Equal(answer, append(bytes.Clone(payload), 1))
			}
			m.Connect(3)
			relay.Connect(2)
			testkit.Until(t, "broker 2 answers through the relay", answers)
			if direct := m.Stats().Connected; direct != 1 {
				t.Errorf("%d direct links", direct)
			}

			testkit.Must(t, relay.Close())
			testkit.Until(t, "the link ends with the relay", func() bool { return !m.Connected(2) })
			relay = n.mux(3, nil)
			relay.Connect(2)
			testkit.Until(t, "broker 2 answers through the restarted relay", answers)

			healed.Store(true)
			testkit.Until(t, "the link is direct again", func() bool { return m.directLink(2) != nil && answers() })
			if takenForGone.Load() {
				t.Error("the end of a relayed link was taken for the end of broker 2")
			}
		})
	}
}

// Long polls take every slot for calls. The calls that keep a broker's lease must still be answered.
func TestVitalCallsAreNotCrowdedOut(t *testing.T) {
	const poll, vital = 7, 8
	n := newNetwork(t)
	a, b := n.mux(1, nil), n.mux(2, func(o *Options) { o.MaxConcurrentCall, o.VitalKinds = 1, []uint8{vital} })
	b.Handle(vital, echo)
	b.Handle(poll, func(ctx context.Context, _ int32, _ []byte) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	go func() { _, _ = a.Call(t.Context(), 2, poll, nil) }()
	testkit.Until(t, "the slot is taken", func() bool { return b.Stats().Calls == 1 })
	if _, err := a.Call(t.Context(), 2, vital, nil); err != nil {
		t.Error(err)
	}
}
