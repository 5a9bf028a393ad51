package clientconf

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/internal/edits"
)

var (
	protocols  = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}
	mechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"}
)

// settings maps each supported setting of the Java client and librdkafka to its parser.
var settings = map[string]func(c *Config, name, value string) error{
	"bootstrap.servers":    brokers,
	"metadata.broker.list": brokers,
	"security.protocol": func(c *Config, _, v string) error {
		c.Protocol = strings.ToUpper(v)
		return oneOf(c.Protocol, protocols)
	},
	"sasl.mechanism":   mechanism,
	"sasl.mechanisms":  mechanism,
	"sasl.jaas.config": func(c *Config, _, v string) error { return c.jaas(v) },
	"sasl.username":    func(c *Config, _, v string) error { c.User = v; return nil },
	"sasl.password":    func(c *Config, _, v string) error { c.Password = v; return nil },

	"sasl.oauthbearer.token.endpoint.url": func(c *Config, _, v string) error {
		path, ok := strings.CutPrefix(v, "file://")
		if !ok {
			return errors.New("balsa reads a token from a file: file:///path/of/the/token")
		}
		c.TokenFile = path
		return nil
	},

	"ssl.truststore.location":     func(c *Config, n, v string) error { c.CA = PEM{Setting: n, Path: v}; return nil },
	"ssl.ca.location":             func(c *Config, n, v string) error { c.CA = PEM{Setting: n, Path: v}; return nil },
	"ssl.truststore.certificates": func(c *Config, n, v string) error { c.CA = PEM{Setting: n, Text: v}; return nil },
	"ssl.ca.pem":                  func(c *Config, n, v string) error { c.CA = PEM{Setting: n, Text: v}; return nil },
	"ssl.keystore.location": func(c *Config, n, v string) error {
		c.Certificate, c.Key = PEM{Setting: n, Path: v}, PEM{Setting: n, Path: v}
		return nil
	},
	"ssl.certificate.location":       func(c *Config, n, v string) error { c.Certificate = PEM{Setting: n, Path: v}; return nil },
	"ssl.keystore.certificate.chain": func(c *Config, n, v string) error { c.Certificate = PEM{Setting: n, Text: v}; return nil },
	"ssl.certificate.pem":            func(c *Config, n, v string) error { c.Certificate = PEM{Setting: n, Text: v}; return nil },
	"ssl.key.location":               func(c *Config, n, v string) error { c.Key = PEM{Setting: n, Path: v}; return nil },
	"ssl.keystore.key":               func(c *Config, n, v string) error { c.Key = PEM{Setting: n, Text: v}; return nil },
	"ssl.key.pem":                    func(c *Config, n, v string) error { c.Key = PEM{Setting: n, Text: v}; return nil },
	"ssl.key.password":               func(c *Config, _, v string) error { c.keyPassword = v; return nil },
	"ssl.keystore.password":          func(c *Config, _, v string) error { c.keystorePassword = v; return nil },
	"ssl.truststore.password":        func(c *Config, _, v string) error { c.truststorePassword = v; return nil },
	"ssl.endpoint.identification.algorithm": func(c *Config, _, v string) error {
		c.AnyHost = v == "" || strings.EqualFold(v, "none")
		if !c.AnyHost && !strings.EqualFold(v, "https") {
			return fmt.Errorf("%q must be https, or empty for a broker whose certificate is for another host", v)
		}
		return nil
	},
	"enable.ssl.certificate.verification": func(_ *Config, _, v string) error {
		if strings.EqualFold(v, "false") {
			return errors.New("balsa always verifies certificates; set ssl.ca.location to the CA to trust")
		}
		return nil
	},
}

// rdkafkaTexts lists the librdkafka settings whose values may contain literal backslashes.
var rdkafkaTexts = map[string]bool{
	"sasl.username": true, "sasl.password": true, "ssl.ca.location": true, "ssl.certificate.location": true, "ssl.key.location": true,
}

