package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// EncryptedListeners returns the names of all listeners that use TLS, in configuration order, including ClusterName and
// HTTPName.
func (b *Broker) EncryptedListeners() []string {
	var out []string
	for _, l := range b.ClientListeners() {
		if b.encrypts(l.Name) && !slices.Contains(out, l.Name) {
			out = append(out, l.Name)
		}
	}
	if b.OwnBrokerCredentials() {
		out = append(out, ClusterName)
	}
	if b.encrypts(HTTPName) {
		out = append(out, HTTPName)
	}
	return out
}

// encrypts reports whether a listener requires TLS, or offers it with a certificate from its settings.
func (b *Broker) encrypts(listener string) bool {
	if demand := b.Door(listener).TLS; demand != Offered {
		return demand == Required
	}
	t := b.TLS(listener)
	return t.Keystore != "" || t.Certificate != "" || t.CertificateText != ""
}

// SettingFor returns the name of the setting that applies to a listener. That is listener.name.LISTENER.NAME if it is
// set, and otherwise the argument name.
func (b *Broker) SettingFor(listener, name string) string {
	if _, own := b.of(listener, name); own {
		return listenerPrefix + strings.ToLower(listener) + "." + name
	}
	return name
}

// of returns a setting's value for one listener. The result own is true if the value was set specifically for that
// listener.
func (b *Broker) of(listener, name string) (value string, own bool) {
	if v, ok := b.v[listenerPrefix+strings.ToLower(listener)+"."+name]; ok {
		return v, true
	}
	return b.v[name], false
}

// ofMechanism is a setting's value for one SASL mechanism of a listener.
func (b *Broker) ofMechanism(listener, mechanism, name string) string {
	if v, own := b.of(listener, strings.ToLower(mechanism)+"."+name); own {
		return v
	}
	v, _ := b.of(listener, name)
	return v
}

// Password returns the password of one of a listener's files. Dynamic values do not apply, because the metadata holds only a placeholder.
func (b *Broker) Password(listener, name string) string {
	if v, own := b.static[listenerPrefix+strings.ToLower(listener)+"."+name]; own {
		return v
	}
	return b.static[name]
}

// OAuth holds a listener's rules for accepting tokens. Values can be compared with ==.
type OAuth struct {
	Keys           string // JWKS URL
	Refresh, Skew  time.Duration
	Issuer         string // empty accepts any issuer
	Audience       string // a list; empty accepts any audience
	PrincipalClaim string
	// VHostClaim and GroupsClaim name the claims that hold the client's home and its groups. They may be empty.
	VHostClaim, GroupsClaim string
	// AnyIssuer and AnyAudience allow Issuer and Audience to be empty.
	AnyIssuer, AnyAudience bool
}

// Missing returns the name of the audience or issuer setting if it is required but not set, and otherwise "". Without
// these settings, tokens issued for other services would be accepted.
func (o OAuth) Missing() string {
	switch {
	case o.Audience == "" && !o.AnyAudience:
		return "sasl.oauthbearer.expected.audience"
	case o.Issuer == "" && !o.AnyIssuer:
		return "sasl.oauthbearer.expected.issuer"
	}
	return ""
}

// OAuthListeners are the names of the listeners that accept OAuth tokens, including HTTPName.
func (b *Broker) OAuthListeners() []string {
	var names []string
	for _, l := range b.ClientListeners() {
		if _, sasl := b.Protocol(l.Name); sasl {
			names = append(names, l.Name)
		}
	}
	if _, login := b.HTTPSecurity(); login {
		names = append(names, HTTPName)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(b.Mechanisms(name), "OAUTHBEARER") })
}

// OAuth returns a listener's OAuth settings.
func (b *Broker) OAuth(listener string) OAuth {
	of := func(name string) string { return b.ofMechanism(listener, "OAUTHBEARER", "sasl.oauthbearer."+name) }
	number := func(name string) int64 { return values{name: of(name)}.long(name) }
	vhostClaim, _ := b.of(listener, vhostClaimSetting)
	groupsClaim, _ := b.of(listener, groupsClaimSetting)
	return OAuth{
		VHostClaim: vhostClaim, GroupsClaim: groupsClaim,
		Keys: of("jwks.endpoint.url"), Refresh: max(millis(number("jwks.endpoint.refresh.ms")), time.Second), Skew: time.Duration(max(number("clock.skew.seconds"), 0)) * time.Second,
		Issuer: of("expected.issuer"), Audience: of("expected.audience"), PrincipalClaim: of("sub.claim.name"),
		AnyIssuer: of("allow.unverified.issuer") == "true", AnyAudience: of("allow.unverified.audience") == "true",
	}
}

