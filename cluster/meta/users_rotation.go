package meta

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// During a rotation, a user's previous credentials are a runtime parameter, which is deleted with the user. The value
// has a digest of the credentials that replace them, and applies only while the user has exactly those. It can
// therefore be stored before the new password is, and any later change of the password ends it.

// oldPasswordComponent is the component of the parameter, which is keyed by user. The value is an oldPassword.
const oldPasswordComponent = "old-password"

// MaxKeepOld limits how long a replaced password stays valid.
const MaxKeepOld = 30 * 24 * time.Hour

type oldPassword struct {
	Credentials map[int8]storedCredential `json:"credentials"`
	ReplacedBy  []byte                    `json:"replaced_by"` // the result of User.digest
	UntilMillis int64                     `json:"until_ms"`
}

// storedCredential is a Credential in JSON, whose strings cannot hold raw bytes.
type storedCredential struct {
	Iterations int32  `json:"iterations"`
	Salt       []byte `json:"salt"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
}

func (u User) digest() []byte {
	var w writer
	w.user(u)
	sum := sha256.Sum256(w.b)
	return sum[:]
}

// User returns the credentials of a user, or nil if there is no such user.
func (i *Image) User(name string) User {
	if i.Users == nil {
		return nil
	}
	return i.Users.ByName.Get(name)
}

// OldPasswordKey is the key of the parameter that holds a user's previous password.
func OldPasswordKey(name string) ParameterKey {
	return ParameterKey{Component: oldPasswordComponent, User: name}
}

// OldPassword returns the credentials that a user had before a rotation, and the end of their validity, which may have
// passed. The credentials are nil if there are none.
func (i *Image) OldPassword(name string) (User, time.Time) {
	var old oldPassword
	value := i.Parameters.Get(OldPasswordKey(name))
	if value == "" || json.Unmarshal([]byte(value), &old) != nil {
		return nil, time.Time{}
	}
	if !bytes.Equal(old.ReplacedBy, i.User(name).digest()) {
		return nil, time.Time{}
	}

	user := User{}
	for mechanism, stored := range old.Credentials {
		c := Credential{stored.Iterations, string(stored.Salt), string(stored.StoredKey), string(stored.ServerKey)}
		if (UserChange{name, mechanism, &c}).Check() == nil { // a mirror copies the value without reading it
			user[mechanism] = c
		}
	}
	return user, time.UnixMilli(old.UntilMillis)
}

// KeepOldPassword returns the parameter that keeps a user's password valid for a period after the changes. It must be
// stored before them. If the changes leave the user as it is, the parameter moves the end of a rotation in progress.
func (i *Image) KeepOldPassword(
	name string, changes []UserChange, now time.Time, period time.Duration,
) (Parameter, error) {
	p := Parameter{ParameterKey: OldPasswordKey(name)}
	if err := i.NeedsLevel(ClosedLevel, "Two valid passwords"); err != nil {
		return p, err
	}
	if period <= 0 || period > MaxKeepOld {
		return p, refuse(kerr.InvalidRequest, "An old password can be kept for at most %v.", MaxKeepOld)
	}

	// Find the credentials to keep. A password that has expired does not return.
	old, next := i.User(name), i.User(name)
	for _, c := range changes {
		if c.Name == name {
			next = next.with(c)
		}
	}
	if maps.Equal(old, next) {
		var until time.Time
		if old, until = i.OldPassword(name); !now.Before(until) {
			return p, nil
		}
	}
	if len(old) == 0 {
		return p, nil
	}

	// SCRAM sends the salt before it learns which password the client has.
	value := oldPassword{map[int8]storedCredential{}, next.digest(), now.Add(period).UnixMilli()}
	for mechanism, c := range old {
		if n, both := next[mechanism]; both && mechanism != PlainOnly && !n.SaltedLike(c) {
			return p, refuse(kerr.UnacceptableCredential, "Two valid passwords need the same salt and iterations.")
		}
		value.Credentials[mechanism] = storedCredential{
			c.Iterations, []byte(c.Salt), []byte(c.StoredKey), []byte(c.ServerKey),
		}
	}
	encoded, err := json.Marshal(value)
	p.Value = string(encoded)
	return p, err
}

// SaltedLike reports whether two credentials have the same salt and iterations.
func (c Credential) SaltedLike(other Credential) bool {
	return c.Salt == other.Salt && c.Iterations == other.Iterations
}
