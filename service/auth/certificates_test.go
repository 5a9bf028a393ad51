package auth

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/tlsconn"
)

func authority(t testing.TB) *certs.Authority {
	t.Helper()
	a, err := certs.NewAuthority("test CA", time.Now().Add(-time.Hour), time.Now().Add(1000*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// issue returns a file with a key and a certificate for 127.0.0.1 that expires after valid.
func issue(t testing.TB, a *certs.Authority, name string, valid time.Duration) []byte {
	t.Helper()
	b, err := a.Issue(pkix.Name{CommonName: name}, []string{name, "127.0.0.1"}, time.Now().Add(-time.Hour), time.Now().Add(valid))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func write(t testing.TB, dir, name string, content ...[]byte) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, bytes.Join(content, nil), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// lines is a log that can be read while it is written.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *lines) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.b.Reset()
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// encrypted returns the guard of a broker with an SSL listener.
func encrypted(t testing.TB, settings map[string]string) (*Guard, *lines) {
	t.Helper()
	settings["listeners"] = "SSL://127.0.0.1:1,PLAINTEXT://127.0.0.1:2"
	c, err := config.NewBroker(settings)
	if err != nil {
		t.Fatal(err)
	}
	log := &lines{}
	img := meta.NewImage()
	return New(Options{Config: func() *config.Broker { return c }, Image: func() *meta.Image { return img }, Logger: slog.New(slog.NewTextHandler(log, nil))}), log
}

// connect connects a client to the SSL listener. It returns the errors of the broker, and of the client's first read.
func connect(t testing.TB, g *Guard, client *tls.Config) (id Identity, leaf *x509.Certificate, broker, atClient error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	accepted := make(chan struct{})
	go func() {
		defer close(accepted)
		nc, err := l.Accept()
		if err != nil {
			broker = err
			return
		}
		defer nc.Close()
		id = IdentityFrom(nc.RemoteAddr())
		tc := tlsconn.Server(nc, g.ServerTLS("SSL"))
		if broker = tc.HandshakeContext(t.Context()); broker == nil {
			id.Principal, broker = g.CertificatePrincipal(tc.ConnectionState(), "SSL")
		}
		if broker != nil {
			g.Refused(nc.RemoteAddr(), "SSL", broker)
			return
		}
		_, broker = io.WriteString(tc, "welcome")
	}()
	tc, atClient := tls.Dial("tcp", l.Addr().String(), client)
	if atClient == nil {
		defer tc.Close()
		leaf = tc.ConnectionState().PeerCertificates[0]
		_, atClient = io.ReadFull(tc, make([]byte, len("welcome")))
	}
	<-accepted
	return id, leaf, broker, atClient
}

// trusting configures a client that trusts an authority. Unless own is nil, it presents the certificate in that PEM
// file.
func trusting(t testing.TB, a *certs.Authority, own []byte) *tls.Config {
	t.Helper()
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AddCert(a.Certificate)
	if own != nil {
		pair, err := tls.X509KeyPair(own, own)
		if err != nil {
			t.Fatal(err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c
}

// New connections use changed certificate files. Invalid files are ignored.
func TestCertificatesFollowTheirFiles(t *testing.T) {
	dir, ca := t.TempDir(), authority(t)
	store := write(t, dir, "store.pem", issue(t, ca, "first", time.Hour))
	g, log := encrypted(t, map[string]string{"ssl.keystore.location": store})
	serves := func(want string) {
		t.Helper()
		if _, leaf, _, err := connect(t, g, trusting(t, ca, nil)); err != nil || NameOf(leaf) != want {
			t.Fatalf("%v, want the certificate of %s", err, want)
		}
	}
	serves("first")
	write(t, dir, "store.pem", issue(t, ca, "second", time.Hour))
	serves("first")
	g.compareCertificates()
	serves("second")
	for _, broken := range [][]byte{nil, []byte("-----BEGIN"), issue(t, ca, "late", -time.Minute)} {
		write(t, dir, "store.pem", broken)
		g.compareCertificates()
		g.compareCertificates()
		g.compareCertificates()
		serves("second")
	}
	if n := strings.Count(log.String(), "the old ones stay in use"); n != 2 { // the first two errors are identical
		t.Errorf("%d lines about files that are not valid:\n%s", n, log)
	}
	write(t, dir, "store.pem", issue(t, ca, "third", time.Hour))
	g.compareCertificates()
	serves("third")
}

// Keystores come from many tools.
func TestReadKeyPair(t *testing.T) {
	dir := t.TempDir()
	read := func(name string) []byte {
		b, err := os.ReadFile(filepath.Join("testdata", "pem", name))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	chain, ca := read("chain.crt"), read("ca.crt")
	for _, c := range []struct {
		name      string
		cert, key []byte // key nil: the same file
		want      string // part of the error
	}{
		{"pkcs8 first", bytes.Join([][]byte{read("pkcs8.key"), chain}, nil), nil, ""},
		{"key last", bytes.Join([][]byte{chain, read("pkcs8.key")}, nil), nil, ""},
		{"pkcs1", chain, read("pkcs1.key"), ""},
		{"authority first", bytes.Join([][]byte{ca, chain}, nil), read("pkcs1.key"), ""},
		{"openssl pkcs12 -nodes", read("bags.pem"), nil, ""},
		{"Windows", append([]byte("\xEF\xBB\xBF"), bytes.ReplaceAll(append(chain, read("pkcs8.key")...), []byte("\n"), []byte("\r\n"))...), nil, ""},
		{"elliptic curve", read("ec.pem"), nil, ""},
		{"password", chain, read("encrypted.key"), "encrypted with a password"},
		{"old password", chain, read("encrypted1.key"), "encrypted with a password"},
		{"another key", ca, read("pkcs1.key"), "does not belong to the certificate of CN=Test CA, which is valid until 2"},
		{"no key", chain, nil, "there is no private key"},
		{"no certificate", read("pkcs8.key"), nil, "there is no certificate"},
		{"Java", append([]byte{0xFE, 0xED, 0xFE, 0xED}, make([]byte, 100)...), nil, "keytool -importkeystore"},
		{"too large", make([]byte, maxPEMBytes+1), nil, "more than the limit"},
	} {
		cert := write(t, dir, "cert", c.cert)
		key := cert
		if c.key != nil {
			key = write(t, dir, "key", c.key)
		}
		pair, err := ReadKeyPair(cert, key)
		if c.want != "" {
			if fe, ok := errors.AsType[*FileError](err); !ok || !strings.Contains(err.Error(), c.want) || !strings.HasPrefix(fe.File, dir) {
				t.Errorf("%s: %v, want %q", c.name, err, c.want)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if NameOf(pair.Leaf) != "broker-1" {
			t.Errorf("%s: the certificate of %s", c.name, NameOf(pair.Leaf))
		}
		if _, err := tls.X509KeyPair(encodeAll(pair.Certificate), append(c.key, c.cert...)); err != nil {
			t.Errorf("%s: the chain is not in order: %v", c.name, err)
		}
	}
	if _, err := ReadKeyPair(filepath.Join(dir, "nowhere"), ""); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Error(err)
	}
}

func encodeAll(chain [][]byte) []byte {
	var out []byte
	for _, der := range chain {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return out
}

// A configuration that would lock out all clients is detected at startup.
func TestLoadCertificates(t *testing.T) {
	dir, ca := t.TempDir(), authority(t)
	good := write(t, dir, "good.pem", issue(t, ca, "broker-1", time.Hour))
	late := write(t, dir, "late.pem", issue(t, ca, "broker-1", -time.Minute))
	for _, c := range []struct {
		settings map[string]string
		want     []string
	}{
		{map[string]string{"ssl.keystore.location": good}, nil},
		{map[string]string{"ssl.keystore.location": late}, []string{"ssl.keystore.location=" + late, "broker-1 expired on " + time.Now().Add(-time.Minute).UTC().Format(time.DateOnly)}},
		{map[string]string{"listener.name.ssl.ssl.keystore.location": late}, []string{"listener.name.ssl.ssl.keystore.location=" + late}},
		{map[string]string{"ssl.keystore.location": good, "ssl.truststore.location": dir + "/none"}, []string{"ssl.truststore.location=" + dir + "/none: no such file"}},
		{map[string]string{"balsa.ssl.certificate.location": good, "balsa.ssl.key.location": dir}, []string{"balsa.ssl.key.location"}},
		{map[string]string{"ssl.keystore.location": good, "ssl.principal.mapping.rules": "RULE:(/x/"}, []string{"ssl.principal.mapping.rules"}},
	} {
		g, _ := encrypted(t, c.settings)
		err := g.LoadCertificates()
		if (err == nil) != (c.want == nil) {
			t.Errorf("%v: %v", c.settings, err)
		}
		for _, want := range c.want {
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%v: %v, want %q", c.settings, err, want)
			}
		}
	}
}

// A file that is still being written may end within a certificate. Loading only the complete ones would lock out the
// clients of the others.
func TestTruststoreThatIsHalfWritten(t *testing.T) {
	dir, first, second := t.TempDir(), authority(t), authority(t)
	both := encodeAll([][]byte{first.Certificate.Raw, second.Certificate.Raw})
	g, _ := encrypted(t, map[string]string{
		"ssl.keystore.location": write(t, dir, "store.pem", issue(t, first, "broker-1", time.Hour)), "ssl.client.auth": "required",
		"ssl.truststore.location": write(t, dir, "trust.pem", both),
	})
	client := trusting(t, first, issue(t, second, "alice", time.Hour))
	for _, written := range []int{len(both), len(both) - 100, len(both)} {
		write(t, dir, "trust.pem", both[:written])
		g.compareCertificates()
		if _, _, broker, err := connect(t, g, client); broker != nil || err != nil {
			t.Errorf("with %d of %d bytes: %v, %v", written, len(both), broker, err)
		}
	}
}