// Mechanisms are the SASL mechanisms of a listener, in upper case.
func (b *Broker) Mechanisms(listener string) []string {
	v, own := b.of(listener, "sasl.enabled.mechanisms")
	list := SplitList(strings.ToUpper(v))
	// A configuration taken from Kafka may set up OAuth per listener. The HTTP port then has no JWKS URL and cannot
	// offer OAUTHBEARER.
	if listener == HTTPName && !own && len(list) > 1 && b.OAuth(listener).Keys == "" {
		list = slices.DeleteFunc(list, func(m string) bool { return m == "OAUTHBEARER" })
	}
	return list
}

// MaxReauth is the lifetime of an authenticated session; 0 means unlimited.
func (b *Broker) MaxReauth(listener, mechanism string) time.Duration {
	v := b.ofMechanism(listener, mechanism, "connections.max.reauth.ms")
	return max(millis(values{"": v}.long("")), 0)
}

// MaxLoginBytes limits the size of a request before authentication.
func (b *Broker) MaxLoginBytes(listener string) int {
	v, _ := b.of(listener, "sasl.server.max.receive.size")
	return int(min(max(values{"": v}.long(""), 1024), 1<<20))
}

// FailedLoginDelay is how long the response to a failed authentication is delayed.
func (b *Broker) FailedLoginDelay() time.Duration {
	return min(max(b.ms("connection.failed.authentication.delay.ms"), 0), 10*time.Second)
}

// PrincipalRules returns the rules that map a certificate's subject to a user name.
func (b *Broker) PrincipalRules(listener string) string {
	v, _ := b.of(listener, "ssl.principal.mapping.rules")
	return v
}

const dryRunSetting = "balsa.authorizer.dry.run"

// PrivilegeSettings are the settings with which a user could grant themselves all permissions.
func PrivilegeSettings() []string {
	return []string{"super.users", "allow.everyone.if.no.acl.found", dryRunSetting}
}

// Authorizer reports whether every user needs an allow rule. With dryRun, denials are logged but not enforced.
func (b *Broker) Authorizer() (on, dryRun bool) { return b.authorizer, b.dryRun }

// RestrictsAnonymous reports whether clients without a login need an allow rule too. Without authorizer.class.name,
// a listener that the operator has left open keeps serving them.
func (b *Broker) RestrictsAnonymous() bool {
	return b.authorizer && (b.closure.Logins == Required || b.v["authorizer.class.name"] != "")
}

// EndsDryRun reports whether the static settings ask for a dry run, and the given cluster-wide settings turn it off.
func (b *Broker) EndsDryRun(cluster map[string]string) bool {
	isTrue := func(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }
	return isTrue(b.static[dryRunSetting]) && has(cluster, dryRunSetting) && !isTrue(cluster[dryRunSetting])
}

// SuperUsers are principals who may do everything, such as User:admin.
func (b *Broker) SuperUsers() []string { return b.superUsers }

// AllowWithoutACL reports whether everyone may access a resource that has no ACL.
func (b *Broker) AllowWithoutACL() bool { return b.v.bool("allow.everyone.if.no.acl.found") }

// GossipKeys is the path of the file with the gossip encryption keys, or empty if gossip is not encrypted.
func (b *Broker) GossipKeys() string { return b.v["balsa.gossip.keys.location"] }

// HTTPSecurity reports whether the HTTP port requires TLS and whether it requires authentication.
func (b *Broker) HTTPSecurity() (tls, login bool) { return b.Protocol(HTTPName) }

// Secured reports whether any encryption, authentication or authorization is configured.
func (b *Broker) Secured() bool {
	return b.authorizer || b.RequiresLogin() || b.FirstUsers() != "" || b.ClusterSecret() != "" ||
		len(b.EncryptedListeners()) > 0
}

// FirstUsers is the path of the file with a new cluster's initial users, or empty.
func (b *Broker) FirstUsers() string { return b.v["balsa.first.users.location"] }

func splitUsers(v string) []string {
	var out []string
	for u := range strings.SplitSeq(v, ";") {
		if u = strings.TrimSpace(u); u != "" {
			out = append(out, u)
		}
	}
	return out
}

func superUsers() (func(string) error, string) {
	return func(v string) error {
		for _, u := range splitUsers(v) {
			if kind, name, ok := strings.Cut(u, ":"); !ok || kind != "User" || name == "" {
				return errors.New("must be User:NAME, with ; between several")
			}
		}
		for _, u := range splitUsers(v) {
			// A certificate's distinguished name also has commas, but each of its parts has an equals sign.
			if strings.Contains(u, ",") && (!strings.Contains(u, "=") || strings.Count(u, "User:") > 1) {
				return keptError("separate several users with ; as in User:admin;User:ops. With commas they are one name that matches nobody")
			}
		}
		return nil
	}, "User:NAME;..."
}

