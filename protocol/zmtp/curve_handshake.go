package zmtp

import (
	"bytes"
	"crypto/rand"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"slices"

	"golang.org/x/crypto/nacl/box"
)

// This file is the server's side of the CURVE handshake (RFC 25 and 26). C and S are the permanent keys of the client
// and the server, C' and S' are those of the connection, and a box from A to B is written [contents](A>B).
//
//	HELLO     version (2)  padding (72)  C'  counter (8)  [64 zeros](C'>S)
//	WELCOME   nonce (16)  [S'  cookie (96)](S>C')
//	INITIATE  cookie  counter (8)  [C  nonce (16)  [C'  S](C>S')  metadata](C'>S')
//	READY     counter (8)  [metadata](S'>C')

const (
	keySize     = len(Key{})
	counterSize = 8
	randomSize  = 16 // of a nonce that is not a counter
	cookieSize  = 96
	helloKeyAt  = 2 + 72
	helloSize   = helloKeyAt + keySize + counterSize + 64 + box.Overhead
	vouchSize   = randomSize + 2*keySize + box.Overhead
)

// ErrServerKey means that a client has encrypted its HELLO for another server.
var ErrServerKey = errors.New("the peer's CURVE_SERVERKEY is not the key that `balsa zeromq key server` prints")

var errInitiate = errors.New("the peer has not proved that it owns its CURVE key")

// CurveServer is the handshake with one client. Call Welcome, Initiate and Ready in this order, and stop at an error.
type CurveServer struct {
	secret Key // permanent

	transient       Key // the secret half of S'
	clientTransient Key
	// The server keeps its state with the connection, so the cookie is random and only has to come back.
	cookie  [cookieSize]byte
	shared  Key    // of C' and S'
	counter uint64 // the client's last
}

// NewCurveServer begins a handshake with the server's permanent secret key.
func NewCurveServer(secret Key) *CurveServer { return &CurveServer{secret: secret} }

// nonceOf joins the two parts of a nonce.
func nonceOf(prefix string, rest []byte) *[24]byte {
	return (*[24]byte)(append([]byte(prefix), rest...))
}

// sharedKey refuses a public key of low order, for which box.Precompute panics.
func sharedKey(public, secret Key) (*[32]byte, error) {
	if err := public.CheckPublic(); err != nil {
		return nil, err
	}
	var shared [32]byte
	box.Precompute(&shared, (*[32]byte)(&public), (*[32]byte)(&secret))
	return &shared, nil
}

// Welcome checks a HELLO, and returns the answer.
func (s *CurveServer) Welcome(hello Command) (Command, error) {
	if len(hello.Data) != helloSize || hello.Data[0] != 1 || hello.Data[1] != 0 {
		return Command{}, ErrMalformed
	}
	rest := hello.Data[helloKeyAt:]
	s.clientTransient, rest = Key(rest), rest[keySize:]
	s.counter = binary.BigEndian.Uint64(rest)

	shared, err := sharedKey(s.clientTransient, s.secret)
	if err != nil {
		return Command{}, err
	}
	nonce := nonceOf("CurveZMQHELLO---", rest[:counterSize])
	if _, ok := box.OpenAfterPrecomputation(nil, rest[counterSize:], nonce, shared); !ok {
		return Command{}, ErrServerKey
	}

	s.transient = NewSecretKey()
	public, random := s.transient.Public(), make([]byte, randomSize)
	_, _ = rand.Read(s.cookie[:]) // never fails
	_, _ = rand.Read(random)
	contents := slices.Concat(public[:], s.cookie[:])
	return Command{Welcome, box.SealAfterPrecomputation(random, contents, nonceOf("WELCOME-", random), shared)}, nil
}

// Initiate checks an INITIATE. It returns the permanent key that the client has proved to own, and a command with the
// client's metadata.
func (s *CurveServer) Initiate(initiate Command) (client Key, metadata Command, err error) {
	if len(initiate.Data) < cookieSize+counterSize+box.Overhead+keySize+vouchSize {
		return Key{}, Command{}, ErrMalformed
	}
	cookie, rest := initiate.Data[:cookieSize], initiate.Data[cookieSize:]
	counter := binary.BigEndian.Uint64(rest)
	if subtle.ConstantTimeCompare(cookie, s.cookie[:]) != 1 || counter <= s.counter {
		return Key{}, Command{}, errInitiate
	}
	s.counter = counter

	shared, err := sharedKey(s.clientTransient, s.transient)
	if err != nil {
		return Key{}, Command{}, err
	}
	s.shared = *shared
	nonce := nonceOf("CurveZMQINITIATE", rest[:counterSize])
	contents, ok := box.OpenAfterPrecomputation(nil, rest[counterSize:], nonce, shared)
	if !ok {
		return Key{}, Command{}, errInitiate
	}

	// The vouch ties the permanent key to this connection and this server.
	client = Key(contents)
	if shared, err = sharedKey(client, s.transient); err != nil {
		return Key{}, Command{}, err
	}
	vouch := contents[keySize : keySize+vouchSize]
	nonce = nonceOf("VOUCH---", vouch[:randomSize])
	vouched, ok := box.OpenAfterPrecomputation(nil, vouch[randomSize:], nonce, shared)
	server := s.secret.Public()
	if !ok || !bytes.Equal(vouched, slices.Concat(s.clientTransient[:], server[:])) {
		return Key{}, Command{}, errInitiate
	}
	return client, Command{Initiate, contents[keySize+vouchSize:]}, nil
}

// Ready encrypts the result of NewReady. All later frames must pass through the Cipher.
func (s *CurveServer) Ready(ready Command) (Command, *Cipher) {
	const first = 1
	counter := binary.BigEndian.AppendUint64(nil, first)
	nonce := nonceOf("CurveZMQREADY---", counter)
	sealed := box.SealAfterPrecomputation(counter, ready.Data, nonce, (*[32]byte)(&s.shared))
	return Command{Ready, sealed}, NewCipher(s.shared, true, first, s.counter)
}
