package config

import (
	"net/netip"
	"testing"
)

func TestOnlyListedProxiesAreTrusted(t *testing.T) {
	b, err := NewBroker(map[string]string{
		TrustedProxiesSetting:                         "10.0.1.7/24, 192.0.2.1, 2001:db8::/64",
		"listener.name.http." + TrustedProxiesSetting: "",
	})
	if err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]bool{
		"10.0.1.200": true, "::ffff:10.0.1.1": true, "192.0.2.1": true, "2001:db8::5%eth0": true,
		"10.0.2.1": false, "192.0.2.2": false, "127.0.0.1": false,
	} {
		if got := b.TrustedProxies("PLAINTEXT").Contains(netip.MustParseAddr(address)); got != want {
			t.Errorf("%s is trusted: %v, want %v", address, got, want)
		}
	}
	if got := b.TrustedProxies(HTTPName); len(got) > 0 {
		t.Errorf("the HTTP port trusts %v, want no address, as its own setting says", got)
	}

	for _, value := range []string{"0.0.0.0/0", "::/0", "balancer.example", "10.0.0.1:9092", "10.0.0.0/33"} {
		if _, err := NewBroker(map[string]string{TrustedProxiesSetting: value}); err == nil {
			t.Errorf("%s=%s was accepted, want an error", TrustedProxiesSetting, value)
		}
	}
}
