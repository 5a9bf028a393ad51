package auth

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/config"
)

// followInterval is how often the certificate files are polled. File watchers would miss updates of mounted secrets,
// which replace a symbolic link.
const followInterval = 10 * time.Second

// certificates caches the credentials of each listener. mu guards both maps.
type certificates struct {
	mu         sync.Mutex
	byListener map[string]*credentials
	problems   map[string]*problem
}

// problem is the error that makes a listener's new files unusable, with the number of polls that returned it.
type problem struct {
	text  string
	times int
}

// credentials is the parsed content of a listener's files. It is immutable.
type credentials struct {
	from           config.TLS
	digest         [sha256.Size]byte // of the files
	server, client *tls.Config
	pair           *tls.Certificate
	authorities    []*x509.Certificate
	principals     []principalRule
}

// ServerTLS returns the TLS configuration of a listener. The caller may keep the result, because each handshake looks
// up the current certificates. For config.ClusterName, a client certificate is always required.
func (g *Guard) ServerTLS(listener string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			c, err := g.credentials(listener)
			if err != nil {
				return nil, err
			}
			return c.server, nil
		},
	}
}

// ClientTLS returns the TLS configuration for connections to other brokers, with a listener's certificates. The caller
// must set ServerName in a copy. Call ClientTLS for each connection, because the files may have changed.
func (g *Guard) ClientTLS(listener string) *tls.Config {
	c, err := g.credentials(listener)
	if err != nil { // makes the handshake fail with this error
		return &tls.Config{
			MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool(),
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return nil, err },
		}
	}
	return c.client
}

// LoadCertificates reads the files of all TLS listeners. It returns a *FileError for the first file that is unusable or
// has an expired certificate.
func (g *Guard) LoadCertificates() error {
	for _, listener := range g.o.Config().EncryptedListeners() {
		if _, err := g.credentials(listener); err != nil {
			return err
		}
	}
	return nil
}

// FollowCertificates reloads changed certificates until ctx ends. Open connections are not affected. If the new files
// are invalid, the old certificates stay in use.
func (g *Guard) FollowCertificates(ctx context.Context) {
	tick := time.NewTicker(followInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			g.compareCertificates()
		}
	}
}

func (g *Guard) credentials(listener string) (*credentials, error) {
	g.certificates.mu.Lock()
	defer g.certificates.mu.Unlock()
	if c := g.certificates.byListener[listener]; c != nil && !g.renewed(listener, c) {
		return c, nil
	}
	c, err := readCredentials(g.settingsOf(listener), listener, nil)
	if err != nil {
		return nil, err
	}
	g.guardHandshakes(listener, c)
	g.certificates.use(g.log, listener, c)
	return c, nil
}

func (s *certificates) use(log *slog.Logger, listener string, c *credentials) {
	if s.byListener == nil {
		s.byListener, s.problems = map[string]*credentials{}, map[string]*problem{}
	}
	s.byListener[listener] = c
	delete(s.problems, listener)
	log.Info("certificate in use", "listener", listener, "name", NameOf(c.pair.Leaf), "until", date(c.pair.Leaf.NotAfter))
}

// compareCertificates rereads each listener's files, and starts using the new certificates if the files have changed.
func (g *Guard) compareCertificates() {
	s := &g.certificates
	for _, listener := range g.listenersInUse() {
		s.mu.Lock()
		old := s.byListener[listener]
		s.mu.Unlock()
		c, err := readCredentials(g.settingsOf(listener), listener, old)
		if err != nil && old != nil {
			if next := old.withNewTruststore(g.settingsOf(listener), listener); next != nil {
				c, err = next, nil // the next poll reports the other problem
			}
		}
		s.mu.Lock()
		switch {
		case err != nil && old != nil:
			s.refuse(g.log, listener, err)
		case err == nil && c != old:
			g.guardHandshakes(listener, c)
			s.use(g.log, listener, c)
		}
		s.mu.Unlock()
	}
}

// withNewTruststore returns the credentials with the CAs that the trust store has now, so that an unusable key store
// does not keep a removed CA trusted. It returns nil if the trust store is unchanged or unusable.
func (c *credentials) withNewTruststore(b *config.Broker, listener string) *credentials {
	authorities, err := readTruststore(b, listener)
	if err != nil || slices.EqualFunc(authorities, c.authorities, (*x509.Certificate).Equal) {
		return nil
	}
	next := *c
	next.authorities = authorities
	clear(next.digest[:])
	next.configure(listener)
	return &next
}

// guardHandshakes adds the guard's checks to new credentials. A revocation does not apply between brokers, because a
// mistake could then not be undone.
func (g *Guard) guardHandshakes(listener string, c *credentials) {
	g.limitSigning(listener, c)
	if listener != config.ClusterName {
		c.server.VerifyConnection = g.refuseRevoked
	}
}

// refuse logs once why new files are unusable. It waits for a second poll with the same error, because the files may
// still be being written.
func (s *certificates) refuse(log *slog.Logger, listener string, err error) {
	p := s.problems[listener]
	if p == nil || p.text != err.Error() {
		p = &problem{text: err.Error()}
		s.problems[listener] = p
	}
	if p.times++; p.times == 2 {
		log.Error("the new certificates cannot be used, and the old ones stay in use", "listener", listener, "err", err)
	}
}

// listenerFile is one of a listener's files, with the setting that names it. For PEM text in a setting, the setting is
// the name of the KeyFile instead.
type listenerFile struct {
	*KeyFile
	setting string
}

