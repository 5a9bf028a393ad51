package trust

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
)

// A token is tokenPrefix and these bytes in Base64. The key is derived from the ID and the brokers' secret, so the
// cluster stores nothing, and a new generation of the secret ends all tokens.
//
//	+------------------------------------------+---------+
//	| ID: expiry in Unix seconds: 8, random: 8 | key: 32 |
//	+------------------------------------------+---------+
//
// The key never travels. The new broker and a member prove with it that they have written their messages, and the
// member encrypts the credential for the new broker's public key. They talk on the gossip port, which --join names.
const (
	tokenPrefix  = "balsa-join-"
	tokenIDBytes = 16
	// keepSuffix ends a token of a cluster whose listeners are not those of --secure.
	keepSuffix = ".keep"

	maxJoinBytes = 4 << 10 // of a request or a response
	joinTimeout  = 5 * time.Second
)

type token struct {
	id, key        []byte
	keepsListeners bool
}

// tokenOf returns the valid token with an ID.
func (c credential) tokenOf(id []byte) *token {
	return &token{id: id, key: derive(c.Secret, "token"+string(id))}
}

func parseToken(text string) (*token, error) {
	text, keepsListeners := strings.CutSuffix(text, keepSuffix)
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(text, tokenPrefix))
	if err != nil || len(b) != tokenIDBytes+keyBytes {
		return nil, errors.New("the join token is incomplete; copy the whole line that `balsa cluster token` prints")
	}
	return &token{id: b[:tokenIDBytes], key: b[tokenIDBytes:], keepsListeners: keepsListeners}, nil
}

// KeepsListeners reports whether a file has a token of a cluster that does not use --secure. Clients can reach a new
// broker of such a cluster only if its listeners have the same names as those of the others.
func KeepsListeners(file string) bool {
	from, err := readSource(file)
	return err == nil && from.token != nil && from.token.keepsListeners
}

func (t *token) expires() time.Time { return time.Unix(int64(binary.BigEndian.Uint64(t.id)), 0).UTC() }

func (t *token) checkExpiry() error {
	if time.Now().After(t.expires()) {
		return fmt.Errorf("the join token expired at %s; `balsa cluster token` prints a new one",
			t.expires().Format(time.RFC3339))
	}
	return nil
}

func (t *token) proof(role string, message []byte) []byte { return derive(t.key, role+string(message)) }

// ErrNoCredentials means that the cluster has not issued credentials to this broker.
var ErrNoCredentials = errors.New("this cluster has not issued credentials to its brokers: it is open, is not at " +
	"balsa.version 19 yet, sets balsa.cluster.security itself, or still waits for a broker that is down")

// NewToken returns a token that admits brokers for the given time.
func (k *Keeper) NewToken(lifetime time.Duration) (api.JoinToken, error) {
	v := k.view.Load()
	if k.own || !v.sends() {
		return api.JoinToken{}, ErrNoCredentials
	}
	id := binary.BigEndian.AppendUint64(nil, uint64(time.Now().Add(lifetime).Unix()))
	t := v.Keys[0].tokenOf(append(id, rand.Text()[:tokenIDBytes-len(id)]...))
	text := tokenPrefix + base64.RawURLEncoding.EncodeToString(slices.Concat(t.id, t.key))
	if b := k.o.Config; !b.HasOwnLogin() || strings.HasPrefix(b.Listeners()[0], "PLAINTEXT://") {
		text += keepSuffix
	}
	return api.JoinToken{Token: text, Expires: t.expires()}, nil
}

type joinRequest struct {
	ID        []byte `json:"id"`
	PublicKey []byte `json:"public_key"`
	Proof     []byte `json:"proof"` // of PublicKey
}

type joinResponse struct {
	Refusal string `json:"refusal,omitempty"`
	Sealed  []byte `json:"sealed,omitempty"` // a credential
	Proof   []byte `json:"proof,omitempty"`  // of Sealed
}

