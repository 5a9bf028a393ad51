package console

// This file has the two routes of a login with OpenID Connect. The broker stores nothing between them. A cookie holds a
// random value, from which the console's key derives the state, the nonce and the PKCE verifier.

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
)

const (
	signOnPath   = pageRoot + "login/oidc"
	callbackPath = signOnPath + "/callback"

	// signOnTime is how long a user may take to log in at the provider.
	signOnTime = 10 * time.Minute
	// maxSignOns limits the requests that wait for the provider. Anybody can cause them.
	maxSignOns = 8
	// maxNextBytes keeps the cookie, which holds the page to return to, within the limit of browsers.
	maxNextBytes = 1000
)

var errStaleSignOn = errors.New("this login has expired, or began in another browser or at another broker: try again")

func (c *Console) offersSignOn() bool {
	return c.o.Security.Login() && c.o.Config().SingleSignOn().Issuer != ""
}

// signOnCookie returns the cookie of a login in progress. It is not strict, because the browser must send it when it
// returns from the provider's site.
func (c *Console) signOnCookie(r *http.Request, value string, age time.Duration) *http.Cookie {
	return &http.Cookie{
		Name: c.cookieName() + "-oidc", Value: value, Path: prefixOf(r) + signOnPath, MaxAge: int(age.Seconds()),
		HttpOnly: true, Secure: usesHTTPS(r), SameSite: http.SameSiteLaxMode,
	}
}

// usesHTTPS reports whether the browser's connection is encrypted, to the broker or to a proxy.
func usesHTTPS(r *http.Request) bool {
	return r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https"
}

// signOnOf derives the values of a login from its cookie. A changed cookie yields another state.
func (c *Console) signOnOf(r *http.Request, cookie string) auth.SignOn {
	derive := func(purpose string) string {
		mac := hmac.New(sha256.New, c.key)
		mac.Write([]byte("oidc " + purpose + "\x00" + cookie))
		return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
	}
	callback := url.URL{Scheme: "http", Host: r.Host, Path: prefixOf(r) + callbackPath}
	if usesHTTPS(r) {
		callback.Scheme = "https"
	}
	return auth.SignOn{
		RedirectURL: callback.String(), State: derive("state"), Nonce: derive("nonce"), Verifier: derive("verifier"),
	}
}

// signOnStep returns the handler of a step. If the step fails, the login page shows why.
func (c *Console) signOnStep(step func(context.Context, http.ResponseWriter, *visit) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v := &visit{c: c, r: r, query: r.URL.Query()}
		err := v.runSignOn(func(ctx context.Context) error { return step(ctx, w, v) })
		if err == nil {
			return
		}

		status := http.StatusForbidden
		switch {
		case errors.Is(err, auth.ErrLogin):
			err = errors.New("the identity provider's answer was not accepted; the broker's log has the reason")
		case errors.Is(err, auth.ErrProvider), errors.Is(err, auth.ErrUnavailable), errors.Is(err, errBusy):
			status = http.StatusServiceUnavailable
		}
		v.showLogin(w, status, loginForm{Next: v.query.Get("next"), Error: sentence(err.Error())})
	}
}

// runSignOn calls a step if the console offers single sign-on under the request's host name.
func (v *visit) runSignOn(step func(context.Context) error) error {
	if !v.c.offersSignOn() {
		return errors.New("this console has no single sign-on")
	}
	if err := v.checkHost(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(v.r.Context(), viewTime)
	defer cancel()
	if listener.Acquire(ctx, v.c.signOns) != nil {
		return errBusy
	}
	defer func() { <-v.c.signOns }()
	return step(ctx)
}

// beginSignOn sends the browser to the provider.
func (c *Console) beginSignOn(ctx context.Context, w http.ResponseWriter, v *visit) error {
	until := time.Now().Add(signOnTime).Unix()
	values := url.Values{"random": {rand.Text()}, "until": {strconv.FormatInt(until, 10)}}
	if next := v.query.Get("next"); len(next) <= maxNextBytes {
		values.Set("next", next)
	}
	cookie := values.Encode()

	target, err := c.o.Security.Guard.BeginSignOn(ctx, c.signOnOf(v.r, cookie))
	if err != nil {
		return err
	}
	http.SetCookie(w, c.signOnCookie(v.r, cookie, signOnTime))
	http.Redirect(w, v.r, target, http.StatusSeeOther)
	return nil
}

// endSignOn receives the browser from the provider, and begins its session.
func (c *Console) endSignOn(ctx context.Context, w http.ResponseWriter, v *visit) error {
	// Only the browser that has begun a login can end it.
	removal := c.signOnCookie(v.r, "", -time.Second)
	cookie, err := v.r.Cookie(removal.Name)
	if err != nil {
		return errStaleSignOn
	}
	signOn := c.signOnOf(v.r, cookie.Value)
	values, _ := url.ParseQuery(cookie.Value) // if the state matches, beginSignOn has written the value
	deadline, _ := strconv.ParseInt(values.Get("until"), 10, 64)
	if !hmac.Equal([]byte(v.query.Get("state")), []byte(signOn.State)) || time.Now().Unix() > deadline {
		return errStaleSignOn
	}
	http.SetCookie(w, removal)
	if refusal := v.query.Get("error"); refusal != "" {
		return forbidden("the identity provider has refused the login: %.100s", refusal)
	}

	host := auth.NormalHost(hostaddr.Name(v.r.RemoteAddr))
	id, until, err := c.o.Security.Guard.EndSignOn(ctx, host, signOn, v.query.Get("code"))
	if err != nil {
		return err
	}
	next := v.beginSession(w, id, min(c.o.Config().ConsoleSession(), time.Until(until)), values.Get("next"))

	// A redirect would still belong to the provider's site, so the browser would withhold the session's strict cookie.
	w.Header().Set("Refresh", "0; url="+prefixOf(v.r)+next)
	v.render(w, http.StatusOK, &page{Template: "logged-in", Title: "Logged in", D: next})
	return nil
}
