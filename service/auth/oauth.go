package auth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// algorithms lists the accepted signature algorithms. All are asymmetric, so a client cannot know the secret that signs
// tokens.
var algorithms = []string{
	oidc.RS256, oidc.RS384, oidc.RS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.EdDSA,
}

// tokens holds the issuer's keys for each distinct listener configuration.
type tokens struct {
	provider atomic.Pointer[provider] // of single sign-on; nil until it has been discovered

	mu        sync.Mutex // guards the fields below
	bySetting map[config.OAuth]*issuerKeys
	follow    func(*issuerKeys) // starts the periodic fetches; nil before FollowKeys
}

// FollowKeys starts to fetch the keys that sign tokens, now and periodically until ctx ends. It must be called before
// the first login.
func (g *Guard) FollowKeys(ctx context.Context) {
	g.tokens.mu.Lock()
	g.tokens.follow = func(k *issuerKeys) { go k.follow(ctx) }
	g.tokens.mu.Unlock()

	b := g.o.Config()
	for _, listener := range b.OAuthListeners() {
		if o := b.OAuth(listener); o.Keys != "" {
			g.keysFor(o)
		}
	}
}

func (g *Guard) keysFor(o config.OAuth) *issuerKeys {
	t := &g.tokens
	t.mu.Lock()
	defer t.mu.Unlock()
	if k := t.bySetting[o]; k != nil {
		return k
	}

	k := newIssuerKeys(o, httpsOrFile{}, g.log, func() { g.reviewAll(true) })
	if t.bySetting == nil {
		t.bySetting = map[config.OAuth]*issuerKeys{}
	}
	t.bySetting[o] = k
	if t.follow != nil {
		t.follow(k)
	}
	return k
}

// signedToken is the evidence of a client that has sent a token. It is immutable.
type signedToken struct {
	keys   *issuerKeys
	signer string // the thumbprint of the key
	until  time.Time
	home   string // the virtual host of a team's member, or empty
}

func (t *signedToken) check(img *meta.Image, now time.Time) (time.Time, error) {
	switch {
	case !now.Before(t.until):
		return time.Time{}, errors.New("credential expired")
	case !t.keys.publishes(t.signer):
		return time.Time{}, errors.New("the issuer has withdrawn the key that signed the token")
	case t.home != "" && !img.HasVHost(t.home):
		return time.Time{}, fmt.Errorf("vhost '%s' was deleted", t.home)
	}
	return t.until, nil
}

// verifiedPayload is the oidc.KeySet for a token whose signature has been verified already.
type verifiedPayload []byte

func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }

// Token authenticates an OAuth token with a listener's settings, and returns the user and the token's expiry. It
// handles a failure as Password does, but may also return ErrUnavailable. The client's address comes from the identity
// in ctx (WithIdentity).
func (g *Guard) Token(ctx context.Context, listener, token string) (Identity, time.Time, error) {
	return g.token(ctx, IdentityOf(ctx).Host, "", listener, token)
}

// token is like Token, but takes the client's address as host. The argument as is the client's authorization id. If it
// is not empty, it must equal the token's user.
func (g *Guard) token(ctx context.Context, host, as, listener, token string) (Identity, time.Time, error) {
	t, err := g.checkToken(ctx, g.o.Config().OAuth(listener), token)
	a := attempt{t.name, host, oauthBearer}
	if err == nil && as != "" && as != t.name && as != t.identity(host).LocalName() {
		err = errOtherUser
	}
	if err != nil {
		return Identity{}, time.Time{}, g.failed(ctx, a, err)
	}
	if err := g.admit(ctx, a); err != nil {
		return Identity{}, time.Time{}, err
	}
	return t.identity(host), t.signed.until, nil
}

// checkedToken is a token with a valid signature. If it is refused for another reason, only its name may be set.
type checkedToken struct {
	name       string // qualified for the member of a team
	claims     map[string]any
	signed     *signedToken
	groups     []string
	needsRules bool // see Identity
}

func (t checkedToken) identity(host string) Identity {
	id := provenIdentity(t.name, host, t.signed).WithGroups(t.groups)
	id.NeedsRules = t.needsRules
	return id
}

