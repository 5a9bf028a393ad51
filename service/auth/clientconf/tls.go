package clientconf

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/balsa-broker/balsa/service/auth"
)

// TLS reads the certificate files and returns the TLS configuration, or nil if connections are not encrypted.
func (c *Config) TLS() (*tls.Config, error) {
	if !c.Encrypted() {
		return nil, nil
	}
	return c.ForcedTLS()
}

// ForcedTLS is like TLS, but ignores security.protocol.
func (c *Config) ForcedTLS() (*tls.Config, error) {
	t := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CA.Given() {
		var err error
		if t.RootCAs, err = c.authorities(&c.CA, c.truststorePassword); err != nil {
			return nil, err
		}
	}
	if c.Certificate.Given() {
		pair, err := c.pair()
		if err != nil {
			return nil, err
		}
		t.Certificates = []tls.Certificate{*pair}
	}
	if c.AnyHost {
		t.InsecureSkipVerify = true // VerifyConnection checks everything but the hostname.
		t.VerifyConnection = func(s tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: t.RootCAs, Intermediates: x509.NewCertPool()}
			for _, other := range s.PeerCertificates[1:] {
				options.Intermediates.AddCert(other)
			}
			_, err := s.PeerCertificates[0].Verify(options)
			return err
		}
	}
	return t, nil
}

// authorities returns the CA certificates in a setting, a file or a directory.
func (c *Config) authorities(ca *PEM, password string) (*x509.CertPool, error) {
	c.locate(ca)
	if info, err := os.Stat(ca.Path); err == nil && info.IsDir() {
		return authoritiesIn(ca)
	}
	file, err := c.read(ca, "ssl.truststore.password", password)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if pool.AppendCertsFromPEM(file.Content) { // This skips unparsable entries, which system bundles may have.
		return pool, nil
	}
	list, err := file.Certificates()
	if err != nil {
		return nil, ca.blame(err)
	}
	for _, one := range list {
		pool.AddCert(one)
	}
	return pool, nil
}

// authoritiesIn returns the certificates of the PEM files in a directory, such as /etc/ssl/certs.
func authoritiesIn(ca *PEM) (*x509.CertPool, error) {
	entries, err := os.ReadDir(ca.Path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ca.Setting, err)
	}
	pool, found := x509.NewCertPool(), false
	for _, e := range entries {
		path := filepath.Join(ca.Path, e.Name())
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue
		}
		if content, err := readFile(path); err == nil && pool.AppendCertsFromPEM(content) {
			found = true
		}
	}
	if !found {
		return nil, fmt.Errorf("%s: the directory has no readable PEM certificate", ca.Where())
	}
	return pool, nil
}

// locate resolves a relative path. Java uses the working directory. Users often expect the configuration file's
// directory, so that is the fallback.
func (c *Config) locate(p *PEM) {
	if p.Path == "" || filepath.IsAbs(p.Path) || c.folder == "" || p.located {
		return
	}
	if _, err := os.Stat(p.Path); errors.Is(err, os.ErrNotExist) {
		p.Path, p.located = filepath.Join(c.folder, p.Path), true
	}
}

// pair returns the client certificate with its key.
func (c *Config) pair() (*tls.Certificate, error) {
	if !c.Key.Given() {
		return nil, fmt.Errorf("%s: the private key is missing; set ssl.key.location", c.Certificate.Where())
	}
	const setting = "ssl.key.password or ssl.keystore.password"
	certificate, err := c.read(&c.Certificate, setting, c.keyPassword, c.keystorePassword)
	if err != nil {
		return nil, err
	}
	key, err := c.read(&c.Key, setting, c.keyPassword, c.keystorePassword)
	if err != nil {
		return nil, err
	}
	pair, err := auth.KeyPair(certificate, key)
	if e, ok := errors.AsType[*auth.FileError](err); ok && e.File == key.Name {
		return nil, c.Key.blame(err)
	}
	return pair, c.Certificate.blame(err)
}

// read returns certificates or a key, from a file or from the setting itself.
func (c *Config) read(p *PEM, passwordSetting string, passwords ...string) (*auth.KeyFile, error) {
	file := &auth.KeyFile{Name: p.Setting, Content: []byte(p.Text), Passwords: passwords, PasswordSetting: passwordSetting}
	if p.Path == "" {
		return file, nil
	}
	c.locate(p)
	var err error
	file.Name = p.Path
	if file.Content, err = readFile(p.Path); err != nil {
		return nil, fmt.Errorf("%s: %w", p.Setting, err)
	}
	return file, nil
}

// blame adds the name of the setting to an error about the setting's content.
func (p PEM) blame(err error) error {
	if e, ok := errors.AsType[*auth.FileError](err); ok {
		e.File = p.Where()
	}
	return err
}
