package auth

import (
	"crypto/hmac"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// MechanismName is the name under which clients know a SCRAM mechanism.
func MechanismName(mechanism int8) string {
	switch mechanism {
	case meta.ScramSHA256:
		return "SCRAM-SHA-256"
	case meta.ScramSHA512:
		return "SCRAM-SHA-512"
	case meta.PlainOnly:
		return "PLAIN"
	}
	return fmt.Sprintf("mechanism %d", mechanism)
}

// CredentialOfSalted derives the stored credential from a password that the client has salted (RFC 5802, section 3).
// Unlike the salted password, the credential is not enough to log in. For an unknown mechanism or a wrong length the
// keys are empty, which package meta rejects.
func CredentialOfSalted(mechanism int8, salted []byte, salt string, iterations int32) meta.Credential {
	c := meta.Credential{Iterations: iterations, Salt: salt}
	newHash := hashes[mechanism]
	if newHash == nil || len(salted) != newHash().Size() {
		return c
	}
	key := func(of string) []byte {
		mac := hmac.New(newHash, salted)
		mac.Write([]byte(of))
		return mac.Sum(nil)
	}
	stored := newHash()
	stored.Write(key("Client Key"))
	c.StoredKey, c.ServerKey = string(stored.Sum(nil)), string(key("Server Key"))
	return c
}
