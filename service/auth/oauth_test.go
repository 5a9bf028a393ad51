package auth

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/config"
)

// issuer signs tokens with one key.
type issuer struct {
	t   testing.TB
	id  string
	key *ecdsa.PrivateKey
}

func newIssuer(t testing.TB, id string) *issuer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return &issuer{t, id, key}
}

func encoded(v any) string {
	b, ok := v.([]byte)
	if !ok {
		b, _ = json.Marshal(v)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

func (i *issuer) sign(claims map[string]any) string {
	i.t.Helper()
	text := encoded(map[string]string{"alg": "ES256", "kid": i.id}) + "." + encoded(claims)
	hash := sha256.Sum256([]byte(text))
	r, s, err := ecdsa.Sign(rand.Reader, i.key, hash[:])
	if err != nil {
		i.t.Fatal(err)
	}
	return text + "." + encoded(append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...))
}

// keySet is what an issuer publishes.
func keySet(issuers ...*issuer) []byte {
	var keys []map[string]string
	for _, i := range issuers {
		point, _ := i.key.PublicKey.Bytes() // 4, x, y
		keys = append(keys, map[string]string{"kty": "EC", "crv": "P-256", "kid": i.id, "x": encoded(point[1:33]), "y": encoded(point[33:])})
	}
	b, _ := json.Marshal(map[string]any{"keys": keys})
	return b
}

func TestToken(t *testing.T) {
	us, them := newIssuer(t, "1"), newIssuer(t, "1")
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, keySet(us), 0o600); err != nil {
		t.Fatal(err)
	}
	g := newUsers(t).guard(nil, map[string]string{
		"sasl.oauthbearer.jwks.endpoint.url": "file://" + file, "sasl.oauthbearer.expected.issuer": "us", "sasl.oauthbearer.expected.audience": "kafka,balsa",
		"listener.name.other.sasl.oauthbearer.sub.claim.name": "email", "connection.failed.authentication.delay.ms": "0", "listeners": "OTHER://127.0.0.1:0",
		"sasl.enabled.mechanisms": oauthBearer, "connections.max.reauth.ms": "3600000",
	})
	end := time.Now().Add(time.Hour).Truncate(time.Second)
	good := map[string]any{"sub": "alice", "email": "alice@example.com", "iss": "us", "aud": []string{"balsa", "x"}, "exp": end.Unix()}
	but := func(name string, v any) map[string]any {
		c := maps.Clone(good)
		c[name] = v
		return c
	}
	ctx := WithIdentity(t.Context(), Identity{Host: "10.0.0.1"})
	id, until, err := g.Token(ctx, "IN", us.sign(good))
	id.proof = nil
	if want := (Identity{Principal: "User:alice", Host: "10.0.0.1"}); err != nil || id != want || !until.Equal(end.Add(30*time.Second)) {
		t.Fatalf("%+v until %v, %v", id, until, err)
	}
	if id, _, err := g.Token(ctx, "OTHER", us.sign(good)); err != nil || id.Principal != "User:alice@example.com" {
		t.Errorf("by another claim: %+v, %v", id, err)
	}
	parts := strings.Split(us.sign(good), ".")
	for what, token := range map[string]string{
		"another issuer's key": them.sign(good), "another issuer": us.sign(but("iss", "them")), "another audience": us.sign(but("aud", "x")),
		"expired": us.sign(but("exp", time.Now().Add(-time.Minute).Unix())), "without an end": us.sign(but("exp", nil)), "without a user": us.sign(but("sub", "")),
		"no name": us.sign(but("sub", 7)), "a name of rules": us.sign(but("sub", "*")), "empty": "", "garbage": "a.b.c",
		"unsigned":        encoded(map[string]string{"alg": "none"}) + "." + parts[1] + ".",
		"changed":         parts[0] + "." + encoded(but("sub", "root")) + "." + parts[2],
		"signed by a mac": encoded(map[string]string{"alg": "HS256", "kid": "1"}) + "." + parts[1] + "." + parts[2],
	} {
		if id, _, err := g.Token(ctx, "IN", token); !errors.Is(err, ErrLogin) || id != (Identity{}) {
			t.Errorf("%s: %+v, %v", what, id, err)
		}
	}

	// The same over SASL. connections.max.reauth.ms ends the session if the token is valid for longer.
	for message, right := range map[string]bool{
		"n,,\x01auth=Bearer " + us.sign(good) + "\x01\x01":                              true,
		"n,a=alice,\x01host=x\x01auth=bearer " + us.sign(good) + "\x01\x01":             true,
		"n,a=bob,\x01auth=Bearer " + us.sign(good) + "\x01\x01":                         false,
		"n,,\x01auth=Basic " + us.sign(good) + "\x01\x01":                               false,
		"n,,\x01auth=Bearer " + us.sign(good):                                           false,
		"n,,\x01auth=Bearer " + us.sign(but("exp", end.Add(-2*time.Hour))) + "\x01\x01": false,
	} {
		l, err := g.NewLogin(&net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}, "IN", oauthBearer)
		if err != nil {
			t.Fatal(err)
		}
		_, err = l.Step(t.Context(), []byte(message))
		id, until, ok := l.Identity()
		if ok != right || (err == nil) != right || right && (id.Principal != "User:alice" || until.After(time.Now().Add(time.Hour))) {
			t.Errorf("%q: %+v until %v, %v", message[:12], id, until, err)
		}
	}
}

