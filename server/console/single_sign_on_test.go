package console_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/oauth2"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// provider is an OpenID Connect provider whose tokens a test can spoil.
type provider struct {
	*httptest.Server
	t      *testing.T
	key    atomic.Pointer[ecdsa.PrivateKey]
	down   atomic.Bool
	grants sync.Map // a grant for each unused code
}

type grant struct {
	request url.Values
	token   string
}

func newProvider(t *testing.T) *provider {
	p, mux := &provider{t: t}, http.NewServeMux()
	p.replaceKey()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		if p.down.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		_ = json.NewEncoder(w).Encode(object{
			"issuer": p.URL, "authorization_endpoint": p.URL + "/authorize", "token_endpoint": p.URL + "/token",
			"jwks_uri": p.URL + "/keys",
		})
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: p.key.Load().Public()}}})
	})
	mux.HandleFunc("/token", p.serveToken)
	p.Server = httptest.NewServer(mux)
	t.Cleanup(p.Close)
	return p
}

func (p *provider) replaceKey() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Must(p.t, err)
	p.key.Store(key)
}

func (p *provider) serveToken(w http.ResponseWriter, r *http.Request) {
	found, _ := p.grants.LoadAndDelete(r.FormValue("code"))
	g, _ := found.(grant)
	_, secret, _ := r.BasicAuth()
	w.Header().Set("Content-Type", "application/json")
	if secret != "hush" || g.request.Get("redirect_uri") != r.FormValue("redirect_uri") ||
		g.request.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) {
		w.WriteHeader(http.StatusBadRequest)
		_ = json.NewEncoder(w).Encode(object{"error": "invalid_grant"})
		return
	}
	_ = json.NewEncoder(w).Encode(object{"access_token": "opaque", "token_type": "Bearer", "id_token": g.token})
}

// sign returns a valid token of alice for the console, with some claims changed.
func (p *provider) sign(changes object) string {
	claims := object{
		"iss": p.URL, "aud": "console", "sub": "1234", "email": "alice@example.org",
		"exp": time.Now().Add(time.Hour).Unix(),
	}
	maps.Copy(claims, changes)
	payload, err := json.Marshal(claims)
	signer, other := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: p.key.Load()}, nil)
	testkit.Must(p.t, errors.Join(err, other))
	signed, err := signer.Sign(payload)
	testkit.Must(p.t, err)
	token, err := signed.CompactSerialize()
	testkit.Must(p.t, err)
	return token
}

// startWith starts a broker whose console uses the provider.
func (p *provider) startWith(set ...string) *testBroker {
	return start(p.t, append([]string{
		"balsa.http.security", "plaintext-login", "balsa.console.oidc.issuer", p.URL,
		"balsa.console.oidc.client.id", "console", "balsa.console.oidc.client.secret", "hush",
		"sasl.oauthbearer.sub.claim.name", "email", "sasl.oauthbearer.clock.skew.seconds", "0",
		"sasl.oauthbearer.jwks.endpoint.refresh.ms", "1000", "connection.failed.authentication.delay.ms", "0",
	}, set...)...)
}

// signOn is a login that the provider has granted, and whose browser has not returned yet.
type signOn struct {
	b                   *testBroker
	cookie, state, code string
}

// grant begins a login at the console, and lets the provider grant it.
func (p *provider) grant(b *testBroker, next string, changes object) signOn {
	p.t.Helper()
	got := b.send("GET", "/console/login/oidc?next="+url.QueryEscape(next), "")
	target, err := url.Parse(got.header.Get("Location"))
	if err != nil || !strings.HasPrefix(target.String(), p.URL+"/authorize?") {
		p.t.Fatalf("the login begins with %d at %q, want a redirect to the provider:\n%s", got.status, target, got.body)
	}

	request, code := target.Query(), rand.Text()
	claims := object{"nonce": request.Get("nonce")}
	maps.Copy(claims, changes)
	p.grants.Store(code, grant{request, p.sign(claims)})
	cookie, _, _ := strings.Cut(got.header.Get("Set-Cookie"), ";")
	return signOn{b, cookie, request.Get("state"), code}
}

// finish returns to the console. The visitor is nil unless a session has begun.
func (s signOn) finish() (got reply, visitor *testBroker) {
	got = s.b.with("Cookie", s.cookie).send("GET", "/console/login/oidc/callback?state="+s.state+"&code="+s.code, "")
	for _, line := range got.header.Values("Set-Cookie") {
		if cookie, _, _ := strings.Cut(line, ";"); !strings.Contains(cookie, "-oidc=") {
			visitor = s.b.with("Cookie", cookie)
		}
	}
	return got, visitor
}

func (p *provider) logIn(b *testBroker, changes object) *testBroker {
	p.t.Helper()
	got, visitor := p.grant(b, "", changes).finish()
	if visitor == nil {
		p.t.Fatalf("the login with %v has ended with %d and no session:\n%s", changes, got.status, got.body)
	}
	return visitor
}

func (b *testBroker) hasSession() bool {
	return b.send("GET", "/v1/console/topics", "").status != http.StatusUnauthorized
}

