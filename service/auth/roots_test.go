package auth

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/balsa-broker/balsa/config"
)

// A nil pool would make crypto/tls accept every certificate from a public authority.
func TestPublicAuthoritiesIdentifyNoClientOrBroker(t *testing.T) {
	for _, listener := range []string{config.ClusterName, config.HTTPName, "SSL"} {
		c := &credentials{pair: &tls.Certificate{}}
		c.configure(listener)
		if empty := x509.NewCertPool(); !c.server.ClientCAs.Equal(empty) || !c.client.RootCAs.Equal(empty) {
			t.Errorf("%s trusts authorities although it has no truststore", listener)
		}
	}
}
