package clientconf

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/internal/editdist"
)

var (
	protocols  = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}
	mechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER", "AWS_MSK_IAM"}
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

	"balsa.aws.credentials": awsCredentials, // other clients do not have it

	"sasl.oauthbearer.token.endpoint.url":               tokenEndpoint,
	"sasl.oauthbearer.client.id":                        clientID,
	"sasl.oauthbearer.client.credentials.client.id":     clientID,
	"sasl.oauthbearer.client.secret":                    clientSecret,
	"sasl.oauthbearer.client.credentials.client.secret": clientSecret,
	"sasl.oauthbearer.extensions":                       tokenExtensions,

	"sasl.oauthbearer.scope": func(c *Config, _, v string) error { c.oauth.grant.Scopes = strings.Fields(v); return nil },
	"sasl.oauthbearer.method": func(_ *Config, _, v string) error {
		return oneOf(strings.ToLower(v), []string{"default", "oidc"})
	},
	"sasl.oauthbearer.grant.type": func(_ *Config, _, v string) error { return oneOf(v, []string{"client_credentials"}) },

	"https.ca.location": func(c *Config, n, v string) error { c.oauth.ca = locatedCA(n, v); return nil },
	"https.ca.pem":      func(c *Config, n, v string) error { c.oauth.ca = PEM{Setting: n, Text: v}; return nil },

	"ssl.truststore.location":     func(c *Config, n, v string) error { c.CA = PEM{Setting: n, Path: v}; return nil },
	"ssl.ca.location":             func(c *Config, n, v string) error { c.CA = locatedCA(n, v); return nil },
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
	"sasl.oauthbearer.client.secret": true, "https.ca.location": true,
}

// withoutEffect lists known client settings that are accepted but not used. Names outside ssl.*, sasl.* and security.*
// are accepted without a check.
var withoutEffect = strings.Fields(`
	security.providers ssl.client.auth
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

// otherGrants matches the settings of the ways to obtain an OAuth token that are not supported.
var otherGrants = regexp.MustCompile(`^sasl\.oauthbearer\.(assertion\.|metadata\.|config$)`)

// placeholder matches a reference to one of Kafka's config providers. It must not be sent as a password.
var placeholder = regexp.MustCompile(`(?i)\$\{(\w*(file|dir|env|secret|vault|securepass|ssm)\w*):[^}]+\}`)

// locatedCA returns the CA at one of librdkafka's locations, where "probe" stands for the system's CAs.
func locatedCA(setting, path string) PEM {
	if path == "probe" {
		return PEM{}
	}
	return PEM{Setting: setting, Path: path}
}

func (c *Config) set(name, value string) error {
	if take := settings[name]; take != nil {
		if m := placeholder.FindStringSubmatch(value); m != nil {
			return fmt.Errorf("config providers such as ${%s:...} are not supported; write the value itself", m[1])
		}
		return take(c, name, value)
	}
	if !strings.HasPrefix(name, "ssl.") && !strings.HasPrefix(name, "sasl.") && !strings.HasPrefix(name, "security.") || slices.Contains(withoutEffect, name) {
		return nil
	}
	if otherGrants.MatchString(name) {
		return errors.New("balsa fetches tokens only with a client ID and a secret; otherwise keep a token in a file, " +
			"and set sasl.oauthbearer.token.endpoint.url=file:///path")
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
		return nil // Config.check knows whether it is used.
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
		if d := editdist.Distance(name, s); d < least {
			best, least = s, d
		}
	}
	return best
}
