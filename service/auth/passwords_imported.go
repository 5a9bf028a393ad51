package auth

import (
	"context"
	"crypto/md5" // RabbitMQ hashed passwords with MD5 before version 3.6
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Imported passwords
//
// RabbitMQ stores base64(salt + H(salt + password)) with a salt of four bytes. One round of H is cheap to attack, so the
// cluster does not store that digest. It treats the digest as the password of a SCRAM-SHA-256 credential, which is
// stored under meta.PlainOnly. The credential's salt says how to get from a password to the digest:
//
//	+---------------------------+-------------------------+-----------------+
//	| index in rabbitAlgorithms | salt of RabbitMQ, 4 B   | 16 random bytes |
//	+---------------------------+-------------------------+-----------------+

const rabbitSaltBytes = 4

type rabbitAlgorithm struct {
	name string
	new  func() hash.Hash
}

// rabbitAlgorithms lists RabbitMQ's hash algorithms. Credentials store an index into this list, so add new algorithms
// only at the end. Index 0 marks a user without a password.
var rabbitAlgorithms = []rabbitAlgorithm{
	{"", sha256.New},
	{"rabbit_password_hashing_sha256", sha256.New},
	{"rabbit_password_hashing_sha512", sha512.New},
	{"rabbit_password_hashing_md5", md5.New},
}

// ImportedCredential converts a RabbitMQ password hash to a meta.PlainOnly credential that accepts the same password.
// If algorithm is empty, it is inferred from the length of the hash.
func ImportedCredential(passwordHash, algorithm string) (meta.Credential, error) {
	decoded, err := base64.StdEncoding.DecodeString(passwordHash)
	if err != nil {
		return meta.Credential{}, errors.New("password_hash is not valid base64")
	}
	index := slices.IndexFunc(rabbitAlgorithms, func(a rabbitAlgorithm) bool {
		return a.name != "" && (a.name == algorithm || (algorithm == "" && len(decoded) == rabbitSaltBytes+a.new().Size()))
	})
	switch {
	case index < 0 && algorithm != "":
		return meta.Credential{}, fmt.Errorf("hashing_algorithm %.100q is not supported: use rabbit_password_hashing_sha256, _sha512 or _md5", algorithm)
	case index < 0 || len(decoded) != rabbitSaltBytes+rabbitAlgorithms[index].new().Size():
		return meta.Credential{}, fmt.Errorf("password_hash has %d bytes, which is not a salt of 4 bytes and a digest of the hashing algorithm", len(decoded))
	}
	return wrapDigest(byte(index), decoded[:rabbitSaltBytes], string(decoded[rabbitSaltBytes:])), nil
}

// NoPassword returns the meta.PlainOnly credential of a user who has no password. No password matches it.
func NoPassword() meta.Credential {
	return wrapDigest(0, make([]byte, rabbitSaltBytes), rand.Text())
}

// HasPassword reports whether a user can log in with a password.
func HasPassword(user meta.User) bool {
	c, plainOnly := user[meta.PlainOnly]
	return len(user) > 0 && (!plainOnly || c.Salt[0] != 0)
}

// PasswordIs reports whether a user has credentials, and all of them accept a password. It takes milliseconds, and is
// not meant for logins, because it limits neither attempts nor CPU use.
func PasswordIs(user meta.User, password string) bool {
	for mechanism, c := range user {
		secret := password
		if mechanism == meta.PlainOnly {
			mechanism, secret = meta.ScramSHA256, rabbitDigest(c, password)
		}
		if credentialOf(mechanism, secret, c.Salt, c.Iterations) != c {
			return false
		}
	}
	return len(user) > 0
}

// ImportedFrom reports whether a user's credential was converted from a RabbitMQ password hash.
func ImportedFrom(user meta.User, passwordHash string) bool {
	c, imported := user[meta.PlainOnly]
	decoded, err := base64.StdEncoding.DecodeString(passwordHash)
	return imported && err == nil && len(decoded) > rabbitSaltBytes &&
		credentialOf(meta.ScramSHA256, string(decoded[rabbitSaltBytes:]), c.Salt, c.Iterations) == c
}

func wrapDigest(algorithm byte, rabbitSalt []byte, digest string) meta.Credential {
	random := make([]byte, saltBytes)
	_, _ = rand.Read(random) // it never fails
	return credentialOf(meta.ScramSHA256, digest, string(slices.Concat([]byte{algorithm}, rabbitSalt, random)), iterations)
}

// rabbitDigest hashes a password with the RabbitMQ algorithm and salt that are encoded in the credential's salt. The
// result is empty if that salt is malformed.
func rabbitDigest(c meta.Credential, password string) string {
	if len(c.Salt) <= rabbitSaltBytes || int(c.Salt[0]) >= len(rabbitAlgorithms) {
		return ""
	}
	h := rabbitAlgorithms[c.Salt[0]].new()
	h.Write([]byte(c.Salt[1:1+rabbitSaltBytes] + password))
	return string(h.Sum(nil))
}

// checkImported compares a password with a meta.PlainOnly credential. It also tries the SCRAM-SHA-512 decoy, so that a
// wrong password takes as long as it does for any other user.
func (g *Guard) checkImported(ctx context.Context, c, decoy meta.Credential, password string) error {
	digest := rabbitDigest(c, password)
	fits, err := g.matches(ctx, c, meta.ScramSHA256, digest)
	if err != nil || (fits && digest != "") {
		return err
	}
	if _, err := g.matches(ctx, decoy, meta.ScramSHA512, password); err != nil {
		return err
	}
	return errWrongPassword
}
