package options

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// A policy for all queues must not drop what waits in a queue that forwards.
func TestForwardingIgnoresLimitsOfPolicies(t *testing.T) {
	l := arguments{
		own:    map[string]any{meta.ForwardExchange: "x"},
		policy: meta.ForwardingPolicy(map[string]any{"expires": int64(1), "max-length-bytes": int64(1), "max-delayed": int64(7)}),
	}.parse()
	if l.Expires >= 0 || l.MaxBytes >= 0 || l.MaxDelayed != 7 {
		t.Errorf("%+v", l)
	}
}

func TestOwnNamesFit(t *testing.T) {
	a, b := DerivedName(DLQPrefix, strings.Repeat("ä", 127)+"a"), DerivedName(DLQPrefix, strings.Repeat("ä", 127)+"b")
	if a == b || len(a) > meta.MaxQueueName || strings.ToValidUTF8(a, "") != a {
		t.Errorf("%q, %q", a, b)
	}
}
