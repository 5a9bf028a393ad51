package auth

import (
	"crypto/pbkdf2"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// A password that the client has salted gives the same keys as the password.
func TestCredentialOfSalted(t *testing.T) {
	for mechanism, hash := range hashes {
		want := NewCredential(mechanism, "pass")
		salted, err := pbkdf2.Key(hash, "pass", []byte(want.Salt), int(want.Iterations), hash().Size())
		if err != nil {
			t.Fatal(err)
		}
		if got := CredentialOfSalted(mechanism, salted, want.Salt, want.Iterations); got != want {
			t.Errorf("%s: %+v, want %+v", MechanismName(mechanism), got, want)
		}
		if got := CredentialOfSalted(mechanism, salted[1:], want.Salt, want.Iterations); got.StoredKey != "" {
			t.Errorf("a salted password that is too short was taken: %+v", got)
		}
	}
	if got := CredentialOfSalted(3, nil, "salt", meta.MinIterations); got.StoredKey != "" {
		t.Errorf("%+v", got)
	}
}
