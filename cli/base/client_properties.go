package base

import (
	"fmt"
	"path/filepath"
	"strings"
)

// ClientProperties returns a configuration for Java's clients and for --client-config, with TLS and a password. The
// argument ca is the path of the CA's certificate.
func ClientProperties(brokers []string, user, password, ca string) string {
	// A value is quoted for JAAS, and its backslashes are then doubled for the properties format.
	escape := strings.NewReplacer(`\`, `\\\\`, `"`, `\\"`).Replace
	return fmt.Sprintf(`bootstrap.servers=%s
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-256
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";
ssl.truststore.type=PEM
ssl.truststore.location=%s
`, strings.Join(brokers, ","), escape(user), escape(password), filepath.ToSlash(ca))
}
