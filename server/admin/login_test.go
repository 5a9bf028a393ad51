package admin

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/service/auth"
)

// securedPort is the HTTP port of a cluster whose only user is alice, with the password secret.
type securedPort struct {
	t       *testing.T
	address string
	ca      *certs.Authority
	guard   *auth.Guard
}

func newSecuredPort(t *testing.T, set map[string]string) *securedPort {
	t.Helper()
	p := &securedPort{t: t}
	var err error
	if p.ca, err = certs.NewAuthority("test", time.Now().Add(-time.Hour), time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	certificate, _ := p.ca.PEM()
	settings := map[string]string{
		"ssl.truststore.location": p.write(certificate), "ssl.keystore.location": p.write(p.issue("broker", "127.0.0.1")),
		"connection.failed.authentication.delay.ms": "0",
	}
	maps.Copy(settings, set)
	c, err := config.NewBroker(settings)
	if err != nil {
		t.Fatal(err)
	}
	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.SecurityLevel}}
	img, _, err = meta.Apply(img, 1, meta.SetUsers{Secret: "s", Changes: []meta.UserChange{
		{Name: "alice", Mechanism: meta.ScramSHA256, Credential: new(auth.NewCredential(meta.ScramSHA256, "secret"))},
	}})
	if err != nil {
		t.Fatal(err)
	}
	p.guard = auth.New(auth.Options{Config: func() *config.Broker { return c }, Image: func() *meta.Image { return img }})
	s := open(Options{
		InSync:   func(context.Context) error { return nil },
		Status:   func(StatusQuery) any { return map[string]int{"controller": 2} },
		Security: Security{Guard: p.guard},
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p.address = l.Addr().String()
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		_ = s.Shutdown(t.Context())
		<-done
	})
	return p
}

func (p *securedPort) write(content []byte) string {
	p.t.Helper()
	file := filepath.Join(p.t.TempDir(), "file.pem")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		p.t.Fatal(err)
	}
	return file
}

func (p *securedPort) issue(name string, hosts ...string) []byte {
	p.t.Helper()
	pair, err := p.ca.Issue(pkix.Name{CommonName: name}, hosts, time.Now().Add(-time.Minute), time.Now().Add(time.Minute))
	if err != nil {
		p.t.Fatal(err)
	}
	return pair
}

// get asks for a path. user is NAME:PASSWORD or "Bearer TOKEN", certificate the name in the client's certificate; both may be empty.
func (p *securedPort) get(path, user, certificate string) (status int, body string) {
	p.t.Helper()
	roots := x509.NewCertPool()
	roots.AddCert(p.ca.Certificate)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	if certificate != "" {
		pair := p.issue(certificate)
		c, err := tls.X509KeyPair(pair, pair)
		if err != nil {
			p.t.Fatal(err)
		}
		client.Transport.(*http.Transport).TLSClientConfig.Certificates = []tls.Certificate{c}
	}
	r, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, "https://"+p.address+path, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	if name, password, ok := strings.Cut(user, ":"); ok {
		r.SetBasicAuth(name, password)
	} else if user != "" {
		r.Header.Set("Authorization", user)
	}
	answer, err := client.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	if asks := answer.Header.Get("WWW-Authenticate") != ""; asks != (answer.StatusCode == http.StatusUnauthorized) {
		p.t.Errorf("%s as %q: %d, and WWW-Authenticate is there: %v", path, user, answer.StatusCode, asks)
	}
	return answer.StatusCode, string(text)
}

func TestLogin(t *testing.T) {
	p := newSecuredPort(t, map[string]string{"balsa.http.security": "login", "ssl.client.auth": "requested"})
	for _, c := range []struct {
		path, user, certificate string
		status                  int
		body                    string
	}{
		{"/healthz", "", "", 200, "ok"},
		{"/readyz", "", "", 200, "ready"},
		{"/readyz/in-sync", "", "", 200, "ready"},
		{"/v1/safety", "", "", 401, "asks for a user"},
		{"/healthz", "alice:wrong", "", 200, "ok"},
		{"/v1/cluster", "", "", 401, "asks for a user"},
		{"/", "", "", 401, "asks for a user"},
		{"/healthz/", "", "", 401, "asks for a user"},
		{"//healthz", "", "", 401, "asks for a user"},
		{"/v1/cluster", "alice:wrong", "", 401, "invalid credentials"},
		{"/v1/cluster", "bob:secret", "", 401, "invalid credentials"},
		{"/v1/cluster", "alice:secret", "", 200, "controller"},
		{"/v1/cluster", "", "alice", 200, "controller"},
		{"/v1/cluster", "alice:wrong", "alice", 401, "invalid credentials"},
	} {
		if status, body := p.get(c.path, c.user, c.certificate); status != c.status || !strings.Contains(body, c.body) {
			t.Errorf("%+v: %d %q", c, status, body)
		}
	}
}

