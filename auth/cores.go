package auth

import (
	"context"
	"crypto"
	"crypto/tls"
	"io"
	"runtime"

	"github.com/balsa-broker/balsa/config"
)

// cores lets logins compute on at most half of the processor cores, so that strangers cannot take them all from the clients who have logged in.
type cores chan struct{}

func newCores() cores { return make(cores, max(1, runtime.GOMAXPROCS(0)/2)) }

// enter waits for a core. The caller gives it back with leave.
func (c cores) enter(ctx context.Context) (leave func(), err error) {
	select {
	case c <- struct{}{}:
		return func() { <-c }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// sparing is a private key that signs on the cores that logins may use: signatures are most of the work of a TLS handshake.
type sparing struct {
	crypto.Signer
	cores cores
}

func (s sparing) Sign(random io.Reader, digest []byte, o crypto.SignerOpts) ([]byte, error) {
	s.cores <- struct{}{}
	defer func() { <-s.cores }()
	return s.Signer.Sign(random, digest, o)
}

// spare makes the handshakes of clients share the cores for logins. Other brokers do not wait for strangers.
func (g *Guard) spare(listener string, c *credentials) {
	pair := c.server.Certificates[0]
	if key, ok := pair.PrivateKey.(crypto.Signer); ok && listener != config.ClusterName {
		pair.PrivateKey = sparing{key, g.cores}
		c.server.Certificates = []tls.Certificate{pair}
	}
}
