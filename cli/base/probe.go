package base

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/neterr"
)

// A closed connection does not show its cause. The port may use TLS while the client does not, or the reverse. It may
// also be a published port or a proxy without a broker behind it. These probes tell the cases apart, and send no
// credentials.

// speaksTLS reports whether any seed answers a TLS handshake, even if only with an alert or an untrusted certificate.
func (a *Connector) speaksTLS(ctx context.Context) bool {
	return a.anySeed(ctx, func(conn net.Conn, host string) bool {
		err := tls.Client(conn, &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}).HandshakeContext(ctx)
		e, ok := errors.AsType[*neterr.TLSError](neterr.Cause(err))
		_, certificate := errors.AsType[*tls.CertificateVerificationError](err)
		return err == nil || certificate || ok && e.Fault != neterr.NoTLS
	})
}

// speaksPlaintext reports whether any seed answers an unencrypted ApiVersions request, which needs no authentication.
func (a *Connector) speaksPlaintext(ctx context.Context) bool {
	const correlationID = 1
	return a.anySeed(ctx, func(conn net.Conn, _ string) bool {
		request := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), correlationID)
		if _, err := conn.Write(request); err != nil {
			return false
		}
		var header [8]byte // size 4 | correlation ID 4
		_, err := io.ReadFull(conn, header[:])
		return err == nil && [4]byte(header[4:]) == [4]byte{3: correlationID}
	})
}

// anySeed connects to all seeds in parallel, and reports whether the probe succeeds for one within dialTimeout.
func (a *Connector) anySeed(ctx context.Context, probe func(conn net.Conn, host string) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	results := make(chan bool, len(a.seeds))
	for _, seed := range a.seeds {
		go func() {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", a.route(seed))
			if err != nil {
				results <- false
				return
			}
			context.AfterFunc(ctx, func() { _ = conn.Close() })
			host, _, _ := net.SplitHostPort(seed)
			results <- probe(conn, host)
		}()
	}
	for range a.seeds {
		if <-results {
			return true
		}
	}
	return false
}