// readListenerFile reads the file that a setting names, with the passwords from passwordSettings.
func readListenerFile(b *config.Broker, listener, setting, file string, passwordSettings ...string) (listenerFile, error) {
	f := listenerFile{setting: b.SettingFor(listener, setting)}
	var err error
	if f.KeyFile, err = ReadKeyFile(file); err != nil {
		return f, f.blame(err)
	}
	f.addPasswords(b, listener, passwordSettings)
	return f, nil
}

// listenerText is readListenerFile for a setting whose value is PEM text.
func listenerText(b *config.Broker, listener, setting, text string, passwordSettings ...string) listenerFile {
	f := listenerFile{KeyFile: &KeyFile{Name: b.SettingFor(listener, setting), Content: []byte(text)}}
	f.addPasswords(b, listener, passwordSettings)
	return f
}

func (f listenerFile) addPasswords(b *config.Broker, listener string, settings []string) {
	f.PasswordSetting = strings.Join(settings, " or ")
	for _, name := range settings {
		f.Passwords = append(f.Passwords, b.Password(listener, name))
	}
}

// blame adds the file's setting to an error about that file.
func (f listenerFile) blame(err error) error {
	if fe, ok := errors.AsType[*FileError](err); ok && (f.KeyFile == nil || fe.File == f.Name) {
		fe.Setting = f.setting
	}
	return err
}

// readKeystore reads the files with a listener's certificates and its key.
func readKeystore(b *config.Broker, listener string) (certs, key listenerFile, err error) {
	t := b.TLS(listener)
	passwords := []string{"ssl.key.password", "ssl.keystore.password"}
	if t.KeyText != "" {
		certs = listenerText(b, listener, "ssl.keystore.certificate.chain", t.CertificateText)
		key = listenerText(b, listener, "ssl.keystore.key", t.KeyText, passwords...)
		return certs, key, nil
	}
	if t.Keystore != "" {
		certs, err = readListenerFile(b, listener, "ssl.keystore.location", t.Keystore, passwords...)
		return certs, certs, err
	}
	if certs, err = readListenerFile(b, listener, "balsa.ssl.certificate.location", t.Certificate, passwords...); err == nil {
		key, err = readListenerFile(b, listener, "balsa.ssl.key.location", t.Key, passwords...)
	}
	return certs, key, err
}

// readTruststore returns the CA certificates of a listener. There are none if it has no trust store.
func readTruststore(b *config.Broker, listener string) ([]*x509.Certificate, error) {
	t := b.TLS(listener)
	if t.TruststoreText != "" {
		return listenerText(b, listener, "ssl.truststore.certificates", t.TruststoreText).trustedCertificates()
	}
	if t.Truststore == "" {
		return nil, nil
	}
	trust, err := readListenerFile(b, listener, "ssl.truststore.location", t.Truststore, "ssl.truststore.password")
	if err != nil {
		return nil, err
	}
	list, err := trust.trustedCertificates()
	return list, trust.blame(err)
}

// readCredentials reads the files of a listener. It returns old if nothing has changed.
func readCredentials(b *config.Broker, listener string, old *credentials) (*credentials, error) {
	certs, key, err := readKeystore(b, listener)
	if err != nil {
		return nil, err
	}
	c := &credentials{from: b.TLS(listener)}
	if c.authorities, err = readTruststore(b, listener); err != nil {
		return nil, err
	}
	hash := sha256.New()
	fmt.Fprintf(hash, "%x %x", certs.Content, key.Content)
	for _, a := range c.authorities {
		fmt.Fprintf(hash, " %x", a.Raw)
	}
	hash.Sum(c.digest[:0])
	if old != nil && old.from == c.from && old.digest == c.digest {
		return old, nil
	}
	if c.pair, err = KeyPair(certs.KeyFile, key.KeyFile); err != nil {
		return nil, certs.blame(key.blame(err))
	}
	if leaf := c.pair.Leaf; time.Now().After(leaf.NotAfter) {
		return nil, certs.blame(certs.problem(nil, "the certificate of %s expired on %s", NameOf(leaf), date(leaf.NotAfter)))
	}
	if c.principals, err = principalRules(b.PrincipalRules(listener)); err != nil {
		return nil, &FileError{Setting: b.SettingFor(listener, "ssl.principal.mapping.rules"), File: b.PrincipalRules(listener), Problem: err.Error()}
	}
	c.configure(listener)
	return c, nil
}

// configure builds the server and client TLS configurations.
func (c *credentials) configure(listener string) {
	base := tls.Config{
		Certificates: []tls.Certificate{*c.pair}, MinVersion: tls.VersionTLS12,
		SessionTicketsDisabled:      true, // with a session ticket, a client could reconnect after its CA was removed
		DynamicRecordSizingDisabled: true,
	}
	switch versions := config.SplitList(c.from.Protocols); {
	case len(versions) == 1 && versions[0] == "TLSv1.3":
		base.MinVersion = tls.VersionTLS13
	case len(versions) == 1 && versions[0] == "TLSv1.2":
		base.MaxVersion = tls.VersionTLS12
	}
	known := x509.NewCertPool()
	for _, a := range c.authorities {
		known.AddCert(a)
	}
	c.server, c.client = base.Clone(), base.Clone()
	c.server.ClientCAs, c.client.RootCAs = known, known
	switch {
	case c.from.ClientAuth == "required", listener == config.ClusterName:
		c.server.ClientAuth = tls.RequireAndVerifyClientCert
	case c.from.ClientAuth == "requested":
		c.server.ClientAuth = tls.VerifyClientCertIfGiven
	}
}

func date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
