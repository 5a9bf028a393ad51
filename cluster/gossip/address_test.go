package gossip

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
)

// A broker may bootstrap a cluster alone if --join names no other broker. A name that resolves to this broker and to
// others does not qualify, because the others may not be reachable yet.
func TestLeadsOnlyTo(t *testing.T) {
	names := map[string][]net.IP{
		"self": {net.IPv4(10, 0, 0, 1)}, "all": {net.IPv4(10, 0, 0, 1), net.IPv4(10, 0, 0, 2)}, "other": {net.IPv4(10, 0, 0, 2)}, "empty": {},
	}
	lookup := func(_ context.Context, _, host string) ([]net.IP, error) {
		ips, ok := names[host]
		if !ok {
			return nil, errors.New("no such host")
		}
		return ips, nil
	}
	own := []net.IP{net.ParseIP("::1"), net.ParseIP("10.0.0.1")}
	for _, c := range []struct {
		targets []string
		want    bool
	}{
		{nil, true},
		{[]string{"self:9193"}, true},
		{[]string{"self:9194"}, false}, // another broker on this machine
		{[]string{"all:9193"}, false},
		{[]string{"self:9193", "other:9193"}, false},
		{[]string{"empty:9193"}, false},
		{[]string{"unknown:9193"}, false},
		{[]string{"self"}, false},
	} {
		if got := leadsOnlyTo(t.Context(), c.targets, own, 9193, lookup); got != c.want {
			t.Errorf("%v: %v, want %v", c.targets, got, c.want)
		}
	}
}

func TestJoinAddressesAreResolvedLikeAllOthers(t *testing.T) {
	errUnknown := errors.New("no such host")
	lookup := func(_ context.Context, host string) ([]string, error) {
		if host == "brokers.example.test" {
			return []string{"10.0.0.1", "fd00::2"}, nil
		}
		return nil, errUnknown
	}
	got, err := resolveAll(t.Context(), []string{"gone:1", "brokers.example.test:9193", "10.0.0.3:7"}, lookup)
	want := []string{"10.0.0.1:9193", "[fd00::2]:9193", "10.0.0.3:7"}
	if !slices.Equal(got, want) || !errors.Is(err, errUnknown) {
		t.Errorf("resolved %v with the error %v, want %v and %v", got, err, want, errUnknown)
	}
}
