package auth

import (
	"maps"
	"strings"
	"testing"
)

func TestOpenAddresses(t *testing.T) {
	const authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	public := map[string]string{
		"listeners": "PLAINTEXT://0.0.0.0:9092", "advertised.listeners": "PLAINTEXT://broker:9092",
		"balsa.amqp.listen": "127.0.0.1:5672", "balsa.http.listen": "0.0.0.0:9644",
	}
	for name, c := range map[string]struct {
		set  map[string]string
		want string
	}{
		"open":          {nil, "0.0.0.0:9092 0.0.0.0:9644"},
		"on loopback":   {map[string]string{"listeners": "PLAINTEXT://localhost:9092", "balsa.http.listen": "[::1]:9644"}, ""},
		"with a login":  {map[string]string{"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,AMQP:PLAINTEXT"}, ""},
		"with ACLs":     {map[string]string{"authorizer.class.name": authorizer}, ""},
		"in a dry run":  {map[string]string{"authorizer.class.name": authorizer, "balsa.authorizer.dry.run": "true"}, "0.0.0.0:9092 0.0.0.0:9644"},
		"HTTP is state": {map[string]string{"balsa.console.anonymous.access": "nowhere"}, "0.0.0.0:9092"},
	} {
		settings := maps.Clone(public)
		maps.Copy(settings, c.set)
		if got := strings.Join(guard(t, settings).OpenAddresses(), " "); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
