package auth

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"strings"
	"testing"
	"time"
)

// Each TLS mistake is rejected, and explained in the broker's log.
func TestAcceptExplains(t *testing.T) {
	dir, ca, other := t.TempDir(), authority(t), authority(t)
	store := write(t, dir, "store.pem", issue(t, ca, "broker-1", time.Hour))
	pub, _ := ca.PEM()
	trust := write(t, dir, "ca.crt", pub)
	alice, err := ca.Issue(pkix.Name{CommonName: "alice", Organization: []string{"Acme"}}, nil, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	late, err := ca.Issue(pkix.Name{CommonName: "late"}, nil, time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	old := trusting(t, ca, nil)
	old.MaxVersion = tls.VersionTLS11
	old.MinVersion = tls.VersionTLS10
	for _, c := range []struct {
		name, auth string
		client     *tls.Config
		principal  string
		want       string // in the log; empty if the client is accepted
	}{
		{"anonymous", "none", trusting(t, ca, nil), Anonymous, ""},
		{"not asked", "none", trusting(t, ca, alice), Anonymous, ""},
		{"requested", "requested", trusting(t, ca, nil), Anonymous, ""},
		{"shown", "requested", trusting(t, ca, alice), "User:CN=alice,O=Acme", ""},
		{"required", "required", trusting(t, ca, alice), "User:CN=alice,O=Acme", ""},
		{"missing", "required", trusting(t, ca, nil), "", "the client shows no certificate, but ssl.client.auth is required"},
		{"another authority", "required", trusting(t, ca, issue(t, other, "alice", time.Hour)), "", "CN=alice is signed by CN=test CA, which ssl.truststore.location does not contain"},
		{"expired", "required", trusting(t, ca, late), "", "CN=late is valid from 2"},
		{"wrong CA at the client", "none", trusting(t, other, nil), "", "the client refuses the broker's certificate"},
		{"old TLS", "none", old, "", "unsupported versions"},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, log := encrypted(t, map[string]string{"ssl.keystore.location": store, "ssl.truststore.location": trust, "ssl.client.auth": c.auth})
			id, _, broker, client := connect(t, g, c.client)
			if c.want == "" {
				if broker != nil || client != nil || id.Principal != c.principal || id.Host != "127.0.0.1" {
					t.Fatalf("%+v, %v, %v", id, broker, client)
				}
				return
			}
			if broker == nil || client == nil || !strings.Contains(log.String(), c.want) {
				t.Fatalf("broker %v, client %v, want %q in the log:\n%s", broker, client, c.want, log)
			}
			_, _, _, _ = connect(t, g, c.client)
			if n := strings.Count(log.String(), "closing a connection"); n != 1 {
				t.Errorf("%d lines about two failures in a minute", n)
			}
		})
	}
}
