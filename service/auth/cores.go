package auth

import (
	"context"
	"crypto"
	"crypto/tls"
	"io"
	"runtime"

	"github.com/balsa-broker/balsa/config"
)

// cores is a semaphore that limits authentication to half of the CPU cores, so that unauthenticated clients cannot
// starve the others.
type cores chan struct{}

func newCores() cores { return make(cores, max(1, runtime.GOMAXPROCS(0)/2)) }

// enter waits for a core. The caller releases it with leave.
func (c cores) enter(ctx context.Context) (leave func(), err error) {
	select {
	case c <- struct{}{}:
		return func() { <-c }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// limitedSigner is a private key that acquires the cores semaphore for each signature. Signatures are most of the work
// of a TLS handshake.
type limitedSigner struct {
	crypto.Signer
	cores cores
}

func (s limitedSigner) Sign(random io.Reader, digest []byte, o crypto.SignerOpts) ([]byte, error) {
	s.cores <- struct{}{}
	defer func() { <-s.cores }()
	return s.Signer.Sign(random, digest, o)
}

// limitSigning applies the CPU limit for authentication to the TLS handshakes of clients. Inter-broker handshakes are
// exempt.
func (g *Guard) limitSigning(listener string, c *credentials) {
	pair := c.server.Certificates[0]
	if key, ok := pair.PrivateKey.(crypto.Signer); ok && listener != config.ClusterName {
		pair.PrivateKey = limitedSigner{key, g.cores}
		c.server.Certificates = []tls.Certificate{pair}
	}
}
