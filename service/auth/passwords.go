package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/xdg-go/scram"

	"github.com/balsa-broker/balsa/cluster/meta"
)

const (
	iterations = meta.MinIterations // for new credentials, as in Kafka's tools
	saltBytes  = 16
	cacheTime  = time.Minute // how long a correct password is cached
)

// hashes maps each SCRAM mechanism to its hash function.
var hashes = map[int8]scram.HashGeneratorFcn{meta.ScramSHA256: scram.SHA256, meta.ScramSHA512: scram.SHA512}

// NewCredential returns what the cluster stores so that a user can log in with a password. The mechanism is meta.ScramSHA256 or meta.ScramSHA512.
func NewCredential(mechanism int8, password string) meta.Credential {
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // it never fails
	return credentialOf(mechanism, password, string(salt), iterations)
}

// NextCredential is NewCredential for a user who may exist. It keeps the user's salt, so that setting the same password
// again changes nothing and ends no session.
func NextCredential(user meta.User, mechanism int8, password string) meta.Credential {
	if c, ok := user[mechanism]; ok {
		return credentialOf(mechanism, password, c.Salt, c.Iterations)
	}
	return NewCredential(mechanism, password)
}

// credentialOf derives the SCRAM keys of a password, which takes about a millisecond. As in Kafka, SASLprep is not
// applied.
func credentialOf(mechanism int8, password, salt string, iterations int32) meta.Credential {
	client, err := hashes[mechanism].NewClientUnprepped("", password, "")
	if err != nil {
		panic(err) // only SASLprep can fail
	}
	keys, err := client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: salt, Iters: int(iterations)})
	if err != nil {
		panic(err) // fails only for an invalid key length, which is constant
	}
	return meta.Credential{Iterations: iterations, Salt: salt, StoredKey: string(keys.StoredKey), ServerKey: string(keys.ServerKey)}
}

// decoyCredential returns a fake credential for a user who has no real one. No password matches it. Like a real salt,
// its salt is the same on every broker and in every attempt.
func decoyCredential(users *meta.Users, name string, mechanism int8) meta.Credential {
	secret := ""
	if users != nil {
		secret = users.Secret
	}
	derive := func(what string) string {
		mac := hmac.New(hashes[mechanism], []byte(secret))
		fmt.Fprintf(mac, "%s %d %s", what, mechanism, name)
		return string(mac.Sum(nil))
	}
	return meta.Credential{Iterations: iterations, Salt: derive("salt")[:saltBytes], StoredKey: derive("stored"), ServerKey: derive("server")}
}

// credential returns a user's credential for a mechanism, or a decoy.
func credential(users *meta.Users, name string, mechanism int8) (c meta.Credential, known bool) {
	if users != nil {
		if c, known = users.ByName.Get(users.Stored(name))[mechanism]; known {
			return c, true
		}
	}
	return decoyCredential(users, name, mechanism), false
}

// Password authenticates a user by password. On failure it logs the reason, waits for
// connection.failed.authentication.delay.ms and returns ErrLogin. host is the client's address, with or without a port.
func (g *Guard) Password(ctx context.Context, host, name, password string) (Identity, error) {
	return g.login(ctx, attempt{name, hostOf(host), "password"}, password)
}

// PasswordOn is Password for a listener with SASL mechanisms, or for config.HTTPName. If OAUTHBEARER is the only
// mechanism there, no password is accepted.
func (g *Guard) PasswordOn(ctx context.Context, listener, host, name, password string) (Identity, error) {
	if !slices.ContainsFunc(g.Mechanisms(listener), func(m string) bool { return m != oauthBearer }) {
		return Identity{}, g.failed(ctx, attempt{name, hostOf(host), "password"}, errOnlyTokens)
	}
	return g.Password(ctx, host, name, password)
}

func (g *Guard) login(ctx context.Context, a attempt, password string) (Identity, error) {
	a.name = g.o.Image().StoredUser(a.name)
	matched, err := g.checkPassword(ctx, a.name, password)
	if err != nil {
		return Identity{}, g.failed(ctx, a, err)
	}
	if err := g.admit(ctx, a); err != nil {
		return Identity{}, err
	}
	return provenIdentity(a.name, a.host, matched), nil
}

// knownPassword is the evidence of a client that knows the password of a credential. It is immutable.
type knownPassword struct {
	name       string
	mechanism  int8
	credential meta.Credential
}