// ServeToken answers a new broker that presents a token. The caller sets the deadline and closes the connection.
func (k *Keeper) ServeToken(nc net.Conn) {
	var request joinRequest
	if err := json.NewDecoder(io.LimitReader(nc, maxJoinBytes)).Decode(&request); err != nil {
		return
	}
	response, err := k.admit(request)
	host, _, _ := net.SplitHostPort(nc.RemoteAddr().String())
	if err == nil {
		k.log.Info("A new broker has presented a valid join token", "audit", "joined", "from", host)
	} else {
		response.Refusal = err.Error()
		if k.refusedTokens.Add(host, "") {
			k.log.Warn("A join token was refused", "from", host, "err", err)
		}
	}
	_ = json.NewEncoder(nc).Encode(response) // the new broker asks again if this fails
}

// admit checks a token. It hands out only the credential from which the token was derived, so that a token of the old
// generation cannot fetch the new one during a rotation.
func (k *Keeper) admit(request joinRequest) (joinResponse, error) {
	v := k.view.Load()
	if k.own || !v.sends() {
		return joinResponse{}, ErrNoCredentials
	}
	current := v.Keys[0].credential
	t := current.tokenOf(request.ID)
	if len(request.ID) != tokenIDBytes || !hmac.Equal(request.Proof, t.proof("request", request.PublicKey)) {
		return joinResponse{}, errors.New("the join token belongs to another cluster, or the cluster's secret has " +
			"been rotated since; `balsa cluster token` prints a new one")
	}
	if err := t.checkExpiry(); err != nil {
		return joinResponse{}, err
	}
	sealed, err := current.seal(request.PublicKey)
	if err != nil {
		return joinResponse{}, err
	}
	return joinResponse{Sealed: sealed, Proof: t.proof("response", sealed)}, nil
}

// refusedError is the answer of a broker that does not accept a token.
type refusedError struct{ address, reason string }

func (e *refusedError) Error() string {
	return fmt.Sprintf("the broker at %s refuses: %.300s", e.address, e.reason)
}

// redeem fetches the credential from any broker of --join. It keeps trying while none of them answers.
func (t *token) redeem(ctx context.Context, o *Options) (credential, error) {
	if len(o.Config.Join()) == 0 {
		return credential{}, errors.New("a join token needs --join with the gossip address of a broker")
	}
	logged := ""
	for pause := (retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}); ; {
		if err := t.checkExpiry(); err != nil {
			return credential{}, err
		}
		var failures []error
		for _, address := range o.Config.Join() {
			c, err := t.present(o, address)
			if err == nil {
				return c, nil
			}
			failures = append(failures, err)
		}

		// One refusal is final only if no other broker has accepted.
		err := errors.Join(failures...)
		if refusal, ok := errors.AsType[*refusedError](err); ok {
			return credential{}, refusal
		}
		if err.Error() != logged {
			logged = err.Error()
			o.Logger.Info("Looking for a broker that accepts the join token", "err", logged)
		}
		if err := pause.Wait(ctx); err != nil {
			return credential{}, err
		}
	}
}

// present asks one broker for the credential.
func (t *token) present(o *Options, address string) (credential, error) {
	private, err := newPrivateKey()
	if err != nil {
		return credential{}, err
	}
	public := private.PublicKey().Bytes()
	request, err := json.Marshal(joinRequest{ID: t.id, PublicKey: public, Proof: t.proof("request", public)})
	if err != nil {
		return credential{}, err
	}

	nc, err := o.DialToken(address, joinTimeout)
	if err != nil {
		return credential{}, err
	}
	defer func() { _ = nc.Close() }()
	_ = nc.SetDeadline(time.Now().Add(joinTimeout))
	var response joinResponse
	if _, err = nc.Write(request); err == nil {
		err = json.NewDecoder(io.LimitReader(nc, maxJoinBytes)).Decode(&response)
	}
	switch {
	case err != nil:
		return credential{}, fmt.Errorf("%s is not the gossip port of a broker that accepts tokens: %w", address, err)
	case response.Refusal != "":
		return credential{}, &refusedError{address, response.Refusal}
	case !hmac.Equal(response.Proof, t.proof("response", response.Sealed)):
		return credential{}, fmt.Errorf("the process at %s does not know the token's cluster", address)
	}
	return unseal(private, response.Sealed)
}
