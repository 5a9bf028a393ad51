package auth

// This file is the broker's side of an OpenID Connect login: the authorization code flow with PKCE.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/balsa-broker/balsa/config"
)

// signOnMechanism names single sign-on in the audit log.
const signOnMechanism = "OIDC"

// ErrProvider reports that the identity provider cannot be reached, or describes itself wrongly.
var ErrProvider = errors.New("the identity provider is not available; the broker's log has the reason")

// SignOn is one login at the identity provider. Both steps of the login must use equal values. All fields except
// RedirectURL must be unpredictable, and tied to the user's browser.
type SignOn struct {
	RedirectURL            string
	State, Nonce, Verifier string
}

// provider is what discovery has found out about the identity provider. It is immutable.
type provider struct {
	endpoint oauth2.Endpoint
	keys     string // the URL of the key set
}

// BeginSignOn returns the provider's URL at which a user logs in, or ErrProvider.
func (g *Guard) BeginSignOn(ctx context.Context, s SignOn) (string, error) {
	p, err := g.discover(ctx)
	if err != nil {
		return "", err
	}
	return g.oauthClient(p, s).AuthCodeURL(s.State, oidc.Nonce(s.Nonce), oauth2.S256ChallengeOption(s.Verifier)), nil
}

// EndSignOn exchanges the code with which a user has returned from the provider, and returns the user and the expiry of
// the ID token. The caller must have checked the state. A failure is handled as in Token, or is ErrProvider.
func (g *Guard) EndSignOn(ctx context.Context, host string, s SignOn, code string) (Identity, time.Time, error) {
	p, err := g.discover(ctx)
	if err != nil {
		return Identity{}, time.Time{}, err
	}

	t, err := g.redeem(ctx, p, s, code)
	a := attempt{t.name, host, signOnMechanism}
	if err != nil {
		return Identity{}, time.Time{}, g.failed(ctx, a, err)
	}
	if err := g.admit(ctx, a); err != nil {
		return Identity{}, time.Time{}, err
	}
	return t.identity(host), t.signed.until, nil
}

// redeem gets the ID token for a code, and checks it.
func (g *Guard) redeem(ctx context.Context, p *provider, s SignOn, code string) (checkedToken, error) {
	client := g.oauthClient(p, s)
	answer, err := client.Exchange(providerContext(ctx), code, oauth2.VerifierOption(s.Verifier))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		// The error's own text can contain the whole response.
		return checkedToken{}, fmt.Errorf("the provider has refused the code with status %d: %.50q %.200q",
			refusal.Response.StatusCode, refusal.ErrorCode, refusal.ErrorDescription)
	}
	if err != nil {
		return checkedToken{}, err
	}
	raw, _ := answer.Extra("id_token").(string)
	if raw == "" {
		return checkedToken{}, errors.New("the provider's answer has no ID token")
	}

	// The claims have the same meaning as in a bearer token, but the token is addressed to the console.
	rules := g.o.Config().OAuth(config.HTTPName)
	rules.Keys = p.keys
	rules.Issuer = g.o.Config().SingleSignOn().Issuer
	rules.Audience = client.ClientID
	t, err := g.checkToken(ctx, rules, raw)
	if err != nil {
		return t, err
	}

	party, hasParty := t.claims["azp"]
	verified, hasVerified := t.claims["email_verified"]
	switch {
	case t.claims["nonce"] != s.Nonce:
		return t, errors.New("the ID token belongs to another login: its nonce differs")
	case hasParty && party != client.ClientID:
		return t, errors.New("the ID token was issued to another client (azp)")
	case rules.PrincipalClaim == "email" && hasVerified && verified != true && verified != "true":
		return t, errors.New("the provider has not verified the user's email address")
	}

	// The provider may know everybody in the company.
	t.needsRules = true
	return t, nil
}

func (g *Guard) oauthClient(p *provider, s SignOn) *oauth2.Config {
	o := g.o.Config().SingleSignOn()
	client := &oauth2.Config{
		ClientID: o.ClientID, ClientSecret: o.Secret, Scopes: o.Scopes,
		Endpoint: p.endpoint, RedirectURL: s.RedirectURL,
	}
	if o.Secret == "" {
		client.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	return client
}

// providerContext makes the libraries use a client with a timeout that follows no redirect.
func providerContext(ctx context.Context) context.Context {
	return oidc.ClientContext(ctx, newKeyClient(http.DefaultTransport))
}

// discover returns the provider's endpoints. It asks for them at the first login, so that a broker starts while the
// provider is down.
func (g *Guard) discover(ctx context.Context) (*provider, error) {
	if p := g.tokens.provider.Load(); p != nil {
		return p, nil
	}

	issuer := g.o.Config().SingleSignOn().Issuer
	p, err := fetchProvider(ctx, issuer)
	if err != nil {
		if may, _ := g.handshakes.may(issuer, "discovery"); may {
			g.log.Warn("single sign-on is not available", "issuer", issuer, "err", fmt.Sprintf("%.500s", err))
		}
		return nil, ErrProvider
	}
	g.tokens.provider.Store(p)
	return p, nil
}

func fetchProvider(ctx context.Context, issuer string) (*provider, error) {
	found, err := oidc.NewProvider(providerContext(ctx), issuer)
	if err != nil {
		return nil, err
	}
	var document struct {
		Keys string `json:"jwks_uri"`
	}
	if err := found.Claims(&document); err != nil {
		return nil, err
	}

	p := &provider{endpoint: found.Endpoint(), keys: document.Keys}
	check := config.CheckProviderURL
	if err := cmp.Or(check(p.endpoint.AuthURL), check(p.endpoint.TokenURL), check(p.keys)); err != nil {
		return nil, fmt.Errorf("each of the provider's endpoints %w", err)
	}
	return p, nil
}
