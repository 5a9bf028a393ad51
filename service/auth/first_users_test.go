package auth

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func lineOf(name string, mechanism int8, c meta.Credential) string {
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	return fmt.Sprintf("%s:%s:%d:%s:%s:%s", name, MechanismName(mechanism), c.Iterations, encode(c.Salt), encode(c.StoredKey), encode(c.ServerKey))
}

func TestParseUsers(t *testing.T) {
	one, other := NewCredential(meta.ScramSHA256, "a"), NewCredential(meta.ScramSHA512, "b")
	users, err := ParseUsers([]byte("\ufeff# first\r\n\r\n" + lineOf("admin", meta.ScramSHA256, one) + "\r\n  " + lineOf("Zoë", meta.ScramSHA512, other)))
	if err != nil || len(users) != 2 || users[0].Name != "admin" || *users[0].Credential != one || users[1].Name != "Zoë" || *users[1].Credential != other {
		t.Fatalf("%+v, %v", users, err)
	}
	good := lineOf("admin", meta.ScramSHA256, one)
	for _, bad := range []string{"", "# nobody", "admin", good + ":", strings.Replace(good, "256", "1", 1), strings.Replace(good, ":4096:", ":many:", 1), good[:len(good)-1] + "!"} {
		if users, err := ParseUsers([]byte(bad)); err == nil || strings.Contains(err.Error(), one.Salt) {
			t.Errorf("%q: %+v, %v", bad, users, err)
		}
	}
}

// Whatever parses survives a round trip.
func FuzzParseUsers(f *testing.F) {
	f.Add([]byte(lineOf("admin", meta.ScramSHA256, NewCredential(meta.ScramSHA256, "a"))))
	f.Add([]byte("# a\n\nx:SCRAM-SHA-512:1:::"))
	f.Fuzz(func(t *testing.T, b []byte) {
		users, err := ParseUsers(b)
		if err != nil {
			return
		}
		for _, u := range users {
			again, err := ParseUsers([]byte(lineOf(u.Name, u.Mechanism, *u.Credential)))
			if err != nil || len(again) != 1 || again[0].Name != u.Name || *again[0].Credential != *u.Credential {
				t.Fatalf("%+v became %+v: %v", u, again, err)
			}
		}
	})
}
