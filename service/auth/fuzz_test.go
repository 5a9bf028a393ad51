package auth

import (
	"net"
	"testing"
)

// No mechanism authenticates a client without the correct password or token.
func FuzzLogin(f *testing.F) {
	f.Add("PLAIN", []byte("\x00alice\x00wrong"), []byte{})
	f.Add("SCRAM-SHA-256", []byte("n,,n=alice,r=nonce"), []byte("c=biws,r=nonce,p=AAAA"))
	f.Add("SCRAM-SHA-512", []byte("y,a=alice,n=al=2Cice,r=nonce,ext=1"), []byte("c=eSwsLA==,r=x,p="))
	f.Add("OAUTHBEARER", []byte("n,a=alice,\x01auth=Bearer a.b.c\x01\x01"), []byte("\x01"))
	u := newUsers(f)
	u.set("alice", 1, "a password that is not in the corpus")
	u.set("alice", 2, "a password that is not in the corpus")
	g := u.guard(nil, map[string]string{
		"connection.failed.authentication.delay.ms": "0", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"sasl.oauthbearer.jwks.endpoint.url": "file:///does/not/exist", "sasl.oauthbearer.expected.issuer": "us", "sasl.oauthbearer.expected.audience": "balsa",
	})
	f.Fuzz(func(t *testing.T, mechanism string, first, second []byte) {
		l, err := g.NewLogin(&net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}, "IN", mechanism)
		if err != nil {
			return
		}
		for _, message := range [][]byte{first, second, first} {
			_, err := l.Step(t.Context(), message)
			if id, _, ok := l.Identity(); ok || id != (Identity{}) {
				t.Fatalf("logged in as %+v", id)
			}
			if err != nil {
				if _, again := l.Step(t.Context(), message); again == nil {
					t.Fatal("a login goes on after it has failed")
				}
				return
			}
		}
		t.Fatal("a login takes a third message")
	})
}
