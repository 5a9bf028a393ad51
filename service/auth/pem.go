package auth

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
)

// FileError reports that a file with keys or certificates cannot be used.
type FileError struct {
	Setting string // the setting that names the file, if any
	File    string
	Problem string // what is wrong, and what to do about it
	cause   error  // may be nil
}

func (e *FileError) Unwrap() error { return e.cause }

func (e *FileError) Error() string {
	if e.Setting == "" {
		return e.File + ": " + e.Problem
	}
	return fmt.Sprintf("%s=%s: %s", e.Setting, e.File, e.Problem)
}

// ReadKeyPair reads a private key and its certificate chain, which may be in the same file. The PEM blocks may be in
// any order, with other text between them.
func ReadKeyPair(certificates, key string) (*tls.Certificate, error) {
	chain, err := ReadKeyFile(certificates)
	if err != nil {
		return nil, err
	}
	secret, err := ReadKeyFile(key)
	if err != nil {
		return nil, err
	}
	return KeyPair(chain, secret)
}

// ReadAuthorities reads a file of CA certificates.
func ReadAuthorities(file string) ([]*x509.Certificate, error) {
	f, err := ReadKeyFile(file)
	if err != nil {
		return nil, err
	}
	return f.Certificates()
}

// KeyPair builds a TLS certificate from two files, which may be the same. It orders the chain from the key's
// certificate up to the root.
func KeyPair(certificates, secret *KeyFile) (*tls.Certificate, error) {
	key, err := secret.PrivateKey()
	if err != nil {
		return nil, err
	}
	list, err := certificates.Certificates()
	if err != nil {
		return nil, err
	}
	public, _ := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	own := slices.IndexFunc(list, func(c *x509.Certificate) bool { return public != nil && public.Equal(c.PublicKey) })
	if own < 0 {
		return nil, &FileError{File: certificates.Name, Problem: fmt.Sprintf("the private key in %s does not belong to the certificate of %s, which is valid until %s",
			secret.Name, NameOf(list[0]), date(list[0].NotAfter))}
	}
	pair := &tls.Certificate{PrivateKey: key, Leaf: list[own]}
	for _, c := range chainOf(list[own], list) {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}

// chainOf returns a certificate and its issuers among the candidates, up to the root.
func chainOf(own *x509.Certificate, candidates []*x509.Certificate) (chain []*x509.Certificate) {
	candidates = slices.Clone(candidates)
	for last := own; last != nil; last = issuerOf(last, candidates) {
		chain = append(chain, last)
		candidates = slices.DeleteFunc(candidates, last.Equal)
	}
	return chain
}

// issuerOf returns the candidate that has signed a certificate, or nil. An old and a new CA may have the same name, and
// even the same key. Of those with the same key, it returns the one that is valid for longest.
func issuerOf(c *x509.Certificate, candidates []*x509.Certificate) (issuer *x509.Certificate) {
	for _, a := range candidates {
		if !bytes.Equal(a.RawSubject, c.RawIssuer) {
			continue
		}
		// Only the name is compared for an algorithm that clients may accept, but Go does not.
		err := a.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature)
		_, insecure := errors.AsType[x509.InsecureAlgorithmError](err)
		signed := err == nil || insecure || errors.Is(err, x509.ErrUnsupportedAlgorithm)
		if signed && (issuer == nil || a.NotAfter.After(issuer.NotAfter)) {
			issuer = a
		}
	}
	return issuer
}

// NameOf is a short name for a certificate: its first host, or else its subject.
func NameOf(c *x509.Certificate) string {
	switch {
	case len(c.DNSNames) > 0:
		return c.DNSNames[0]
	case len(c.IPAddresses) > 0:
		return c.IPAddresses[0].String()
	}
	return c.Subject.String()
}
