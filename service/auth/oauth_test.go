package auth

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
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

// A token with an unknown key triggers a fetch. Withdrawn keys expire eventually, but not while the issuer is
// unreachable.
func TestIssuersKeysChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newIssuer(t, "1"), newIssuer(t, "2")
		var fetches int
		var problem error
		published := []*issuer{first}
		f := &fetcher{https: transport(func() ([]byte, error) { fetches++; return keySet(published...), problem })}
		k := newIssuerKeys(config.OAuth{Keys: "https://issuer.test/keys", Refresh: time.Hour}, f)
		check := func(i *issuer, want bool) {
			t.Helper()
			if _, err := k.VerifySignature(t.Context(), i.sign(map[string]any{})); (err == nil) != want {
				t.Errorf("key %s: %v", i.id, err)
			}
			synctest.Wait()
		}
		check(first, true)
		for range 100 { // clients cannot force repeated fetches
			check(second, false)
		}
		if fetches != 1 {
			t.Errorf("%d fetches, want 1", fetches)
		}
		published = slices.Concat(published, []*issuer{second})
		time.Sleep(fetchPause)
		check(second, true)

		problem = fmt.Errorf("no route")
		time.Sleep(2 * time.Hour)
		check(first, true)
		published, problem = published[1:], nil
		time.Sleep(fetchPause)
		for range 3 { // even while fetches are rate-limited
			check(first, false)
		}
		check(second, true)
	})
}

// An issuer that accepts requests but never responds does not delay logins with a known key.
func TestIssuerThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer(t, "1")
		var hangs atomic.Bool
		f := &fetcher{https: transport(func() ([]byte, error) {
			if hangs.Load() {
				time.Sleep(fetchTime)
				return nil, context.DeadlineExceeded
			}
			return keySet(i), nil
		})}
		k := newIssuerKeys(config.OAuth{Keys: "https://issuer.test/keys", Refresh: time.Hour}, f)
		for _, now := range []bool{false, true, true, false} {
			hangs.Store(now)
			began := time.Now()
			if _, err := k.VerifySignature(t.Context(), i.sign(map[string]any{})); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); took > refreshWait {
				t.Errorf("a login waited for %v", took)
			}
			time.Sleep(2 * time.Hour)
		}
	})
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
		_, _, err := g.checkToken(t.Context(), c.o, us.sign(map[string]any{"sub": "alice", "nbf": now + c.nbf, "exp": now + c.exp}))
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