func (g *Guard) checkToken(ctx context.Context, o config.OAuth, token string) (checkedToken, error) {
	if o.Keys == "" {
		return checkedToken{}, errors.New("sasl.oauthbearer.jwks.endpoint.url is not set, so no token can be checked")
	}
	if setting := o.Missing(); setting != "" { // possible if OAUTHBEARER was enabled at run time
		return checkedToken{}, fmt.Errorf("%s is not set, so no token is accepted", setting)
	}

	// Check the signature first, and then the claims.
	keys := g.keysFor(o)
	payload, signer, err := keys.verify(ctx, token)
	if err != nil {
		return checkedToken{}, err
	}
	t, err := oidc.NewVerifier(o.Issuer, verifiedPayload(payload), &oidc.Config{
		SkipClientIDCheck: true, SkipIssuerCheck: o.Issuer == "", SupportedSigningAlgs: algorithms,
		SkipExpiryCheck: true, // checkTimes applies the configured clock skew in both directions
	}).Verify(ctx, token)
	if err != nil {
		return checkedToken{}, err
	}
	if err := checkTimes(t, o.Skew); err != nil {
		return checkedToken{}, err
	}
	claims := map[string]any{}
	if err := t.Claims(&claims); err != nil {
		return checkedToken{}, err
	}
	name, _ := claims[o.PrincipalClaim].(string)
	if err := meta.CheckUserName(name); err != nil {
		return checkedToken{}, fmt.Errorf("the claim %s names no user: %w", o.PrincipalClaim, err)
	}
	if wanted := config.SplitList(o.Audience); len(wanted) > 0 && !slices.ContainsFunc(wanted, func(a string) bool { return slices.Contains(t.Audience, a) }) {
		audience := strings.Join(t.Audience, ", ")
		return checkedToken{name: name}, fmt.Errorf("the token is for %s, not for %s", audience, o.Audience)
	}

	signed := &signedToken{keys: keys, signer: signer, until: t.Expiry.Add(o.Skew)}
	checked := checkedToken{name: name, claims: claims, signed: signed}
	if err := g.readClaims(o, &checked); err != nil {
		return checkedToken{name: name}, err
	}
	return checked, nil
}

// checkTimes refuses a token that has expired or is not valid yet, if the difference is more than the clock skew.
func checkTimes(t *oidc.IDToken, skew time.Duration) error {
	var claims struct {
		NotBefore json.Number `json:"nbf"`
	}
	if err := t.Claims(&claims); err != nil {
		return err
	}
	now := time.Now()
	if t.Expiry.IsZero() {
		return errors.New("the token has no expiration time (exp)")
	}
	if now.After(t.Expiry.Add(skew)) {
		return fmt.Errorf("the token expired on %s", date(t.Expiry))
	}
	if claims.NotBefore == "" {
		return nil
	}
	from, err := claims.NotBefore.Float64()
	if err != nil {
		return fmt.Errorf("the claim nbf: %w", err)
	}
	if from > float64(now.Add(skew).Unix()) {
		return fmt.Errorf("the token is not valid yet: its claim nbf is %.0f s ahead of this broker's clock", from-float64(now.Unix()))
	}
	return nil
}

// oauth handles the single message of OAUTHBEARER (RFC 7628).
func (l *Login) oauth(ctx context.Context, response []byte) ([]byte, error) {
	as, token, err := parseBearer(string(response))
	if err != nil {
		return nil, l.g.failed(ctx, l.attempt(as), err)
	}
	id, until, err := l.g.token(ctx, l.host, as, l.listener, token)
	if err == nil {
		l.succeed(id, until)
	}
	return nil, err
}

// parseBearer returns the authorization id, which is usually empty, and the token of an OAUTHBEARER message. ^A is the
// byte 1.
//
//	n,a=NAME,^Aauth=Bearer TOKEN^AKEY=VALUE^A...^A^A
func parseBearer(message string) (as, token string, err error) {
	parts := strings.Split(message, "\x01")
	header := strings.Split(parts[0], ",")
	if n := len(parts); n < 4 || parts[n-1] != "" || parts[n-2] != "" || len(header) != 3 || header[0] != "n" && header[0] != "y" || header[2] != "" {
		return "", "", errMalformed
	}
	if header[1] != "" {
		var named bool
		if as, named = strings.CutPrefix(header[1], "a="); !named {
			return "", "", errMalformed
		}
		as = strings.NewReplacer("=2C", ",", "=3D", "=").Replace(as)
	}
	for _, p := range parts[1 : len(parts)-2] {
		if value, ok := strings.CutPrefix(p, "auth="); ok {
			scheme, t, _ := strings.Cut(value, " ")
			if !strings.EqualFold(scheme, "Bearer") || t == "" {
				return as, "", errMalformed
			}
			return as, strings.TrimSpace(t), nil
		}
	}
	return as, "", errMalformed
}
