package browser

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestProxies reaches the console below a path prefix, with a password, a token and a certificate. The tab fails the
// test if a page requests anything outside that prefix.
func TestProxies(t *testing.T) {
	t.Parallel()
	keys, token := newToken(t, "tom")
	c := start(t, true, nil, "listener.name.http.ssl.client.auth=requested",
		"listener.name.http.sasl.enabled.mechanisms=SCRAM-SHA-256,OAUTHBEARER",
		"listener.name.http.sasl.oauthbearer.jwks.endpoint.url=file://"+keys,
		"sasl.oauthbearer.expected.issuer=us", "sasl.oauthbearer.expected.audience=balsa")
	c.run(`balsa cert create secure/ --clients carol; balsa topic create orders -p 1
		for user in tom carol CN=carol; do balsa acl allow $user read,write --topic orders; done`)
	pem := filepath.Join(c.SecureDir(), "carol.pem")
	certificate, err := tls.LoadX509KeyPair(pem, pem)
	testkit.Must(t, err)

	for user, root := range map[string]string{
		"admin": c.proxy(""), "tom": c.proxy(token), "carol": c.proxy("", certificate),
	} {
		v := &tour{tab: newTab(t, root, lightWide), c: c}
		if user == "admin" {
			v.openAsAdmin("/")
		} else {
			v.open("/")
		}
		v.shows(".who bdi", user+"$")
		v.section("Topics", "orders", "Produce a message")
		v.ask("value", "from "+user)
		v.arrived(v.confirm())
		v.click("Live tail")
		c.run("echo after $1 | balsa produce orders", user)
		v.shows("tbody .value", "^after "+user+"\nfrom "+user)
		v.section("Manual")
	}
}

// proxy serves the console of broker 1 below a prefix, and returns that URL. It sends the token unless it is empty.
func (c *cluster) proxy(token string, certificates ...tls.Certificate) string {
	const prefix = "/tools/balsa"
	broker, err := url.Parse(c.console(1))
	testkit.Must(c.t, err)
	ca, err := os.ReadFile(filepath.Join(c.SecureDir(), "ca.crt"))
	testkit.Must(c.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)

	server := httptest.NewTLSServer(http.StripPrefix(prefix, &httputil.ReverseProxy{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: certificates}},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(broker)
			r.Out.Host = r.In.Host
			r.Out.Header.Set("X-Forwarded-Prefix", prefix)
			if token != "" {
				r.Out.Header.Set("Authorization", "Bearer "+token)
			}
		},
	}))
	c.t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.URL + prefix
}

// newToken returns a file with the public key of a new issuer, and a token of that issuer.
func newToken(t *testing.T, user string) (file, token string) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	testkit.Must(t, err)
	encode := base64.RawURLEncoding.EncodeToString
	file = filepath.Join(t.TempDir(), "keys.json")
	keys := fmt.Appendf(nil, `{"keys":[{"kty":"RSA","kid":"1","alg":"RS256","e":"AQAB","n":%q}]}`,
		encode(key.N.Bytes()))
	testkit.Must(t, os.WriteFile(file, keys, 0o600))

	claims := fmt.Appendf(nil, `{"sub":%q,"iss":"us","aud":"balsa","exp":%d}`, user, time.Now().Add(time.Hour).Unix())
	signed := encode([]byte(`{"alg":"RS256","kid":"1"}`)) + "." + encode(claims)
	digest := sha256.Sum256([]byte(signed))
	signature, err := rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:])
	testkit.Must(t, err)
	return file, signed + "." + encode(signature)
}