func (p *knownPassword) check(img *meta.Image, now time.Time) (time.Time, error) {
	user := img.User(p.name)
	if len(user) == 0 {
		return time.Time{}, userDeleted(p.name)
	}
	if user[p.mechanism] == p.credential {
		return time.Time{}, nil
	}
	if old, until := img.OldPassword(p.name); old[p.mechanism] == p.credential && now.Before(until) {
		return until, nil
	}
	return time.Time{}, fmt.Errorf("the password of user '%s' has changed", p.name)
}

// checkPassword compares a password with the user's credentials, and during a rotation also with the previous ones.
func (g *Guard) checkPassword(ctx context.Context, name, password string) (*knownPassword, error) {
	img, key := g.o.Image(), g.passwords.key(name, password)
	if r, ok := g.passwords.recall(key); ok {
		if _, err := r.check(img, time.Now()); err == nil {
			return r.knownPassword, nil
		}
	}

	user := img.User(name)
	mechanism, err := g.findMatch(ctx, img.Users, name, user, password)
	if old, until := img.OldPassword(name); errors.Is(err, errWrongPassword) && time.Now().Before(until) {
		user = old
		mechanism, err = g.findMatch(ctx, img.Users, name, user, password)
	}
	if err != nil {
		return nil, err
	}

	matched := &knownPassword{name, mechanism, user[mechanism]}
	g.passwords.remember(key, remembered{matched, time.Now().Add(cacheTime)})
	return matched, nil
}

// findMatch returns the mechanism of the credential that accepts a password. A failure takes equally long whether or
// not the user exists.
func (g *Guard) findMatch(
	ctx context.Context, users *meta.Users, name string, user meta.User, password string,
) (int8, error) {
	if c, imported := user[meta.PlainOnly]; imported {
		return meta.PlainOnly, g.checkImported(ctx, c, decoyCredential(users, name, meta.ScramSHA512), password)
	}

	var others []int8 // mechanisms for which the user has no credential
	for _, m := range []int8{meta.ScramSHA256, meta.ScramSHA512} {
		c, known := user[m]
		if !known {
			others = append(others, m)
			continue
		}
		if fits, err := g.matches(ctx, c, m, password); err != nil || fits {
			return m, err
		}
	}
	for _, m := range others {
		if _, err := g.matches(ctx, decoyCredential(users, name, m), m, password); err != nil {
			return 0, err
		}
	}
	if len(others) == len(hashes) {
		return 0, errUnknownUser
	}
	return 0, errWrongPassword
}

// The real reasons for failed authentications, which only the log shows.
var (
	errUnknownUser   = errors.New("there is no such user")
	errWrongPassword = errors.New("wrong password")
	errOnlyTokens    = errors.New("the listener accepts no passwords, because its only mechanism is OAUTHBEARER")
)

// matches checks a password against a credential. It waits for the semaphore that limits the CPU use of authentication.
func (g *Guard) matches(ctx context.Context, c meta.Credential, mechanism int8, password string) (bool, error) {
	leave, err := g.cores.enter(ctx)
	if err != nil {
		return false, err
	}
	defer leave()
	got := credentialOf(mechanism, password, c.Salt, c.Iterations)
	return hmac.Equal([]byte(got.StoredKey), []byte(c.StoredKey)), nil
}

// passwords caches successful password checks, so that a client that sends its password with every request does not
// cost a millisecond each time. It stores only an HMAC of each password, with a key that never leaves the process.
type passwords struct {
	secret [32]byte

	mu    sync.Mutex // guards the fields below
	right map[[32]byte]remembered
	swept time.Time
}

// remembered is the credential that a password matched. It applies only while that credential is valid.
type remembered struct {
	*knownPassword
	until time.Time
}

func newPasswords() *passwords {
	p := &passwords{right: map[[32]byte]remembered{}}
	_, _ = rand.Read(p.secret[:])
	return p
}

func (p *passwords) key(name, password string) (key [32]byte) {
	mac := hmac.New(sha256.New, p.secret[:])
	mac.Write(binary.AppendUvarint(nil, uint64(len(name))))
	mac.Write([]byte(name))
	mac.Write([]byte(password))
	mac.Sum(key[:0])
	return key
}

func (p *passwords) recall(key [32]byte) (remembered, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, ok := p.right[key]
	return r, ok && time.Now().Before(r.until)
}

// remember caches a result and occasionally drops expired ones. Only correct passwords are cached, so the size is close
// to the number of users.
func (p *passwords) remember(key [32]byte, r remembered) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.right[key] = r
	if now := time.Now(); now.Sub(p.swept) > cacheTime {
		p.swept = now
		maps.DeleteFunc(p.right, func(_ [32]byte, r remembered) bool { return now.After(r.until) })
	}
}