// withoutEffect lists known client settings that are accepted but not used. Names outside ssl.*, sasl.* and security.*
// are accepted without a check.
var withoutEffect = strings.Fields(`
	security.providers
	ssl.ca.certificate.stores ssl.cipher.suites ssl.crl.location ssl.curves.list ssl.enabled.protocols ssl.engine.factory.class ssl.engine.id ssl.engine.location
	ssl.keymanager.algorithm ssl.keystore.type ssl.protocol ssl.provider ssl.providers ssl.secure.random.implementation ssl.sigalgs.list
	ssl.trustmanager.algorithm ssl.truststore.type
	sasl.client.callback.handler.class sasl.login.callback.handler.class sasl.login.class sasl.login.connect.timeout.ms sasl.login.read.timeout.ms
	sasl.login.refresh.buffer.seconds sasl.login.refresh.min.period.seconds sasl.login.refresh.window.factor sasl.login.refresh.window.jitter
	sasl.login.retry.backoff.max.ms sasl.login.retry.backoff.ms
	sasl.kerberos.keytab sasl.kerberos.kinit.cmd sasl.kerberos.min.time.before.relogin sasl.kerberos.principal sasl.kerberos.service.name
	sasl.kerberos.ticket.renew.jitter sasl.kerberos.ticket.renew.window.factor
	sasl.oauthbearer.clock.skew.seconds sasl.oauthbearer.expected.audience sasl.oauthbearer.expected.issuer sasl.oauthbearer.header.urlencode
	sasl.oauthbearer.jwks.endpoint.refresh.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.ms
	sasl.oauthbearer.jwks.endpoint.url sasl.oauthbearer.jwt.retriever.class sasl.oauthbearer.jwt.validator.class
	sasl.oauthbearer.scope.claim.name sasl.oauthbearer.sub.claim.name`)

// fetching lists the settings and prefixes that configure how a client fetches OAuth tokens. These settings are
// rejected with the error message in fetchesTokens.
const (
	fetchesTokens = "balsa does not fetch tokens; put one in a file and set " +
		"sasl.oauthbearer.token.endpoint.url=file:///path"
	fetching = "sasl.oauthbearer.assertion. sasl.oauthbearer.client. sasl.oauthbearer.config sasl.oauthbearer.extensions sasl.oauthbearer.grant.type " +
		"sasl.oauthbearer.metadata. sasl.oauthbearer.method sasl.oauthbearer.scope"
)

func (c *Config) set(name, value string) error {
	if take := settings[name]; take != nil {
		return take(c, name, value)
	}
	if !strings.HasPrefix(name, "ssl.") && !strings.HasPrefix(name, "sasl.") && !strings.HasPrefix(name, "security.") || slices.Contains(withoutEffect, name) {
		return nil
	}
	for f := range strings.FieldsSeq(fetching) {
		if name == f || strings.HasSuffix(f, ".") && strings.HasPrefix(name, f) {
			return errors.New(fetchesTokens)
		}
	}
	if near := nearest(name); near != "" {
		return fmt.Errorf("there is no such setting; did you mean %s?", near)
	}
	return errors.New("there is no such setting")
}

func brokers(c *Config, _, v string) error {
	c.Brokers = v
	return nil
}

func mechanism(c *Config, _, v string) error {
	c.Mechanism = strings.ToUpper(v)
	if c.Mechanism == "GSSAPI" {
		return errors.New("Balsa does not support Kerberos (GSSAPI); use one of " + strings.Join(mechanisms, ", "))
	}
	return oneOf(c.Mechanism, mechanisms)
}

func oneOf(v string, known []string) error {
	if !slices.Contains(known, v) {
		if bare := strings.Trim(v, `"'`); slices.Contains(known, bare) {
			return fmt.Errorf("write %s without quotes", bare)
		}
		return fmt.Errorf("%q must be one of %s", v, strings.Join(known, ", "))
	}
	return nil
}

// nearest returns the supported setting of which name is probably a misspelling, or "".
func nearest(name string) string {
	best, least := "", 1+len(name)/3
	for _, s := range slices.Sorted(maps.Keys(settings)) { // Sorting makes ties deterministic.
		if d := edits.Distance(name, s); d < least {
			best, least = s, d
		}
	}
	return best
}
