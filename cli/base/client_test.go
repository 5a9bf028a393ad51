package base

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestBootstrapAddresses(t *testing.T) {
	for given, want := range map[string]string{
		"PLAINTEXT://a:1, MY_APPS://[::1]:2,b": "[a:1 [::1]:2 b:9092]",
		"SSL://a:1":                            "does not turn TLS on",
		"http://a:1":                           "not HOST:PORT",
		"amqp://u@a:1":                         "not HOST:PORT",
		"PLAINTEXT://":                         "not HOST:PORT",
		"a:b":                                  `--brokers: "a:b" is not HOST:PORT`,
	} {
		a, err := NewConnector(ConnectorOptions{Brokers: []string{given}})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(a.seeds)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", given, got, want)
		}
	}
	encrypted := ConnectorOptions{Brokers: []string{"SSL://a:1"}, Properties: []string{"security.protocol=SSL"}}
	_, err := NewConnector(encrypted)
	testkit.Must(t, err)
}

func TestQuotedAddressNamesItsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.properties")
	testkit.Must(t, os.WriteFile(file, []byte(`bootstrap.servers="a:1"`), 0o600))
	_, err := NewConnector(ConnectorOptions{Config: file})
	if want := "bootstrap.servers in " + file + `: "a:1" is not HOST:PORT; remove the quotes`; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