// transport answers with keys, or fails.
type transport func() ([]byte, error)

func (f transport) RoundTrip(*http.Request) (*http.Response, error) {
	b, err := f()
	if err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	_, _ = w.Write(b)
	return w.Result(), nil
}

// followedIssuer returns a guard that follows the keys of an issuer with a refresh interval of an hour, and a function
// that logs in with a token that is valid for a day.
func followedIssuer(t *testing.T, answer transport) (*Guard, func(*issuer) (Identity, error)) {
	g := newUsers(t).guard(nil, map[string]string{
		"sasl.oauthbearer.jwks.endpoint.url":        "https://issuer.test/keys",
		"sasl.oauthbearer.jwks.endpoint.refresh.ms": "3600000", "connection.failed.authentication.delay.ms": "0",
		"sasl.oauthbearer.expected.issuer": "us", "sasl.oauthbearer.expected.audience": "balsa",
	})
	o := g.o.Config().OAuth("IN")
	keys := newIssuerKeys(o, answer, g.log, func() { g.reviewAll(true) })
	g.tokens.bySetting = map[config.OAuth]*issuerKeys{o: keys}
	go keys.follow(t.Context())
	synctest.Wait()

	return g, func(i *issuer) (Identity, error) {
		claims := map[string]any{"sub": "alice", "iss": "us", "aud": "balsa", "exp": time.Now().Unix() + 24*3600}
		id, _, err := g.Token(t.Context(), "IN", i.sign(claims))
		return id, err
	}
}

// published is an issuer's answer, which a test may change.
type published struct {
	keys    atomic.Pointer[[]byte] // nil while the issuer cannot be reached
	fetches atomic.Int32
}

func (p *published) set(issuers ...*issuer) { p.keys.Store(new(keySet(issuers...))) }

func (p *published) answer() ([]byte, error) {
	p.fetches.Add(1)
	if keys := p.keys.Load(); keys != nil {
		return *keys, nil
	}
	return nil, errors.New("no route")
}

// A token with an unknown key triggers a fetch. A withdrawn key stops working without any login, but not while the
// issuer is unreachable.
func TestIssuersKeysChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newIssuer(t, "1"), newIssuer(t, "2")
		var p published
		p.set(first)
		g, login := followedIssuer(t, p.answer)
		expect := func(i *issuer, want error) Identity {
			t.Helper()
			id, err := login(i)
			if !errors.Is(err, want) {
				t.Fatalf("a login with the key %s: %v, want %v", i.id, err, want)
			}
			return id
		}

		ofFirst := watch(g, expect(first, nil))
		for range 100 {
			expect(second, ErrLogin)
		}
		if n := p.fetches.Load(); n != 2 {
			t.Errorf("100 tokens with an unknown key: %d fetches in all, want 2", n)
		}
		p.set(first, second)
		time.Sleep(fetchPause)
		ofSecond := watch(g, expect(second, nil))

		p.keys.Store(nil)
		time.Sleep(2 * time.Hour)
		expect(first, nil)
		ofFirst.expect(t, "while the issuer is unreachable", "")

		p.set(second)
		time.Sleep(2 * fetchPause)
		ofFirst.expect(t, "after the withdrawal of its key", "withdrawn")
		ofSecond.expect(t, "after the withdrawal of another key", "")
		expect(first, ErrLogin)

		time.Sleep(24 * time.Hour)
		ofSecond.expect(t, "after a day", "expired")
	})
}

