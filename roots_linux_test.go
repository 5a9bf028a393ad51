package main

import (
	"crypto/x509"
	"os"
	"testing"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A process loads the system's roots once, so no other test of this package may verify a certificate.
func TestPublicAuthoritiesAreTrustedWithoutSystemRoots(t *testing.T) {
	t.Setenv("SSL_CERT_FILE", os.DevNull)
	t.Setenv("SSL_CERT_DIR", t.TempDir())
	setFallbackRoots()
	missing := map[string]bool{"Amazon Root CA 1": true, "ISRG Root X1": true, "DigiCert Global Root G2": true}
	for root := range bundle.Roots() {
		c, err := x509.ParseCertificate(root.Certificate)
		testkit.Must(t, err)
		if _, err := c.Verify(x509.VerifyOptions{CurrentTime: c.NotBefore}); err == nil {
			delete(missing, c.Subject.CommonName)
		}
	}
	if len(missing) > 0 {
		t.Errorf("not trusted: %v", missing)
	}
}
