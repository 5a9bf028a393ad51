package config

import (
	"errors"
	"net/url"
	"slices"

	"github.com/balsa-broker/balsa/internal/hostaddr"
)

const (
	oidcIssuer = "balsa.console.oidc.issuer"
	oidcClient = "balsa.console.oidc.client.id"
	oidcSecret = "balsa.console.oidc.client.secret"
	oidcScopes = "balsa.console.oidc.scopes"

	vhostClaimSetting  = "balsa.oauth.vhost.claim"
	groupsClaimSetting = "balsa.oauth.groups.claim"
)

var singleSignOnSettings = []*Setting{
	nullRow(oidcIssuer, String, ReadOnly,
		"The issuer URL of an OpenID Connect provider. If it is set, the console's login page offers single sign-on.").
		with(CheckProviderURL, "an https URL"),
	nullRow(oidcClient, String, ReadOnly, "The ID under which the console is registered with that provider.").any(),
	secretRow(oidcSecret, "The secret of that client. A public client has none."),
	brokerRow(oidcScopes, List, ReadOnly, "profile,email",
		"The scopes that the console requests in addition to `openid`.").any(),

	nullRow(vhostClaimSetting, String, ReadOnly,
		"The token claim that names the user's virtual host. If it is set, a token is refused unless the claim "+
			"names an existing virtual host or `/`.").any().perListener(),
	nullRow(groupsClaimSetting, String, ReadOnly,
		"The token claim that lists the user's groups, which ACLs can name as `Group:NAME`.").any().perListener(),
}

// secretRow defines a static setting whose value is never shown.
func secretRow(name, doc string) *Setting {
	s := nullRow(name, Password, ReadOnly, doc)
	s.Sensitive = true
	return s.any()
}

// SingleSignOn describes the console as a client of an OpenID Connect provider.
type SingleSignOn struct {
	Issuer           string // empty if there is no single sign-on
	ClientID, Secret string
	Scopes           []string
}

// SingleSignOn returns the console's OpenID Connect settings. They are static.
func (b *Broker) SingleSignOn() SingleSignOn {
	scopes := slices.DeleteFunc(SplitList(b.v[oidcScopes]), func(scope string) bool { return scope == "openid" })
	return SingleSignOn{
		Issuer: b.v[oidcIssuer], ClientID: b.v[oidcClient], Secret: b.v[oidcSecret],
		Scopes: append([]string{"openid"}, scopes...),
	}
}

// CheckProviderURL returns an error unless the network can neither read nor change the requests to a URL.
func CheckProviderURL(text string) error {
	u, err := url.Parse(text)
	if err == nil && u.Host != "" && (u.Scheme == "https" || (u.Scheme == "http" && hostaddr.IsLoopback(u.Host))) {
		return nil
	}
	return errors.New("must be an https URL, or an http URL on this machine")
}

func (b *Broker) checkSingleSignOn() *Error {
	switch o := b.SingleSignOn(); {
	case o.Issuer != "" && o.ClientID == "":
		return badSecurity(oidcClient, "single sign-on needs this setting beside %s", oidcIssuer)
	case o.Issuer == "" && o.ClientID != "":
		return badSecurity(oidcIssuer, "single sign-on needs this setting beside %s", oidcClient)
	}
	return nil
}
