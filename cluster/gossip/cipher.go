package gossip

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
)

// Keys says how gossip is protected at one moment. The zero value stands for plain text.
type Keys struct {
	All     [][]byte // the first encrypts, all decrypt
	Send    bool     // encrypt what this broker sends
	Require bool     // refuse what is not encrypted
}

// The format of an encrypted message is memberlist's, which older brokers use:
//
//	+------------+-----------+--------------------+---------+
//	| version: 1 | nonce: 12 | AES-GCM ciphertext | tag: 16 |
//	+------------+-----------+--------------------+---------+
const (
	cipherVersion  = 1
	cipherOverhead = 1 + 12 + 16
)

// The texts of these errors are memberlist's, too. logFilter explains them, whichever side has found the problem.
var (
	errWrongKey     = errors.New("no installed keys could decrypt the message")
	errNotEncrypted = errors.New("encryption is configured but remote state is not encrypted")
)

func newCipher(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// seal appends an encrypted message to dst. The header is authenticated, but not included.
func (k Keys) seal(dst, message, header []byte) ([]byte, error) {
	gcm, err := newCipher(k.All[0])
	if err != nil {
		return nil, err
	}
	return gcm.Seal(append(dst, cipherVersion), nil, message, header), nil
}

// open decrypts a message with any of the keys.
func (k Keys) open(sealed, header []byte) ([]byte, error) {
	if len(sealed) < cipherOverhead || sealed[0] != cipherVersion {
		return nil, errNotEncrypted
	}
	for _, key := range k.All {
		gcm, err := newCipher(key)
		if err != nil {
			return nil, err
		}
		if message, err := gcm.Open(nil, nil, sealed[1:], header); err == nil {
			return message, nil
		}
	}
	return nil, errWrongKey
}
