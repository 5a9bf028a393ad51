package config

import "testing"

func TestSingleSignOnNeedsAClientAndASafeIssuer(t *testing.T) {
	for _, c := range []struct {
		issuer, client string
		valid          bool
	}{
		{"https://login.example.org/realms/staff", "balsa", true},
		{"http://127.0.0.1:8080", "balsa", true},
		{"http://login.example.org", "balsa", false},
		{"file:///issuer", "balsa", false},
		{"https://login.example.org", "", false},
	} {
		_, err := NewBroker(map[string]string{oidcIssuer: c.issuer, oidcClient: c.client})
		if (err == nil) != c.valid {
			t.Errorf("the issuer %s with the client %q: %v, want valid=%v", c.issuer, c.client, err, c.valid)
		}
	}
}
