// Package trust holds the credentials with which brokers prove that they belong to their cluster. It derives them from
// a shared secret, fetches them with a join token, or creates them when the cluster is closed, and replaces them while
// the cluster runs. See docs/design/security.md.
package trust

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const (
	minSecretLength = 32
	maxSecretBytes  = 16 << 10
	keyBytes        = 32
	// stretching slows down guesses at a secret that a person has made up. The CA's certificate would confirm a guess.
	stretching = 100_000
)

// credential is all that a broker needs to belong to a cluster. Everything else is derived from it.
type credential struct {
	// Secret yields the gossip key, the CA of the cluster port and the keys of join tokens.
	Secret []byte `json:"secret"`
	// Root yields the CA that clients trust, and the first password. It stays the same in all generations.
	Root []byte `json:"root"`
}

// derive returns the key that a secret yields for one purpose.
func derive(secret []byte, purpose string) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(purpose))
	return mac.Sum(nil)
}

func randomKey() []byte {
	key := make([]byte, keyBytes)
	_, _ = rand.Read(key) // it never fails
	return key
}

func newCredential() credential { return credential{Secret: randomKey(), Root: randomKey()} }

// credentialOf returns the first credential of a cluster with a shared secret.
func credentialOf(shared string) (credential, error) {
	master, err := pbkdf2.Key(sha256.New, shared, []byte("balsa cluster secret"), stretching, keyBytes)
	return credential{Secret: derive(master, "brokers"), Root: derive(master, "root")}, err
}

func (c credential) valid() bool { return len(c.Secret) == keyBytes && len(c.Root) == keyBytes }

// fingerprint identifies a credential, and reveals nothing about it.
func (c credential) fingerprint() string {
	return hex.EncodeToString(derive(c.Secret, "fingerprint"+string(c.Root))[:16])
}

func (c credential) firstPassword() string {
	return base32.StdEncoding.EncodeToString(derive(c.Root, "first password")[:20])
}

// source is the content of the file that balsa.cluster.secret.location names: a shared secret or a token.
type source struct {
	shared string
	token  *token
}

// readSource reads the file. Its errors do not quote the content.
func readSource(file string) (source, error) {
	content, err := vfs.ReadFile(vfs.OS(), file, maxSecretBytes)
	if err != nil {
		return source{}, err
	}
	if content, err = textfile.Document(content); err != nil {
		return source{}, errors.New("the file is not text; `openssl rand -base64 32` writes a secret")
	}
	text := strings.TrimSpace(string(content))
	switch {
	case strings.HasPrefix(text, tokenPrefix):
		t, err := parseToken(text)
		return source{token: t}, err
	case strings.Contains(text, tokenPrefix):
		return source{}, errors.New("the file must contain the join token and nothing else")
	case strings.Contains(text, "-----BEGIN CERTIFICATE"): // it may be public
		return source{}, errors.New("this is a certificate, not a secret; `openssl rand -base64 32` writes a secret")
	case len(text) < minSecretLength:
		return source{}, fmt.Errorf("a secret has at least %d characters; `openssl rand -base64 32` writes one",
			minSecretLength)
	}
	return source{shared: text}, nil
}

// CheckFile reports whether a file holds a shared secret or a join token, which may have expired.
func CheckFile(file string) error {
	_, err := readSource(file)
	return err
}
