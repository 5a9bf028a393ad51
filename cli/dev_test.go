package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server"
)

// Whoever stops a cluster for trying things out hears of errors, and not that brokers miss one another.
func TestDevStopsWithoutWarnings(t *testing.T) {
	b, err := config.NewBroker(map[string]string{"balsa.log.level": "warn"})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	o := server.Options{Config: b}
	o.Logger, o.Tail = server.NewLogger(b, &out)
	o.Logger.Warn("before")
	silenceWarnings([]server.Options{o})
	o.Logger.Warn("Broker is gone")
	o.Logger.Error("a disk fails")
	if s := out.String(); !strings.Contains(s, "before") || strings.Contains(s, "gone") || !strings.Contains(s, "a disk fails") {
		t.Error(s)
	}
}
