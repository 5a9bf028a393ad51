package kafka

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/service/auth"
)

// An isolated broker may have an outdated password. A login that it checked must not become a session when the lease returns, and a client must
// not be told that its password is wrong. A super user can still log in.
func TestLoginAtAnIsolatedBroker(t *testing.T) {
	n := newLoginNode(t)
	var refusals atomic.Int32 // how many of the next requests for the lease fail
	settings := map[string]string{
		"listener.security.protocol.map": "IN:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN",
		"connection.failed.authentication.delay.ms": "1", "super.users": "User:bob",
	}
	_, addr := startServer(t, n, settings, func(o *testOptions) {
		o.Guard = auth.New(auth.Options{Config: o.Config, Image: n.image, Logger: o.Logger, AwaitLease: func(context.Context) error {
			if refusals.Add(-1) >= 0 {
				return lease.ErrIsolated
			}
			return nil
		}})
	})
	for _, password := range []string{"right", "newer"} {
		refusals.Store(1)
		c := dialRaw(t, addr)
		c.ask(handshake("PLAIN"), 1)
		c.send(authenticate("\x00alice\x00"+password), 1)
		c.closed()
	}
	refusals.Store(1000)
	for _, m := range mechanisms("bob", "other") {
		if err := ping(t, addr, m); err != nil {
			t.Errorf("%s as a super user: %v", m.Name(), err)
		}
	}
}
