package auth

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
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
	for last := list[own]; last != nil; {
		pair.Certificate = append(pair.Certificate, last.Raw)
		list = slices.DeleteFunc(list, last.Equal)
		issuer := slices.IndexFunc(list, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, last.RawIssuer) })
		if issuer < 0 {
			break
		}
		last = list[issuer]
	}
	return pair, nil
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