func TestSingleSignOnBeginsASessionOfTheTokensUser(t *testing.T) {
	t.Parallel()
	p := newProvider(t)
	b := p.startWith()
	b.expect("the login page", b.send("GET", "/console/login", ""), 200, `href="/console/login/oidc`)

	// A provider that is down does no lasting harm.
	p.down.Store(true)
	b.expect("without a provider", b.send("GET", "/console/login/oidc", ""), 503, "provider is not available")
	p.down.Store(false)

	pages := map[string]string{"/console/groups": "/console/groups", "//elsewhere.example": "/console/"}
	for next, want := range pages {
		got, alice := p.grant(b, next, nil).finish()
		if refresh := got.header.Get("Refresh"); alice == nil || !strings.HasPrefix(refresh, "0; url="+want) {
			t.Fatalf("the login for %s continues with %q, want a session at %s:\n%s", next, refresh, want, got.body)
		}
		b.expect("a page", alice.send("GET", "/console/topics", ""), 200, "<bdi>alice@example.org</bdi>")
		b.expect("a change without an ACL", alice.try("create-topic", "topic", "orders"), 403, "")
	}

	proxy := b.with("X-Forwarded-Prefix", "/balsa", "X-Forwarded-Proto", "https")
	proxied := proxy.send("GET", "/console/login/oidc", "")
	want := url.QueryEscape("https" + strings.TrimPrefix(b.root, "http") + "/balsa/console/login/oidc/callback")
	if got := proxied.header.Get("Location"); !strings.Contains(got, "redirect_uri="+want) {
		t.Errorf("behind a proxy, the login begins at %s, want the redirect URL %s", got, want)
	}
	b.expect("a foreign host", b.with("Host", "elsewhere.example").send("GET", "/console/login/oidc", ""), 403,
		"not a name of this broker")
}

func TestSingleSignOnRefusesWhatDoesNotBelongToTheLogin(t *testing.T) {
	t.Parallel()
	p := newProvider(t)
	b := p.startWith()
	refused := func(what string, s signOn) {
		t.Helper()
		if got, visitor := s.finish(); visitor != nil || got.status != http.StatusForbidden {
			t.Errorf("%s: status %d, session %v; want 403 and no session", what, got.status, visitor != nil)
		}
	}

	for what, changes := range map[string]object{
		"another nonce": {"nonce": "other"}, "no nonce": {"nonce": nil}, "another audience": {"aud": "other"},
		"another issuer": {"iss": "https://elsewhere.example"}, "another party": {"azp": "other"},
		"an expired token": {"exp": time.Now().Add(-time.Minute).Unix()}, "no user": {"email": nil},
		"an unverified address": {"email_verified": false},
	} {
		refused(what, p.grant(b, "", changes))
	}

	mine, theirs := p.grant(b, "", nil), p.grant(b, "", nil)
	refused("no cookie", signOn{b, "", mine.state, mine.code})
	refused("no state", signOn{b, mine.cookie, "", mine.code})
	refused("a changed cookie", signOn{b, mine.cookie + "0", mine.state, mine.code})
	refused("another browser's return", signOn{b, mine.cookie, theirs.state, theirs.code})
	refused("another browser's code", signOn{b, mine.cookie, mine.state, theirs.code})
	refused("the provider's refusal", signOn{b, mine.cookie, mine.state, mine.code + "&error=access_denied"})
	if got, visitor := mine.finish(); visitor == nil {
		t.Errorf("the unchanged login has ended with %d, want a session", got.status)
	}
	refused("a second return", mine)
}

func TestSingleSignOnSessionEndsWithItsToken(t *testing.T) {
	t.Parallel()
	p := newProvider(t)
	b := p.startWith()
	lasting := p.logIn(b, nil)
	brief := p.logIn(b, object{"exp": time.Now().Add(5 * time.Second).Unix()})
	testkit.Until(t, "the session ends with its token", func() bool { return !brief.hasSession() })
	if !lasting.hasSession() {
		t.Error("the session of a valid token has ended, want it to last")
	}

	p.replaceKey()
	testkit.Until(t, "the session ends with the provider's key", func() bool { return !lasting.hasSession() })
}

func TestSingleSignOnSelectsTheTeamAndTheGroups(t *testing.T) {
	t.Parallel()
	p := newProvider(t)
	b := p.startWith("balsa.oauth.vhost.claim", "team", "balsa.oauth.groups.claim", "groups")
	_, err := api.Tunnel(b.kafka.Request).Client().Do(t.Context(), http.MethodPut, "/api/vhosts/shop", nil, nil)
	testkit.Must(t, err)
	shop := kadm.NewClient(b.client(kgo.ClientID("@shop@test")))
	_, err = shop.CreateTopic(t.Context(), 1, 1, nil, "orders")
	testkit.Must(t, err)
	_, err = shop.CreateACLs(t.Context(), kadm.NewACLs().Allow("Group:dev").Topics("*").Operations(kadm.OpAll))
	testkit.Must(t, err)
	b.createTopic("salaries", 1)

	for group, seesOrders := range map[string]bool{"dev": true, "sales": false} {
		got := p.logIn(b, object{"team": "shop", "groups": []string{group}}).send("GET", "/v1/console/topics", "")
		if got.status != http.StatusOK || strings.Contains(got.body, `"orders"`) != seesOrders ||
			strings.Contains(got.body, "salaries") {
			t.Errorf("the group %s gets %d %s, want orders=%v and no other topic",
				group, got.status, got.body, seesOrders)
		}
	}
	if _, visitor := p.grant(b, "", object{"team": "missing"}).finish(); visitor != nil {
		t.Error("a token of an unknown team has begun a session, want a refusal")
	}
}
