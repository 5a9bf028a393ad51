package auth

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestKeyStoreAsTrustStoreDoesNotTrustTheKeysIssuer(t *testing.T) {
	ca := authority(t)
	own := issue(t, ca, "broker", time.Hour)
	pair, err := tls.X509KeyPair(own, own)
	testkit.Must(t, err)

	// keytool stores a CA a second time if it was imported as a trusted certificate.
	for copies, want := range map[int]bool{1: false, 2: true} {
		others := slices.Repeat([]*x509.Certificate{ca.Certificate}, copies)
		store, err := pkcs12.Modern.Encode(pair.PrivateKey, pair.Leaf, others, "")
		testkit.Must(t, err)
		list, err := (&KeyFile{Content: store}).trustedCertificates()
		testkit.Must(t, err)
		if got := slices.ContainsFunc(list, ca.Certificate.Equal); got != want || !list[0].Equal(pair.Leaf) {
			t.Errorf("a store with %d copies of the CA: it is trusted is %v, want %v", copies, got, want)
		}
	}
}

func TestTrustStoreWithARevocationListIsRefused(t *testing.T) {
	root, _ := authority(t).PEM()
	file := &KeyFile{Content: append(root, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: []byte{1}})...)}
	if _, err := file.trustedCertificates(); !strings.Contains(fmt.Sprint(err), "balsa cert revoke") {
		t.Errorf("reading a trust store with a CRL: %v, want the advice to use balsa cert revoke", err)
	}
}

func TestRemovedCAIsDistrustedWhileTheKeyStoreIsUnusable(t *testing.T) {
	dir, kept, removed := t.TempDir(), authority(t), authority(t)
	keptRoot, _ := kept.PEM()
	removedRoot, _ := removed.PEM()
	g, _ := encrypted(t, map[string]string{
		"ssl.keystore.location":   write(t, dir, "store.pem", issue(t, kept, "broker", time.Hour)),
		"ssl.truststore.location": write(t, dir, "ca.crt", keptRoot, removedRoot), "ssl.client.auth": "required",
	})
	testkit.Must(t, g.LoadCertificates())

	write(t, dir, "store.pem")
	write(t, dir, "ca.crt", keptRoot)
	g.compareCertificates()
	for ca, want := range map[*certs.Authority]bool{kept: true, removed: false} {
		if _, _, err, _ := connect(t, g, trusting(t, kept, issue(t, ca, "client", time.Hour))); (err == nil) != want {
			t.Errorf("connecting with a client certificate: %v, want admitted to be %v", err, want)
		}
	}
}

func TestIssuerIsChosenByItsSignature(t *testing.T) {
	old, current := authority(t), authority(t) // they have the same name
	oldRoot, _ := old.PEM()
	currentRoot, _ := current.PEM()
	file := &KeyFile{Content: slices.Concat(oldRoot, currentRoot, issue(t, current, "broker", time.Hour))}
	pair, err := KeyPair(file, file)
	testkit.Must(t, err)
	if len(pair.Certificate) != 2 || !slices.Equal(pair.Certificate[1], current.Certificate.Raw) {
		t.Errorf("the chain has %d certificates, want the broker's and that of its signer", len(pair.Certificate))
	}
}

func TestExpiryIncludesTheRootInTheTrustStore(t *testing.T) {
	expiring, err := certs.NewAuthority("expiring", time.Now().Add(-time.Hour), time.Now().Add(2*time.Hour))
	testkit.Must(t, err)
	own := issue(t, expiring, "broker", time.Hour)
	pair, err := tls.X509KeyPair(own, own)
	testkit.Must(t, err)
	pair.Certificate = pair.Certificate[:1]
	pair.Leaf.NotAfter = time.Now().Add(100 * time.Hour)

	c := &credentials{pair: &pair, authorities: []*x509.Certificate{authority(t).Certificate, expiring.Certificate}}
	if got, want := c.firstExpiry(), expiring.Certificate.NotAfter; !got.Equal(want) {
		t.Errorf("the chain expires at %v, want the end of its root, %v", got, want)
	}
}

func TestRuleWithAnEmptyNameEndsTheSearch(t *testing.T) {
	dir, ca := t.TempDir(), authority(t)
	root, _ := ca.PEM()
	g, _ := encrypted(t, map[string]string{
		"ssl.keystore.location":   write(t, dir, "store.pem", issue(t, ca, "broker", time.Hour)),
		"ssl.truststore.location": write(t, dir, "ca.crt", root), "ssl.client.auth": "required",
		"ssl.principal.mapping.rules": "RULE:CN=retired//,DEFAULT",
	})
	id, _, err, _ := connect(t, g, trusting(t, ca, issue(t, ca, "retired", time.Hour)))
	if !strings.Contains(fmt.Sprint(err), "empty name") {
		t.Errorf("connecting as a name that a rule empties: %s, %v; want a refusal", id.Principal, err)
	}
}
