package auth

import (
	"context"
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"strings"
	"time"

	"github.com/xdg-go/scram"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// scramExchange is the server side of SCRAM (RFC 5802). The SCRAM library parses the client's first message, but the
// final message is parsed here. The reason is that librdkafka repeats the client's part of the nonce in the final
// message, which Kafka accepts but the library rejects.
type scramExchange struct {
	mechanism                int8
	first                    *scram.ServerConversation
	credential               meta.Credential
	old                      meta.Credential // the previous credential during a rotation
	known                    bool            // the credential is real and not a decoy
	header                   string          // the GS2 header of the client's first message: "n,,"
	clientFirst, serverFirst string          // the first messages of both sides, without the header
}

func newScramExchange(mechanism int8, users *meta.Users, nonce scram.NonceGeneratorFcn) *scramExchange {
	t := &scramExchange{mechanism: mechanism}
	server, err := hashes[mechanism].NewServer(func(name string) (scram.StoredCredentials, error) {
		t.credential, t.known = credential(users, name, mechanism)
		return scram.StoredCredentials{Salt: t.credential.Salt, Iters: int(t.credential.Iterations)}, nil
	})
	if err != nil {
		panic(err) // the library never returns an error here
	}
	if nonce != nil {
		server.WithNonceGenerator(nonce)
	}
	t.first = server.NewConversation()
	return t
}

// step processes one message. done means that the client has proved that it knows the password.
func (t *scramExchange) step(message string) (answer string, done bool, err error) {
	if t.serverFirst != "" {
		answer, err = t.last(message)
		return answer, err == nil, err
	}
	// Drop the library's error, which quotes the message: a client that uses the wrong mechanism may have put a
	// password in it.
	if answer, err = t.first.Step(message); err != nil {
		return "", false, errMalformed
	}
	flag, rest, _ := strings.Cut(message, ",")
	as, clientFirst, _ := strings.Cut(rest, ",")
	t.header, t.clientFirst, t.serverFirst = flag+","+as+",", clientFirst, answer
	return answer, false, nil
}

// last verifies the client's final message and returns the server's signature.
//
//	c=HEADER,r=NONCE,p=PROOF
func (t *scramExchange) last(message string) (string, error) {
	at := strings.LastIndex(message, ",p=")
	fields := strings.Split(message[:max(at, 0)], ",")
	if len(fields) < 2 || fields[0] != "c="+base64.StdEncoding.EncodeToString([]byte(t.header)) {
		return "", errMalformed
	}
	nonce, _, _ := strings.Cut(strings.TrimPrefix(t.serverFirst, "r="), ",")
	proof, err := base64.StdEncoding.DecodeString(message[at+len(",p="):])
	if err != nil || !strings.HasPrefix(fields[1], "r=") || !strings.HasSuffix(fields[1], nonce) {
		return "", errMalformed
	}
	newHash := hashes[t.mechanism]
	sign := func(key string) []byte {
		mac := hmac.New(newHash, []byte(key))
		mac.Write([]byte(t.clientFirst + "," + t.serverFirst + "," + message[:at]))
		return mac.Sum(nil)
	}
	if len(proof) != newHash().Size() {
		return "", errMalformed
	}

	// No proof matches the zero value of the old credential.
	for _, c := range []meta.Credential{t.credential, t.old} {
		key := sign(c.StoredKey)
		subtle.XORBytes(key, key, proof)
		stored := newHash()
		stored.Write(key)
		if hmac.Equal(stored.Sum(nil), []byte(c.StoredKey)) {
			t.credential = c
			return "v=" + base64.StdEncoding.EncodeToString(sign(c.ServerKey)), nil
		}
	}
	return "", errWrongPassword
}

// scram returns the step function of SCRAM. An unknown user gets the same messages as a user with a wrong password.
func (l *Login) scram(mechanism int8) func(context.Context, []byte) ([]byte, error) {
	t := newScramExchange(mechanism, l.g.o.Image().Users, nil)
	return func(ctx context.Context, response []byte) ([]byte, error) {
		img := l.g.o.Image()
		if old, until := img.OldPassword(img.StoredUser(t.first.Username())); time.Now().Before(until) {
			t.old = old[mechanism]
		}
		answer, done, err := t.step(string(response))
		name := t.first.Username()
		if as := t.first.AuthzID(); err == nil && as != "" && as != name {
			err = errOtherUser
		}
		name = img.StoredUser(name)
		if errors.Is(err, errWrongPassword) && !t.known {
			err = l.missing(name)
		}

		// The password may have changed since the exchange began.
		matched := &knownPassword{name, mechanism, t.credential}
		if done && err == nil {
			_, err = matched.check(img, time.Now())
		}
		if err != nil {
			return nil, l.g.failed(ctx, l.attempt(name), err)
		}
		if done {
			if err := l.g.admit(ctx, l.attempt(name)); err != nil {
				return nil, err
			}
			l.succeed(provenIdentity(name, l.host, matched), time.Time{})
		}
		return []byte(answer), nil
	}
}

// missing returns the reason why a user has no credential: either the user does not exist, or has a credential only for
// another mechanism.
func (l *Login) missing(name string) error {
	if users := l.g.o.Image().Users; users != nil && len(users.ByName.Get(name)) > 0 {
		return errors.New("the user has no password for this mechanism")
	}
	return errUnknownUser
}
