package config

import (
	"slices"
	"strings"
)

// Some of Kafka's settings name a Java class that checks clients, or narrow TLS. Ignoring one would admit more than the
// operator expects, so a listener that would rely on it is rejected.

// kafkasClasses are the classes of Kafka itself whose checks Balsa also makes, below kafkasSecurityPackage.
var kafkasClasses = []string{
	"authenticator.DefaultKafkaPrincipalBuilder",
	"oauthbearer.BrokerJwtValidator",
	"oauthbearer.DefaultJwtValidator",
	"oauthbearer.OAuthBearerValidatorCallbackHandler",
	"oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
	"plain.internals.PlainServerCallbackHandler",
	"scram.internals.ScramServerCallbackHandler",
	"ssl.DefaultSslEngineFactory",
}

const kafkasSecurityPackage = "org.apache.kafka.common.security."

// checkClass rejects a setting that names a class of somebody other than Kafka.
func checkClass(setting, class, instead string) *Error {
	name, kafkas := strings.CutPrefix(class, kafkasSecurityPackage)
	if class == "" || (kafkas && slices.Contains(kafkasClasses, name)) {
		return nil
	}
	return badSecurity(setting, "Balsa cannot run %.200s, so its checks would not apply. Remove this setting, and %s",
		class, instead)
}

// checkForeignSettings rejects the settings without effect on which a listener with TLS or SASL would rely.
func (b *Broker) checkForeignSettings(listener string, tls, sasl bool) *Error {
	if !tls && !sasl {
		return nil
	}
	of := func(name string) string { v, _ := b.of(listener, name); return v }

	const builder = "principal.builder.class"
	if e := checkClass(builder, of(builder), "map names with ssl.principal.mapping.rules"); e != nil {
		return e
	}

	if tls {
		const suites, engine = "ssl.cipher.suites", "ssl.engine.factory.class"
		if of(suites) != "" {
			return badSecurity(b.SettingFor(listener, suites), "Balsa cannot restrict the cipher suites. Remove this "+
				"setting; to allow only the suites of TLS 1.3, set ssl.enabled.protocols=TLSv1.3")
		}
		if e := checkClass(b.SettingFor(listener, engine), of(engine), "name a key store"); e != nil {
			return e
		}
	}
	if !sasl {
		return nil
	}

	const handler, validator = "sasl.server.callback.handler.class", "sasl.oauthbearer.jwt.validator.class"
	for _, m := range b.Mechanisms(listener) {
		if m != "OAUTHBEARER" {
			if e := checkClass(handler, b.ofMechanism(listener, m, handler), "use `balsa user create`"); e != nil {
				return e
			}
			continue
		}
		for _, name := range []string{handler, validator} {
			if e := checkClass(name, b.ofMechanism(listener, m, name), "use sasl.oauthbearer.expected.*"); e != nil {
				return e
			}
		}
	}
	return nil
}
