package zmtp

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"math"
	"strings"

	"golang.org/x/crypto/curve25519"
)

// Key is a public or secret key of the mechanism CURVE.
type Key [32]byte

// Z85 (RFC 32) writes every four bytes as five of these digits.
const (
	z85Digits = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"
	z85Base   = 85
	z85Length = 40
)

var (
	errKeyText = errors.New("a CURVE key consists of 40 characters in Z85 notation")
	errWeakKey = errors.New("the CURVE key is a point of low order, which protects nothing")
)

// NewSecretKey returns a random secret key.
func NewSecretKey() (k Key) {
	_, _ = rand.Read(k[:]) // never fails
	return k
}

// Public returns the public key that belongs to a secret key.
func (k Key) Public() Key {
	public, _ := curve25519.X25519(k[:], curve25519.Basepoint) // cannot fail for this point
	return Key(public)
}

// Text returns the key in Z85, as ZeroMQ's libraries accept it. It is not called String, because a key may be secret.
func (k Key) Text() string {
	var text [z85Length]byte
	for word := range len(k) / 4 {
		value := binary.BigEndian.Uint32(k[4*word:])
		for digit := 4; digit >= 0; digit-- {
			text[5*word+digit] = z85Digits[value%z85Base]
			value /= z85Base
		}
	}
	return string(text[:])
}

// ParseKey is the inverse of Key.Text.
func ParseKey(text string) (k Key, err error) {
	if len(text) != z85Length {
		return Key{}, errKeyText
	}
	for word := range len(k) / 4 {
		var value uint64
		for _, c := range []byte(text[5*word : 5*word+5]) {
			digit := strings.IndexByte(z85Digits, c)
			if digit < 0 {
				return Key{}, errKeyText
			}
			value = value*z85Base + uint64(digit)
		}
		if value > math.MaxUint32 {
			return Key{}, errKeyText
		}
		binary.BigEndian.PutUint32(k[4*word:], uint32(value))
	}
	return k, nil
}

// CheckPublic refuses the few points of low order, with which every secret key yields the same shared key.
func (k Key) CheckPublic() error {
	secret := NewSecretKey()
	if _, err := curve25519.X25519(secret[:], k[:]); err != nil {
		return errWeakKey
	}
	return nil
}
