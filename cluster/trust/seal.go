package trust

import (
	"crypto/ecdh"
	"crypto/hpke"
	"errors"
	"slices"
)

// A credential travels encrypted for its receiver (HPKE, RFC 9180), because the connection may be plaintext, or
// protected by the very secret that is being replaced.

const sealContext = "balsa broker credential"

func newPrivateKey() (hpke.PrivateKey, error) { return hpke.DHKEM(ecdh.X25519()).GenerateKey() }

// seal encrypts the credential for the owner of a public key.
func (c credential) seal(publicKey []byte) ([]byte, error) {
	receiver, err := hpke.DHKEM(ecdh.X25519()).NewPublicKey(publicKey)
	if err != nil {
		return nil, err
	}
	plain := slices.Concat(c.Secret, c.Root)
	return hpke.Seal(receiver, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(sealContext), plain)
}

func unseal(private hpke.PrivateKey, sealed []byte) (credential, error) {
	plain, err := hpke.Open(private, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(sealContext), sealed)
	if err != nil {
		return credential{}, err
	}
	if len(plain) != 2*keyBytes {
		return credential{}, errors.New("the credential has the wrong size")
	}
	return credential{Secret: plain[:keyBytes:keyBytes], Root: plain[keyBytes:]}, nil
}