func authorizerClass() (func(string) error, string) {
	return func(v string) error {
		if v != "" && v != standardAuthorizer && !slices.Contains(olderAuthorizers, v) {
			return errors.New("the only authorizer is " + standardAuthorizer)
		}
		return nil
	}, "`" + standardAuthorizer + "`"
}

// mechanisms lists the supported SASL mechanisms.
var mechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"}

// badSecurity returns the error for a security setting that cannot be used.
func badSecurity(name, format string, args ...any) *Error {
	return &Error{Name: name, Scope: ScopeBroker, Msg: name + ": " + fmt.Sprintf(format, args...)}
}

// checkSecurity validates the security settings of all listeners and returns the first error. It ignores settings that
// no listener uses.
func (b *Broker) checkSecurity() *Error {
	bad := badSecurity
	known := []string{ClusterName, HTTPName}
	for _, l := range b.ClientListeners() {
		known = append(known, strings.ToLower(l.Name))
		if b.lacksProtocol(l.Name) {
			return bad(protocolMapName, "the listener %[1]s has no security protocol, so it would serve clients without encryption and "+
				"authentication. Add %[1]s:SASL_SSL to this setting, or %[1]s:PLAINTEXT if that is intended", l.Name)
		}
		tls, sasl := b.ownProtocol(l.Name)
		if e := b.checkForeignSettings(l.Name, tls, sasl); e != nil {
			return e
		}
		if tls {
			if e := b.checkTLS(l.Name); e != nil {
				return e
			}
		}
		if sasl {
			if e := b.checkSASL(l.Name); e != nil {
				return e
			}
		}
	}
	for _, s := range b.listenerSettings() {
		if listener, _, _ := forListener(s.Name); !slices.Contains(known, listener) {
			return bad(s.Name, "there is no listener called %s; there are %s", listener, strings.Join(known, ", "))
		}
	}
	if b.OwnBrokerCredentials() {
		if e := b.checkTLS(ClusterName); e != nil {
			return e
		}
		if b.GossipKeys() == "" {
			return bad("balsa.cluster.security", "gossip is encrypted, too, so balsa.gossip.keys.location is needed")
		}
	}
	if e := b.checkSingleSignOn(); e != nil {
		return e
	}
	tls, login := b.ownHTTPSecurity()
	if e := b.checkForeignSettings(HTTPName, tls, login); e != nil {
		return e
	}
	if tls {
		if e := b.checkTLS(HTTPName); e != nil {
			return e
		}
	}
	if login {
		return b.checkSASL(HTTPName)
	}
	return nil
}

func (b *Broker) checkSASL(listener string) *Error {
	bad := badSecurity
	list := b.Mechanisms(listener)
	shared, _ := b.of(listener, "sasl.jaas.config")
	definesUsers := func(m string) bool { return strings.Contains(b.ofMechanism(listener, m, "sasl.jaas.config"), "user_") }
	if shared != "" || slices.ContainsFunc(list, definesUsers) { // a mechanism's entry that only names its login module is harmless
		return bad("sasl.jaas.config", "passwords do not belong in settings; create users with `balsa user create`")
	}
	for _, m := range list {
		switch {
		case m == "GSSAPI":
			return bad("sasl.enabled.mechanisms", "Balsa has no Kerberos (GSSAPI); the supported mechanisms are %s", strings.Join(mechanisms, ", "))
		case !slices.Contains(mechanisms, m):
			return bad("sasl.enabled.mechanisms", "%s is unknown; the supported mechanisms are %s", m, strings.Join(mechanisms, ", "))
		case m == "OAUTHBEARER" && b.OAuth(listener).Keys == "":
			return bad("sasl.enabled.mechanisms", "OAUTHBEARER needs sasl.oauthbearer.jwks.endpoint.url: unsigned tokens are not accepted")
		case m == "OAUTHBEARER" && !strings.HasPrefix(b.OAuth(listener).Keys, "https://") && !strings.HasPrefix(b.OAuth(listener).Keys, "file:///"):
			return bad("sasl.oauthbearer.jwks.endpoint.url", "%q must be an https or file URL: an attacker who alters the keys in transit could log in as any user", b.OAuth(listener).Keys)
		case m == "OAUTHBEARER" && b.OAuth(listener).Missing() != "":
			missing := b.OAuth(listener).Missing()
			return bad(missing, "OAUTHBEARER on the listener %s needs this setting, or tokens that were issued for other services would be accepted. "+
				"To accept them nevertheless, set %s=true", listener, strings.Replace(missing, "expected", "allow.unverified", 1))
		}
	}
	if len(list) == 0 {
		return bad("sasl.enabled.mechanisms", "the listener %s requires authentication, so it needs a mechanism: %s", listener, strings.Join(mechanisms, ", "))
	}
	return nil
}
