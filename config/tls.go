package config

import (
	"fmt"
	"slices"
	"strings"
)

// TLS holds the TLS settings of one listener. Values can be compared with ==. They may contain a private key, so they
// must not be logged.
type TLS struct {
	Keystore         string // file with the key and certificates; if empty, Certificate and Key are used
	Certificate, Key string
	Truststore       string
	// These fields hold PEM text, which is used instead of the files above.
	CertificateText, KeyText, TruststoreText string

	ClientAuth string // none, requested or required
	Protocols  string // a list: TLSv1.2,TLSv1.3
}

// trusts reports whether any CA is configured. Without one, no client certificate is trusted.
func (t TLS) trusts() bool { return t.Truststore != "" || t.TruststoreText != "" }

// filesInsteadOf maps each setting with PEM text to the settings that name a file for the same purpose.
var filesInsteadOf = map[string][]string{
	"ssl.keystore.key":               {"ssl.keystore.location", "balsa.ssl.key.location"},
	"ssl.keystore.certificate.chain": {"ssl.keystore.location", "balsa.ssl.certificate.location"},
	"ssl.truststore.certificates":    {"ssl.truststore.location"},
}

// TLS returns the TLS settings of a listener, which may also be ClusterName or HTTPName.
func (b *Broker) TLS(listener string) TLS {
	of := func(name string) string { v, _ := b.of(listener, name); return v }
	text := func(name string) string { v, _ := b.pemText(listener, name); return v }
	t := TLS{
		Keystore:        of("ssl.keystore.location"),
		Certificate:     of("balsa.ssl.certificate.location"),
		Key:             of("balsa.ssl.key.location"),
		Truststore:      of("ssl.truststore.location"),
		CertificateText: text("ssl.keystore.certificate.chain"),
		KeyText:         text("ssl.keystore.key"),
		TruststoreText:  text("ssl.truststore.certificates"),
		ClientAuth:      strings.ToLower(of("ssl.client.auth")),
		Protocols:       of("ssl.enabled.protocols"),
	}
	own := func(name string) bool { _, own := b.of(listener, name); return own }

	// A listener's own certificate file overrides the general key store.
	if own("balsa.ssl.certificate.location") && t.Certificate != "" && !own("ssl.keystore.location") {
		t.Keystore = ""
	}

	_, sasl := b.ownProtocol(listener)
	_, httpLogin := b.HTTPSecurity()
	switch {
	case own("ssl.client.auth"):
	case sasl: // as in Kafka, a SASL listener ignores the general setting
		t.ClientAuth = "none"
	case listener == HTTPName && httpLogin && t.ClientAuth == "required":
		t.ClientAuth = "requested" // probes have no certificate, and all other requests need a login
	}
	return t
}

// pemText returns the PEM text that applies to a listener. A listener's own file overrides general text, and its own
// text overrides a general file. If text and a file are set at the same level, conflict is the setting of the file.
func (b *Broker) pemText(listener, name string) (text, conflict string) {
	text, ownText := b.of(listener, name)
	if text == "" {
		return "", ""
	}
	for _, setting := range filesInsteadOf[name] {
		switch file, ownFile := b.of(listener, setting); {
		case file == "":
		case ownFile == ownText:
			conflict = b.SettingFor(listener, setting)
		case ownFile:
			return "", ""
		}
	}
	return text, conflict
}

