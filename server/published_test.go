package server

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestPublishedPortsWithoutEffect(t *testing.T) {
	for _, c := range []struct{ mode, given, stored, want string }{
		{"container", "", "1:9092,2:5672", ""},
		{"container", "1:10911", "1:10911", ""},
		{"container", "1:9092", "2:9092", "overrides"},
		{"container", "", "9092:1", "no entry"},
		{"fixed", "", "1:9092", "advertised.listeners"},
	} {
		static, err := config.NewBroker(map[string]string{
			"balsa.advertise.mode": c.mode, publishedPorts: c.given,
			"advertised.listeners": "PLAINTEXT://127.0.0.1:9092",
		})
		testkit.Must(t, err)
		current, err := static.With(map[string]string{publishedPorts: c.stored}, nil)
		testkit.Must(t, err)
		got := publishedPortsProblem(static, current)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
