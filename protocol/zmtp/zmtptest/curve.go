package zmtptest

import (
	"encoding/binary"
	"errors"
	"slices"

	"golang.org/x/crypto/nacl/box"

	"github.com/balsa-broker/balsa/protocol/zmtp"
)

// Curve has the keys of a client that uses the mechanism CURVE.
type Curve struct {
	Server, Secret zmtp.Key
	// Claimed, if set, is presented instead of the public key of Secret.
	Claimed *zmtp.Key
}

var errAnswer = errors.New("the server's answer cannot be decrypted")

func nonce(prefix string, rest []byte) *[24]byte { return (*[24]byte)(append([]byte(prefix), rest...)) }

func raw(k zmtp.Key) *[32]byte { return (*[32]byte)(&k) }

// Handshake runs the client's side. The function exchange sends a command, and returns the answer with the given name.
func (c *Curve) Handshake(
	metadata []byte, exchange func(zmtp.Command, string) (zmtp.Command, error),
) (ready zmtp.Command, _ *zmtp.Cipher, _ error) {
	secret := zmtp.NewSecretKey()
	public := secret.Public()
	first, second := binary.BigEndian.AppendUint64(nil, 1), binary.BigEndian.AppendUint64(nil, 2)

	hello := slices.Concat([]byte{1, 0}, make([]byte, 72), public[:], first)
	hello = box.Seal(hello, make([]byte, 64), nonce("CurveZMQHELLO---", first), raw(c.Server), raw(secret))
	welcome, err := exchange(zmtp.Command{Name: zmtp.Hello, Data: hello}, zmtp.Welcome)
	if err != nil {
		return ready, nil, err
	}
	contents, ok := box.Open(nil, welcome.Data[16:], nonce("WELCOME-", welcome.Data[:16]), raw(c.Server), raw(secret))
	if !ok {
		return ready, nil, errAnswer
	}
	server, cookie := zmtp.Key(contents), contents[32:]

	identity := c.Secret.Public()
	if c.Claimed != nil {
		identity = *c.Claimed
	}
	random := slices.Clone(public[:16])
	vouch := box.Seal(random, slices.Concat(public[:], c.Server[:]), nonce("VOUCH---", random),
		raw(server), raw(c.Secret))
	initiate := box.Seal(slices.Concat(cookie, second), slices.Concat(identity[:], vouch, metadata),
		nonce("CurveZMQINITIATE", second), raw(server), raw(secret))
	if ready, err = exchange(zmtp.Command{Name: zmtp.Initiate, Data: initiate}, zmtp.Ready); err != nil {
		return ready, nil, err
	}

	var shared [32]byte
	box.Precompute(&shared, raw(server), raw(secret))
	counter := ready.Data[:8]
	ready.Data, ok = box.OpenAfterPrecomputation(nil, ready.Data[8:], nonce("CurveZMQREADY---", counter), &shared)
	if !ok {
		return ready, nil, errAnswer
	}
	return ready, zmtp.NewCipher(shared, false, 2, binary.BigEndian.Uint64(counter)), nil
}
