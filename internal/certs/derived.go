package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"time"
)

// DeriveAuthority returns the CA that belongs to a secret seed. The same name and seed give the same certificate, byte
// for byte, on every machine. The CA does not expire, because whoever has the seed could issue it anew.
func DeriveAuthority(name string, seed []byte) (*Authority, error) {
	// One hash in four billion is no valid key.
	scalar := sha256.Sum256(seed)
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar[:])
	for err != nil {
		scalar = sha256.Sum256(scalar[:])
		key, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar[:])
	}

	// The name includes a digest of the public key, so that one trust store can hold the CAs of several clusters.
	public, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, err
	}
	digest := sha256.Sum256(public)
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(digest[:16]),
		Subject:      pkix.Name{CommonName: fmt.Sprintf("%s %x", name, digest[:4])},
		NotBefore:    time.Date(1999, time.January, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:     time.Date(2199, time.January, 1, 0, 0, 0, 0, time.UTC),
		KeyUsage:     x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		IsCA:         true, BasicConstraintsValid: true,
	}

	// Without a source of randomness, the signature is deterministic (RFC 6979).
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	c, err := x509.ParseCertificate(der)
	return &Authority{c, key}, err
}
