package listener

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/certs"
)

// http2 is the name of HTTP/2 in the handshake.
var http2 = []string{"h2"}

// serverTLS returns the configuration of the port's listener, with which a port for gRPC negotiates HTTP/2.
func (p *Port) serverTLS() *tls.Config {
	settings := p.s.o.Guard.ServerTLS(p.name)
	if !p.protocols[0].GRPC {
		return settings
	}

	current := settings.GetConfigForClient
	settings.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, err := current(hello)
		if err != nil {
			return nil, err
		}
		c = c.Clone()
		c.NextProtos = http2
		return c, nil
	}
	return settings
}

// selfSigned is the configuration of a port for gRPC whose listener has no TLS. It protects only against eavesdropping.
var selfSigned = &tls.Config{
	MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true, NextProtos: http2,
	GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return throwawayCertificate() },
}

// throwawayCertificate lasts as long as the process. Its authority's key is not kept.
var throwawayCertificate = sync.OnceValues(func() (*tls.Certificate, error) {
	from, until := time.Now().AddDate(0, 0, -1), time.Now().AddDate(10, 0, 0)
	authority, err := certs.NewAuthority("Balsa without TLS settings", from, until.AddDate(1, 0, 0))
	if err != nil {
		return nil, err
	}
	pair, err := authority.Issue(pkix.Name{CommonName: "balsa"}, []string{"localhost"}, from, until)
	if err != nil {
		return nil, err
	}
	certificate, err := tls.X509KeyPair(pair, pair)
	return &certificate, err
})
