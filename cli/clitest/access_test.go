package clitest

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// signer signs certificates of tests.
type signer struct {
	t    *testing.T
	file string // its certificate
	ca   *certs.Authority
}

func testAuthority(t *testing.T, name string) *signer {
	t.Helper()
	ca, err := certs.NewAuthority(name, time.Now().Add(-24*time.Hour), time.Now().Add(24*time.Hour))
	testkit.Must(t, err)
	certificate, _ := ca.PEM()
	return &signer{t, writeFile(t, string(certificate)), ca}
}

// sign returns a file with a key and a certificate for a host that expires at end.
func (a *signer) sign(host string, end time.Time) string {
	a.t.Helper()
	pair, err := a.ca.Issue(pkix.Name{CommonName: host}, []string{host}, end.Add(-time.Hour), end)
	testkit.Must(a.t, err)
	return writeFile(a.t, string(pair))
}

func serverTLS(t *testing.T, pair string) *tls.Config {
	t.Helper()
	c, err := tls.LoadX509KeyPair(pair, pair)
	testkit.Must(t, err)
	return &tls.Config{Certificates: []tls.Certificate{c}}
}

// otherBroker starts a kfake broker with a topic called orders.
func otherBroker(t *testing.T, opts ...kfake.Opt) commands {
	t.Helper()
	c, err := kfake.NewCluster(append(opts, kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))...)
	testkit.Must(t, err)
	t.Cleanup(c.Close)
	return commands{t, c.ListenAddrs()[0]}
}

func writeFile(t *testing.T, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	testkit.Must(t, os.WriteFile(file, []byte(content), 0o600))
	return file
}

func TestLogin(t *testing.T) {
	ca := testAuthority(t, "our-authority")
	pair := ca.sign("127.0.0.1", time.Now().Add(time.Hour))
	encrypted := otherBroker(t, kfake.TLS(serverTLS(t, pair)), kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-256", "alice", "a b"), kfake.Superuser("PLAIN", "bob", "secret"))
	password := writeFile(t, "a b\r\n")
	t.Run("flags", func(t *testing.T) {
		c := commands{t, encrypted.addr}
		c.must("topic list --user alice --ca-file "+ca.file+" --password-file "+password, "orders")
		c.fails("topic list --ca-file "+ca.file+" --user alice", base.ExitUsage, "the password of alice is missing; use --password-file")
		c.fails("topic list --ca-file "+ca.file+" --password-file "+password, base.ExitUsage, "--password-file needs --user")
		c.fails("topic list --ca-file "+ca.file+" --user bob --password-file "+password, base.ExitRefused, "while authenticating bob: wrong user or password")
		c.fails("topic list --user alice --password-file "+password, base.ExitRefused, "no trusted CA has signed the certificate of 127.0.0.1; its issuer is CN=our-authority; use --ca-file")
		c.fails("topic list --ca-file "+ca.file, base.ExitRefused, "it probably requires authentication; use --user")
		c.fails("topic list", base.ExitRefused, "this port is encrypted; use --ca-file")
	})
	t.Run("file", func(t *testing.T) {
		c := commands{t, encrypted.addr}
		java := writeFile(t, "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.location="+ca.file+"\n"+
			`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="bob" password="secret";`)
		c.must("topic list --client-config "+java, "orders")
		t.Setenv("BALSA_CLIENT_CONFIG", java)
		c.must("topic list", "orders")
		c.must("topic list --user alice --password-file "+password+" --client-config "+writeFile(t, "security.protocol=SASL_SSL\nssl.ca.location="+ca.file), "orders")
		scram := writeFile(t, "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=bob\nsasl.password=secret\nssl.ca.location="+ca.file)
		c.fails("topic list --client-config "+scram, base.ExitRefused, "while authenticating bob: wrong user or password")
	})
}

func TestFaultsOfTLS(t *testing.T) {
	t.Parallel()
	ours, theirs := testAuthority(t, "our-authority"), testAuthority(t, "their-authority")
	in := func(d time.Duration) time.Time { return time.Now().Add(d) }
	plain := commands{t, testBroker(t, nil)}
	for _, c := range []struct {
		name string
		at   commands
		want string
	}{
		{"wrong authority", otherBroker(t, kfake.TLS(serverTLS(t, theirs.sign("127.0.0.1", in(time.Hour))))), "its issuer is CN=their-authority. That CA is not in --ca-file " + ours.file},
		{"wrong host", otherBroker(t, kfake.TLS(serverTLS(t, ours.sign("broker-1", in(time.Hour))))), "the certificate is not for 127.0.0.1, but for broker-1; use one of those names in --brokers"},
		{"expired", otherBroker(t, kfake.TLS(serverTLS(t, ours.sign("127.0.0.1", in(-time.Minute))))), "the certificate of 127.0.0.1 expired on "},
		{"not valid yet", otherBroker(t, kfake.TLS(serverTLS(t, ours.sign("127.0.0.1", in(2*time.Hour))))), "this machine's clock shows"},
		{"no TLS", plain, "this port is not encrypted"},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.at.t = t
			c.at.fails("topic list --ca-file "+ours.file, base.ExitRefused, c.want)
		})
	}
}

