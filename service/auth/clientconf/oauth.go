package clientconf

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

const (
	tokenTimeout = 10 * time.Second
	// tokenPause is the shortest time between two requests to a token endpoint.
	tokenPause = time.Second
	// unknownLifetime applies to a token whose response does not say when it expires.
	unknownLifetime = time.Minute
)

// tokenSource provides the tokens for OAUTHBEARER, from a file or by OAuth's client credentials grant.
type tokenSource struct {
	file       string
	grant      clientcredentials.Config
	ca         PEM // of the endpoint; the zero value means the system's CAs
	caPassword string
	extensions map[string]string

	mu               sync.Mutex // guards the fields below, and is held during a request
	token            string
	err              error
	renewAt, expires time.Time
}

func tokenEndpoint(c *Config, _, v string) error {
	if path, ok := strings.CutPrefix(v, "file://"); ok {
		c.oauth.file, c.oauth.grant.TokenURL = path, ""
		return nil
	}
	if u, err := url.Parse(v); err != nil || u.Host == "" || u.User != nil || (u.Scheme != "https" && u.Scheme != "http") {
		return errors.New("expected https://HOST/PATH without credentials, or file:///path/of/the/token")
	}
	c.oauth.file, c.oauth.grant.TokenURL = "", v
	return nil
}

func clientID(c *Config, _, v string) error     { c.oauth.grant.ClientID = v; return nil }
func clientSecret(c *Config, _, v string) error { c.oauth.grant.ClientSecret = v; return nil }

func tokenExtensions(c *Config, _, v string) error {
	for pair := range strings.FieldsFuncSeq(v, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return errors.New("expected NAME=VALUE,NAME=VALUE")
		}
		c.oauth.extend(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	return nil
}

func (s *tokenSource) extend(name, value string) {
	if s.extensions == nil {
		s.extensions = map[string]string{}
	}
	s.extensions[name] = value
}

// option applies an option of OAuthBearerLoginModule. As in Kafka, the separate settings take precedence.
func (s *tokenSource) option(name, value string) {
	switch name {
	case "clientId":
		s.grant.ClientID = cmp.Or(s.grant.ClientID, value)
	case "clientSecret":
		s.grant.ClientSecret = cmp.Or(s.grant.ClientSecret, value)
	case "scope":
		if s.grant.Scopes == nil {
			s.grant.Scopes = strings.Fields(value)
		}
	case "ssl.truststore.location":
		s.ca = PEM{Setting: "sasl.jaas.config", Path: value}
	case "ssl.truststore.password":
		s.caPassword = value
	}
	if extension, ok := strings.CutPrefix(name, "extension_"); ok {
		s.extend(extension, value)
	}
}

// TokenOrigin describes where the tokens come from, for messages.
func (c *Config) TokenOrigin() string {
	if c.oauth.file != "" {
		return "the token in " + c.oauth.file
	}
	return "the token of client " + c.oauth.grant.ClientID
}

// CheckToken checks the settings of OAUTHBEARER. It reads a token file, but does not contact an endpoint.
func (c *Config) CheckToken() error {
	switch s := &c.oauth; {
	case s.file != "":
		if _, err := Secret(s.file); err != nil {
			return fmt.Errorf("sasl.oauthbearer.token.endpoint.url: %w", err)
		}
	case s.grant.TokenURL == "":
		return errors.New("OAUTHBEARER needs a token file or an endpoint; set sasl.oauthbearer.token.endpoint.url to " +
			"file:///path or https://HOST/PATH. For Amazon MSK, set sasl.mechanism=AWS_MSK_IAM")
	case s.grant.ClientID == "" || s.grant.ClientSecret == "":
		return errors.New("the token endpoint needs sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret")
	}
	return nil
}

// Token returns the token for a new connection. A file is read each time. A token from an endpoint is renewed after
// half of its lifetime, and is used until it expires if that fails.
func (c *Config) Token(ctx context.Context) (string, error) {
	s := &c.oauth
	if s.grant.TokenURL == "" {
		return Secret(s.file)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !time.Now().Before(s.renewAt) {
		var token *oauth2.Token
		token, s.err = c.requestToken(ctx)
		now := time.Now()
		if s.err == nil {
			s.token, s.expires = token.AccessToken, cmp.Or(token.Expiry, now.Add(unknownLifetime))
		}
		if ctx.Err() == nil {
			s.renewAt = now.Add(max(s.expires.Sub(now)/2, tokenPause))
		}
	}
	if s.err != nil && !time.Now().Before(s.expires) {
		return "", fmt.Errorf("%w: %s", ErrNoToken, s.err.Error())
	}
	return s.token, nil
}

// ErrNoToken is a failure of the token endpoint. It does not wrap its cause, which would look like a broker's failure.
var ErrNoToken = errors.New("sasl.oauthbearer.token.endpoint.url gave no token")

func (c *Config) requestToken(ctx context.Context) (_ *oauth2.Token, err error) {
	s, encryption := &c.oauth, &tls.Config{MinVersion: tls.VersionTLS12}
	if s.ca.Given() {
		if encryption.RootCAs, err = c.authorities(&s.ca, s.caPassword); err != nil {
			return nil, err
		}
	}
	client := &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: encryption, DisableKeepAlives: true},
		// The secret goes only to the configured address.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, oauth2.HTTPClient, client), tokenTimeout)
	defer cancel()
	token, err := s.grant.Token(ctx)
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its text has the body, which may quote the secret
		err = fmt.Errorf("HTTP status %d, error %.64q", refusal.Response.StatusCode, refusal.ErrorCode)
	}
	return token, err
}