func TestTokenIsNotCalledInvalidWithoutKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer(t, "1")
		var p published
		_, login := followedIssuer(t, p.answer)
		for range 2 {
			if _, err := login(i); !errors.Is(err, ErrUnavailable) {
				t.Errorf("a login while the issuer fails: %v, want %v", err, ErrUnavailable)
			}
		}
		p.set(i)
		time.Sleep(2 * firstRetry)
		if _, err := login(i); err != nil {
			t.Errorf("a login after the first retry: %v, want success", err)
		}
	})
}

// An issuer that accepts requests but never responds does not delay logins with a known key.
func TestIssuerThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer(t, "1")
		var hangs atomic.Bool
		_, login := followedIssuer(t, func() ([]byte, error) {
			if hangs.Load() {
				<-t.Context().Done()
			}
			return keySet(i), nil
		})
		hangs.Store(true)
		time.Sleep(2 * time.Hour)
		began := time.Now()
		if _, err := login(i); err != nil || time.Since(began) > 0 {
			t.Errorf("a login took %v and returned %v, want an immediate success", time.Since(began), err)
		}
	})
}

func TestWhichPublishedKeysAreUsed(t *testing.T) {
	key := newIssuer(t, "1")
	for _, c := range []struct {
		old, new       string
		keys, problems int
	}{
		{`"kid"`, `"use":"sig","kid"`, 1, 0},
		{`"kid"`, `"use":"enc","kid"`, 0, 0},
		{`"kid"`, `"key_ops":["encrypt"],"kid"`, 0, 0},
		{`"kid"`, `"x5c":["AAAA"],"x5t":"AA==","kid"`, 1, 0},
		{`","y"`, `=","y"`, 1, 0},
		{`P-256`, `P-1`, 0, 1},
	} {
		answer := func() ([]byte, error) { return []byte(strings.Replace(string(keySet(key)), c.old, c.new, 1)), nil }
		got, err := fetchKeys(t.Context(), newKeyClient(transport(answer)), "https://issuer.test/keys")
		if err != nil || len(got.keys) != c.keys || len(got.problems) != c.problems {
			t.Errorf("a key with %s: %+v, %v; want %d keys and %d problems", c.new, got, err, c.keys, c.problems)
		}
	}
}

// The clock skew applies to exp and nbf alike. Without an audience or issuer to compare, no token is accepted unless a setting allows that.
func TestTokenClaimsAreChecked(t *testing.T) {
	us := newIssuer(t, "1")
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, keySet(us), 0o600); err != nil {
		t.Fatal(err)
	}
	g, now := Open(), time.Now().Unix()
	lax := config.OAuth{Keys: "file://" + file, Refresh: time.Hour, Skew: 10 * time.Minute, PrincipalClaim: "sub", AnyAudience: true, AnyIssuer: true}
	needsAudience, needsIssuer, exact := lax, lax, lax
	needsAudience.AnyAudience, needsIssuer.AnyIssuer, exact.Skew = false, false, 0
	for _, c := range []struct {
		o        config.OAuth
		nbf, exp int64 // seconds from now
		want     string
	}{
		{lax, 0, 3600, ""},
		{lax, 500, 3600, ""},
		{lax, -3600, -100, ""},
		{lax, 900, 3600, "not valid yet"},
		{lax, -3600, -700, "expired"},
		{exact, 250, 3600, "not valid yet"},
		{needsAudience, 0, 3600, "sasl.oauthbearer.expected.audience"},
		{needsIssuer, 0, 3600, "sasl.oauthbearer.expected.issuer"},
	} {
		token := us.sign(map[string]any{"sub": "alice", "nbf": now + c.nbf, "exp": now + c.exp})
		_, err := g.checkToken(t.Context(), c.o, token)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