func TestClientCertificate(t *testing.T) {
	t.Parallel()
	ca := testAuthority(t, "our-authority")
	server := serverTLS(t, ca.sign("127.0.0.1", time.Now().Add(time.Hour)))
	server.ClientCAs, server.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
	server.ClientCAs.AddCert(ca.ca.Certificate)
	c := otherBroker(t, kfake.TLS(server))
	with := func(pair string) string {
		return writeFile(t, "security.protocol=SSL\nssl.truststore.location="+ca.file+"\nssl.keystore.location="+pair)
	}
	c.must("topic list --client-config "+with(ca.sign("alice", time.Now().Add(time.Hour))), "orders")
	c.fails("topic list --ca-file "+ca.file, base.ExitRefused, "the other side requires a client certificate; set ssl.keystore.location in the --client-config file")
	c.fails("topic list --client-config "+with(ca.sign("alice", time.Now().Add(-time.Minute))), base.ExitRefused, " expired on ")
	c.fails("topic list --client-config "+with(testAuthority(t, "x").sign("alice", time.Now().Add(time.Hour))), base.ExitRefused, "does not trust the CA that signed ssl.keystore.location")
}

// Credentials are sent with each HTTP request, but only over TLS.
func TestLoginOverHTTP(t *testing.T) {
	ca := testAuthority(t, "our-authority")
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		if who := user + ":" + password + r.Header.Get("Authorization"); !strings.HasPrefix(who, "alice:secret") && who != ":Bearer token" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = w.Write([]byte(r.Header.Get("Authorization")))
	})
	encrypted := httptest.NewUnstartedServer(handler)
	encrypted.TLS = serverTLS(t, ca.sign("127.0.0.1", time.Now().Add(time.Hour)))
	encrypted.StartTLS()
	defer encrypted.Close()
	plain := httptest.NewServer(handler)
	defer plain.Close()
	c := commands{t, "127.0.0.1:1"}
	flags := " --user alice --password-file " + writeFile(t, "secret") + " --ca-file " + ca.file
	c.must("health --http "+encrypted.Listener.Addr().String()+flags, "Basic")
	c.must("health --http "+encrypted.URL+flags, "Basic")
	c.must("health --http "+encrypted.URL+" --client-config "+writeFile(t, "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nssl.ca.location="+ca.file+
		"\nsasl.oauthbearer.token.endpoint.url=file://"+writeFile(t, "token\n")), "Bearer token")
	c.fails("health --http "+plain.URL+flags, base.ExitUnhealthy, "")
	c.fails("health --http "+encrypted.URL, base.ExitRefused, "use --ca-file to trust that CA")
	c.fails("health --http ftp://h:1", base.ExitUsage, "is not HOST:PORT")
}
