package config

import (
	"errors"
	"maps"
	"strings"
	"testing"
	"time"
)

// Security settings are validated only if a listener uses them, because older versions accepted any value.
func TestCheckSecurity(t *testing.T) {
	tls := map[string]string{"listeners": "SSL://127.0.0.1:1", "ssl.keystore.location": "k.pem"}
	inline := map[string]string{
		"listeners": "SSL://127.0.0.1:1", "ssl.keystore.key": "k", "ssl.keystore.certificate.chain": "c",
	}
	sasl := map[string]string{"listeners": "SASL_PLAINTEXT://127.0.0.1:1"}
	oauth := map[string]string{"listeners": "SASL_PLAINTEXT://a:1", "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": "https://a/keys"}
	const own = "listener.name.sasl_plaintext.oauthbearer."
	require := map[string]string{"balsa.cluster.security": "require", "balsa.ssl.certificate.location": "c", "balsa.ssl.key.location": "k"}
	for _, c := range []struct {
		base, more map[string]string
		want       string
	}{
		{nil, map[string]string{"ssl.keystore.type": "JKS", "ssl.keystore.password": "x", "sasl.enabled.mechanisms": "GSSAPI", "ssl.client.auth": "sometimes", "connections.max.reauth.ms": "-1"}, ""},
		{tls, nil, ""},
		{tls, map[string]string{"ssl.keystore.location": ""}, "balsa cert create"},
		{tls, map[string]string{"ssl.keystore.type": "pkcs11"}, "PEM or PKCS12"},
		{tls, map[string]string{"listener.name.ssl.ssl.keystore.type": "PKCS12"}, ""},
		{tls, map[string]string{"ssl.key.password": "x"}, ""},
		{inline, nil, ""},
		{inline, map[string]string{"ssl.keystore.location": "k.pem"}, "ssl.keystore.location is set too"},
		{inline, map[string]string{"balsa.ssl.key.location": "k.pem"}, "balsa.ssl.key.location is set too"},
		{inline, map[string]string{"ssl.keystore.key": ""}, "must be set together"},
		{inline, map[string]string{"ssl.keystore.certificate.chain": ""}, "must be set together"},
		{inline, map[string]string{"listeners": "EXTERNAL://a:1"}, "EXTERNAL has no security protocol"},
		{tls, map[string]string{"ssl.client.auth": "required", "ssl.truststore.certificates": "c"}, ""},
		{tls, map[string]string{"ssl.truststore.location": "f", "ssl.truststore.certificates": "c"}, "is set too"},
		{require, map[string]string{"ssl.truststore.certificates": "c", "balsa.gossip.keys.location": "g"}, ""},
		{tls, map[string]string{"listeners": "EXTERNAL://a:1"}, "EXTERNAL has no security protocol"},
		{tls, map[string]string{"listeners": "EXTERNAL://a:1,PLAINTEXT://a:2", "listener.security.protocol.map": "external:PLAINTEXT"}, ""},
		{tls, map[string]string{"balsa.amqp.listen": "0.0.0.0:5672"}, "AMQP has no security protocol"},
		{tls, map[string]string{"balsa.amqp.listen": "PLAINTEXT://0.0.0.0:5672"}, ""},
		{nil, map[string]string{"listeners": "INTERNAL://a:1,EXTERNAL://a:2", "balsa.amqp.listen": "a:3"}, ""},
		{nil, map[string]string{"listeners": "EXTERNAL://a:1", "listener.security.protocol.map": "EXTERNL:SASL_PLAINTEXT"}, "EXTERNAL has no security protocol"},
		{nil, map[string]string{"listeners": "OUT://a:1", "listener.name.out.ssl.keystore.location": "k.pem"}, "OUT has no security protocol"},
		{nil, map[string]string{"listener.name.amqp.ssl.keystore.location": "k.pem"}, "AMQP has no security protocol"},
		{tls, map[string]string{"balsa.http.security": "login", "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER"}, ""},
		{tls, map[string]string{"balsa.http.security": "login", "listener.name.http.sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER"}, "jwks.endpoint.url"},
		{oauth, nil, "sasl.oauthbearer.allow.unverified.audience=true"},
		{oauth, map[string]string{"sasl.oauthbearer.expected.audience": "a"}, "sasl.oauthbearer.allow.unverified.issuer=true"},
		{oauth, map[string]string{"sasl.oauthbearer.allow.unverified.audience": "TRUE", "sasl.oauthbearer.allow.unverified.issuer": "true"}, ""},
		{oauth, map[string]string{
			own + "sasl.oauthbearer.expected.audience": "a", own + "sasl.oauthbearer.expected.issuer": "i",
			own + "sasl.jaas.config": "OAuthBearerLoginModule required;",
			own + "sasl.server.callback.handler.class": kafkasSecurityPackage +
				"oauthbearer.OAuthBearerValidatorCallbackHandler",
		}, ""},
		{oauth, map[string]string{own + "sasl.server.callback.handler.class": "Validator"}, "cannot run Validator"},
		{oauth, map[string]string{"sasl.oauthbearer.jwt.validator.class": "Validator"}, "cannot run Validator"},
		{sasl, map[string]string{"sasl.server.callback.handler.class": "Ldap"}, "cannot run Ldap"},
		{sasl, map[string]string{"sasl.oauthbearer.jwt.validator.class": "Unused", "ssl.cipher.suites": "x"}, ""},
		{tls, map[string]string{"principal.builder.class": "Builder"}, "cannot run Builder"},
		{tls, map[string]string{"ssl.cipher.suites": "TLS_AES_256_GCM_SHA384"}, "cannot restrict"},
		{nil, map[string]string{"ssl.cipher.suites": "x", "principal.builder.class": "Unused"}, ""},
		{sasl, map[string]string{"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": `Module required user_a="b";`}, "balsa user create"},
		{sasl, map[string]string{"listener.name.sasl_plaintext.plain.sasl.oauthbearer.expected.issuer": "i"}, "Unknown"},
		{tls, map[string]string{"ssl.client.auth": "required"}, "truststore"},
		{tls, map[string]string{"ssl.client.auth": "Required", "ssl.truststore.location": "ca.pem"}, ""},
		{tls, map[string]string{"ssl.enabled.protocols": "TLSv1.1"}, "TLSv1.1 is not supported"},
		{tls, map[string]string{"listener.name.sll.ssl.client.auth": "required"}, "there is no listener called sll"},
		{sasl, nil, ""},
		{sasl, map[string]string{"sasl.enabled.mechanisms": "GSSAPI"}, "no Kerberos"},
		{sasl, map[string]string{"sasl.enabled.mechanisms": "OAUTHBEARER"}, "jwks.endpoint.url"},
		{sasl, map[string]string{"sasl.jaas.config": "x"}, "balsa user create"},
		{nil, map[string]string{"balsa.amqp.listen": "PLAINTEXT://127.0.0.1:1,AMQPS://127.0.0.1:2", "listener.security.protocol.map": "AMQPS:SASL_SSL"}, "AMQPS is encrypted"},
		{require, nil, "truststore"},
		{require, map[string]string{"ssl.truststore.location": "ca"}, "balsa.gossip.keys.location"},
		{require, map[string]string{"ssl.truststore.location": "ca", "balsa.gossip.keys.location": "g"}, ""},
		{nil, map[string]string{"balsa.http.security": "login"}, "http is encrypted"},
		{nil, map[string]string{"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}, ""},
		{nil, map[string]string{"authorizer.class.name": "com.example.AclAuthorizer"}, "the only authorizer"},
		{nil, map[string]string{"balsa.http.security": "plaintext-login"}, ""},
		{nil, map[string]string{"super.users": "admin"}, "User:NAME"},
		{nil, map[string]string{"security.inter.broker.protocol": "SSL"}, "balsa.cluster.security encrypts"},
	} {
		static := maps.Clone(c.base)
		if static == nil {
			static = map[string]string{}
		}
		maps.Copy(static, c.more)
		var err error
		for name, value := range static {
			err = errors.Join(err, Put(map[string]string{}, name, value))
		}
		if err == nil {
			if e := resolveBroker(static, nil, nil).checkSecurity(); e != nil {
				err = e
			}
		}
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", static, err, c.want)
		}
	}
}

// A setting prefixed with a listener's name applies only to that listener.
func TestSettingsOfOneListener(t *testing.T) {
	static, err := Load([]byte("listeners: PLAINTEXT://127.0.0.1:1,Inside://127.0.0.1:2\n"), nil, []string{
		"listener.name.INSIDE.sasl.enabled.mechanisms=plain", "connections.max.reauth.ms=7000", "listener.name.inside.sasl.oauthbearer.clock.skew.seconds=5",
		"listener.security.protocol.map=INSIDE:SASL_PLAINTEXT,X:SSL",
	})
	if err != nil {
		t.Fatal(err)
	}
	b := resolveBroker(static, map[string]string{"listener.name.inside.ssl.client.auth": "requested"}, nil)
	if got := b.Mechanisms("Inside"); len(got) != 1 || got[0] != "PLAIN" {
		t.Error(got)
	}
	if got := b.Mechanisms("PLAINTEXT"); len(got) != 2 {
		t.Error(got)
	}
	if tls, sasl := b.Protocol("inside"); tls || !sasl {
		t.Error(tls, sasl)
	}
	if b.MaxReauth("Inside", "PLAIN") != 7*time.Second || b.OAuth("Inside").Skew != 5*time.Second || b.OAuth("X").Skew != 30*time.Second {
		t.Error(b.MaxReauth("Inside", "PLAIN"), b.OAuth("Inside"))
	}
	if b.TLS("Inside").ClientAuth != "requested" || b.TLS("X").ClientAuth != "none" {
		t.Error(b.TLS("Inside"))
	}
	found := false
	for _, e := range DescribeBroker(b) {
		found = found || e.Name == "listener.name.inside.sasl.enabled.mechanisms" && e.Source == SourceStatic && e.Value == "plain"
	}
	if !found {
		t.Error("the setting of one listener is not described")
	}
	for name, want := range map[string]string{
		"listener.name.x.ssl.keystore.locatio": "did you mean listener.name.x.ssl.keystore.location?",
		"listener.name.x.num.partitions":       "Unknown",
	} {
		if _, err := Load(nil, nil, []string{name + "=1"}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSuperUsers(t *testing.T) {
	b, err := NewBroker(map[string]string{"super.users": " User:admin ; User:CN=ops,O=x;"})
	if err != nil || len(b.SuperUsers()) != 2 || b.SuperUsers()[1] != "User:CN=ops,O=x" {
		t.Error(b.SuperUsers(), err)
	}
}

func TestGeneralTLSSettingsYieldToAPortsNeeds(t *testing.T) {
	b := resolveBroker(map[string]string{
		"balsa.http.security": "login", "ssl.client.auth": "required", "ssl.keystore.location": "general.pem",
		"listener.name.ssl.balsa.ssl.certificate.location": "own.crt",
		"listener.name.ssl.balsa.ssl.key.location":         "own.key",
	}, nil, nil)
	if got := b.TLS(HTTPName); got.ClientAuth != "requested" || got.Keystore != "general.pem" {
		t.Errorf("the HTTP port has %+v, want an optional client certificate and the general key store", got)
	}
	if got := b.TLS("SSL"); got.ClientAuth != "required" || got.Keystore != "" || got.Certificate != "own.crt" {
		t.Errorf("the listener has %+v, want a required client certificate and its own files", got)
	}
}