// checkTLS is CheckTLS with a concrete error type.
func (b *Broker) checkTLS(listener string) *Error {
	// Check each value by itself.
	t := b.TLS(listener)
	for _, name := range []string{"ssl.keystore.type", "ssl.truststore.type", "ssl.enabled.protocols"} {
		value, _ := b.of(listener, name)
		if e := checkTLSValue(name, value); e != nil {
			return e
		}
	}
	if e := checkTLSValue("ssl.client.auth", t.ClientAuth); e != nil {
		return e
	}

	// The key, the certificates and the CAs must each have one source.
	for _, name := range []string{"ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates"} {
		if _, file := b.pemText(listener, name); file != "" {
			return badSecurity(b.SettingFor(listener, name), "%s is set too; remove one of them", file)
		}
	}
	issued := b.ClusterSecret() != "" && !t.HasKeyStore()
	switch {
	case (t.KeyText == "") != (t.CertificateText == ""):
		return badSecurity("ssl.keystore.key", "this setting and ssl.keystore.certificate.chain must be set together")
	case !issued && t.KeyText == "" && t.Keystore == "" && (t.Certificate == "" || t.Key == ""):
		return badSecurity("ssl.keystore.location",
			"the listener %s is encrypted, so it needs a certificate: `balsa cert create` makes one", listener)
	case t.ClientAuth != "none" && !t.trusts():
		return badSecurity("ssl.client.auth",
			"the certificates of clients are checked against ssl.truststore.location, which is not set")
	case listener == ClusterName && !t.trusts():
		return badSecurity("balsa.cluster.security",
			"brokers check each other's certificates, so ssl.truststore.location is needed, too")
	}
	return nil
}

// checkTLSValue validates the value of a TLS setting, whose name has no listener prefix.
func checkTLSValue(name, value string) *Error {
	switch name {
	case "ssl.keystore.type", "ssl.truststore.type":
		// Java also accepts PKCS#12 files under the type JKS.
		if !slices.Contains([]string{"PEM", "PKCS12", "JKS"}, strings.ToUpper(value)) {
			return badSecurity(name, "%.100s is not supported; the file must be PEM or PKCS12", value)
		}
	case "ssl.enabled.protocols":
		for _, p := range SplitList(value) {
			if p != "TLSv1.2" && p != "TLSv1.3" {
				return badSecurity(name, "%.100s is not supported; use TLSv1.2 or TLSv1.3", p)
			}
		}
	case "ssl.client.auth":
		if !slices.Contains([]string{"none", "requested", "required"}, strings.ToLower(value)) {
			return badSecurity(name, "%.100q must be none, requested or required", value)
		}
	}
	return nil
}

// storeSettings are the prefixes of the settings that describe a key store or a trust store.
var storeSettings = []string{"ssl.keystore.", "ssl.truststore.", "ssl.key.", "balsa.ssl."}

// ValidateTLSChange checks a request to set a broker setting dynamically, if it is a TLS setting. As in Kafka, the
// request must name one broker, and for a key or trust store also one listener. Unlike ValidateBroker, it does not
// apply to stored values, which older versions accepted without these checks.
func ValidateTLSChange(name, value string, allBrokers bool) error {
	_, bare, perListener := forListener(name)
	if !perListener {
		bare = name
	}
	ofStore := slices.ContainsFunc(storeSettings, func(prefix string) bool { return strings.HasPrefix(bare, prefix) })
	if !ofStore && !strings.HasPrefix(bare, "ssl.") {
		return nil
	}

	// The first sentence of each message is Kafka's, which its users recognize.
	if ofStore && !perListener {
		return &Error{Name: name, Scope: ScopeBroker, Msg: fmt.Sprintf("These security configs can be dynamically "+
			"updated only per-listener using the listener prefix: [%s]. Set %sNAME.%[1]s", name, listenerPrefix)}
	}
	if allBrokers {
		return &Error{Name: name, Scope: ScopeBroker, Msg: fmt.Sprintf("Cannot update these configs at default "+
			"cluster level, broker id must be specified: [%s]", name)}
	}
	if e := checkTLSValue(bare, strings.TrimSpace(value)); e != nil {
		return e
	}
	return nil
}

// CheckTLS validates the settings of an encrypted listener, without reading any file. The error is an *Error.
func (b *Broker) CheckTLS(listener string) error {
	if e := b.checkTLS(listener); e != nil {
		return e
	}
	return nil
}
