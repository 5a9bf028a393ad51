package transport

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker whose address is not yet known, as during a bootstrap, causes no warning.
func TestUnknownAddressIsNoWarning(t *testing.T) {
	var out bytes.Buffer
	a := newNetwork(t).mux(1, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&out, nil)) })
	if _, err := a.Call(short(t), 5, 7, nil); !errors.Is(err, ErrUnreachable) {
		t.Fatal(err)
	}
	testkit.Must(t, a.Close())
	if s := out.String(); !strings.Contains(s, "no address of broker 5") || strings.Contains(s, "WARN") {
		t.Errorf("%s", s)
	}
}
