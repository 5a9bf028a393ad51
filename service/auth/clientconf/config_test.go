package clientconf

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for _, c := range []struct{ name, file, want string }{
		{"Java, SCRAM", `
bootstrap.servers=a:9092,b:9092
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="a;b=\\"c\\" ${d}";
ssl.truststore.location=/ca.pem
ssl.truststore.type=PEM
acks=all
`, `a:9092,b:9092 SASL_SSL SCRAM-SHA-512 alice a;b="c" ${d} /ca.pem  false`},
		{
			"Java, PLAIN, over several lines", "security.protocol = sasl_plaintext\nsasl.jaas.config : org.apache.kafka.common.security.plain.PlainLoginModule\u00A0required \\\n  username='alice' \\\n  password=\"x\";\n",
			" SASL_PLAINTEXT PLAIN alice x   false",
		},
		{"librdkafka, with backslashes", "metadata.broker.list=a\nsecurity.protocol=sasl_ssl\nsasl.mechanisms=PLAIN\nsasl.username=DOMAIN\\bob\nsasl.password=a\\nb \n" +
			"ssl.ca.location=C:\\ca.pem\nssl.certificate.location=c.pem\nssl.key.location=k.pem\n", `a SASL_SSL PLAIN DOMAIN\bob a\nb C:\ca.pem c.pem false`},
		{"a certificate for another host", "security.protocol=SSL\nssl.endpoint.identification.algorithm=\nssl.keystore.location=k.pem", " SSL     k.pem true"},
		{"saved by Windows", "\uFEFFsecurity.protocol=SSL\r\n\r\n# note\r\nssl.ca.location= ca.pem \r\n", " SSL    ca.pem  false"},
		{"UTF-16", utf16("security.protocol=SSL\nssl.ca.location=ca.pem\n"), " SSL    ca.pem  false"},
		{"Kafka Connect", "security.protocol=SSL\nproducer.security.protocol=SSL\n", " SSL      false"},
		{"nothing about security", "bootstrap.servers=a:1\ngroup.id=g\n", "a:1       false"},
		{"unused", "security.protocol=SSL\nsasl.mechanism=GSSAPI\nssl.client.auth=none\nssl.ca.location=probe", " SSL      false"},
		{"empty", "", "       false"},
	} {
		conf, err := parse([]byte(c.file))
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		got := strings.Join([]string{conf.Brokers, conf.Protocol, conf.Mechanism, conf.User, conf.Password, conf.CA.Path, conf.Certificate.Path, map[bool]string{true: "true", false: "false"}[conf.AnyHost]}, " ")
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func utf16(s string) string {
	b := []byte{0xFF, 0xFE}
	for _, r := range s {
		b = append(b, byte(r), 0)
	}
	return string(b)
}

func TestParseRefuses(t *testing.T) {
	const scram = "security.protocol=SASL_SSL\nsasl.jaas.config="
	for file, want := range map[string]string{
		"KafkaClient {\n  org.x.ScramLoginModule required\n  username=\"a\";\n};": "this is a JAAS file",
		`{"bootstrap.servers": "a:1", "security.protocol": "SSL"}`:                "this is JSON",
		"ssl.ca.pem=-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----": "PEM text outside of any setting",
		"SECURITY.PROTOCOL=SSL":                                      "write the setting as security.protocol",
		"export KAFKA_SASL_USERNAME=a":                               "write the setting as sasl.username",
		"spring.kafka.security.protocol=SSL":                         "write the setting as security.protocol",
		"sasl.mechanism=SCRAM\nssl.ca.locaton=x":                     "\nssl.ca.locaton: there is no such setting",
		"ssl.truststore.locaton=x":                                   "did you mean ssl.truststore.location?",
		"sasl.mechanims=PLAIN":                                       "did you mean sasl.mechanism?",
		"security.protocoll=SSL":                                     "did you mean security.protocol?",
		"ssl.whatever.this.may.be=1":                                 "there is no such setting",
		"security.protocol=TLS":                                      `"TLS" must be one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL`,
		"security.protocol=\"SSL\"":                                  "write SSL without quotes",
		"sasl.mechanism=GSSAPI":                                      "does not support Kerberos",
		"sasl.mechanism=SCRAM":                                       "must be one of SCRAM-SHA-256",
		"sasl.username=a\nsasl.password=b":                           "security.protocol is missing",
		"sasl.oauthbearer.token.endpoint.url=idp/token":              "file:///path",
		"sasl.oauthbearer.assertion.file=x":                          "only with a client ID and a secret",
		"sasl.password=${file:/etc/secrets:password}":                "config providers",
		scram + `x.IAMLoginModule required awsRoleArn="arn";`:        "awsRoleArn is not supported",
		"enable.ssl.certificate.verification=false":                  "set ssl.ca.location to the CA",
		"ssl.endpoint.identification.algorithm=ldaps":                "must be https, or empty",
		scram + "org.x.ScramLoginModule required username=“a”;":      "a word processor has changed the quotes",
		scram + `org.x.ScramLoginModule required username="a;`:       "a quote is not closed",
		scram + `org.x.ScramLoginModule required username "a";`:      `there must be NAME="VALUE"`,
		scram + "ScramLoginModule":                                   "must be like",
		scram + "com.sun.security.auth.module.Krb5LoginModule r a=b": "not supported",
		"security.protocol=SSL\nssl.ca.location=M\xFCller.pem":       "line 2 is not UTF-8",
	} {
		if _, err := parse([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", file, err, want)
		}
	}
}

func TestKeyStoresOfJava(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "store.jks"), []byte("\xFE\xED\xFE\xED\x00\x00\x00\x02"), 0o600); err != nil {
		t.Fatal(err)
	}
	for settings, want := range map[string]string{
		"ssl.truststore.location=store.jks":                          "store.jks: this is a Java key store (JKS)",
		"ssl.truststore.location=store.jks\nssl.truststore.type=jks": "store.jks: this is a Java key store (JKS)",
		"ssl.keystore.location=store.jks\nssl.keystore.type=PKCS12":  "store.jks: this is a Java key store (JKS)",
		"ssl.ca.location=missing.pem":                                "ssl.ca.location: open " + filepath.Join(dir, "missing.pem"),
		"ssl.certificate.location=c.pem":                             "the private key is missing; set ssl.key.location",
	} {
		file := filepath.Join(dir, "client.properties")
		if err := os.WriteFile(file, []byte("security.protocol=SSL\n"+settings), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Read(file)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.TLS(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", settings, err, want)
		}
	}
}

func TestSecret(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	for content, want := range map[string]string{
		"secret": "secret", "\uFEFFse cret \r\n": "se cret", "": "", "a\nb": "", "  \n": "",
	} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Secret(file); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}

func TestContinuedLinesWithWindowsLineEnds(t *testing.T) {
	c, err := parse([]byte("security.protocol=SASL_SSL\r\nsasl.jaas.config=ScramLoginModule required \\\r\n" +
		"  username=\"alice\" \\\r\n  password=\"secret\";\r\n"))
	if err != nil || c.User != "alice" || c.Password != "secret" {
		t.Fatalf("%+v: %v", c, err)
	}
}