// newIssuer makes an issuer of OAuth tokens. It returns its public keys, and a function that signs a token for a user.
func newIssuer(t *testing.T) (keys []byte, sign func(user string) string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	keys, err = json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "1", Algorithm: string(jose.ES256)}}})
	if err != nil {
		t.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "1"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return keys, func(user string) string {
		signed, err := signer.Sign(fmt.Appendf(nil, `{"sub": %q, "iss": "us", "aud": "balsa", "exp": %d}`, user, time.Now().Add(time.Hour).Unix()))
		if err != nil {
			t.Fatal(err)
		}
		token, err := signed.CompactSerialize()
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
}

func TestTokens(t *testing.T) {
	keys, sign := newIssuer(t)
	_, stranger := newIssuer(t)
	file := filepath.Join(t.TempDir(), "keys.json")
	if err := os.WriteFile(file, keys, 0o600); err != nil {
		t.Fatal(err)
	}
	settings := map[string]string{"balsa.http.security": "login", "ssl.client.auth": "requested", "listener.name.http.sasl.oauthbearer.jwks.endpoint.url": "file://" + file}
	settings["sasl.oauthbearer.expected.issuer"], settings["sasl.oauthbearer.expected.audience"] = "us", "balsa"
	none := newSecuredPort(t, settings)
	settings["listener.name.http.sasl.enabled.mechanisms"] = "SCRAM-SHA-256,OAUTHBEARER"
	p := newSecuredPort(t, settings)
	for _, c := range []struct {
		port              *securedPort
		user, certificate string
		status            int
		body              string
	}{
		{p, "Bearer " + sign("bob"), "", 200, "controller"},
		{p, "bearer  " + sign("bob"), "", 200, "controller"},
		{p, "alice:secret", "", 200, "controller"},
		{p, "Bearer " + stranger("bob"), "", 401, "invalid credentials"},
		{p, "Bearer " + stranger("bob"), "alice", 401, "invalid credentials"},
		{p, "Bearer", "", 401, "invalid credentials"},
		{p, "Digest " + sign("bob"), "", 401, "asks for a user"},
		{none, "Bearer " + sign("bob"), "", 401, "accepts no tokens"},
	} {
		if status, body := c.port.get("/v1/cluster", c.user, c.certificate); status != c.status || !strings.Contains(body, c.body) {
			t.Errorf("%.10q with the certificate %q: %d %q, want %d %q", c.user, c.certificate, status, body, c.status, c.body)
		}
	}
}

func TestEncryptedWithoutLogin(t *testing.T) {
	p := newSecuredPort(t, map[string]string{"balsa.http.security": "tls"})
	if status, body := p.get("/v1/cluster", "", ""); status != 200 {
		t.Errorf("%d %q", status, body)
	}
	answer, err := http.Get("http://" + p.address + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	if text, err := io.ReadAll(answer.Body); err != nil || !strings.Contains(string(text), "HTTPS") {
		t.Errorf("plain text is answered with %q, %v", text, err)
	}
}

// The handlers receive the client's identity.
func TestIdentity(t *testing.T) {
	p := newSecuredPort(t, map[string]string{"balsa.http.security": "login"})
	security := Security{Guard: p.guard}
	var got auth.Identity
	h := security.authenticate(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got = auth.IdentityOf(r.Context())
	}), open(Options{}).o.Logger)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/cluster", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.RemoteAddr = "[::ffff:10.0.0.1]:5"
	r.SetBasicAuth("alice", "secret")
	h.ServeHTTP(discard{}, r)
	if want := (auth.Identity{Principal: "User:alice", Host: "10.0.0.1"}); got.Principal != want.Principal ||
		got.Host != want.Host || got.Operator {
		t.Errorf("%+v, want %+v", got, want)
	}
}

type discard struct{}

func (discard) Header() http.Header         { return http.Header{} }
func (discard) Write(p []byte) (int, error) { return len(p), nil }
func (discard) WriteHeader(int)             {}
