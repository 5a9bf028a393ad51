package meta

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// SecurityLevel is the balsa.version at which a cluster may have users and ACLs.
const SecurityLevel = 6

// HardMaxUsers bounds the users of a cluster.
const HardMaxUsers = 50_000

// Kafka's numbers of the SCRAM mechanisms.
const (
	ScramSHA256 int8 = 1
	ScramSHA512 int8 = 2
)

// PlainOnly takes the place of a SCRAM mechanism for a user whose password the cluster has never seen. Such a user was
// imported with a RabbitMQ password hash, or has no password. SCRAM cannot use this credential. A user has either a
// PlainOnly credential or SCRAM credentials, never both. PlainOnly needs TrustLevel.
const PlainOnly int8 = 100

// Limits of SCRAM's iterations, which are Kafka's.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

// Credential is what SCRAM stores to verify a password without keeping the password (RFC 5802). The salt and the keys
// are raw bytes.
type Credential struct {
	Iterations                 int32
	Salt, StoredKey, ServerKey string
}

// User has a credential for each SCRAM mechanism that was set. It is immutable.
type User map[int8]Credential

// Users holds all users. It is immutable.
type Users struct {
	ByName persistent.Map[string, User]
	// Secret is used to derive fake salts for unknown user names. The first SetUsers command sets it.
	Secret string

	since   persistent.Map[string, uint64] // not encoded; see Since
	members persistent.Map[string, string] // not encoded; the stored names of the members of teams, by their logins
	tally   tally
}

// Since returns the metadata version from which a user is known to have existed without interruption. That is the
// version of its creation, or of a later snapshot that this broker has loaded. It differs between brokers, so no command
// may depend on it.
func (u *Users) Since(name string) uint64 { return u.since.Get(name) }

// SetUsers changes credentials atomically.
type SetUsers struct {
	Secret  string // random; used only if the cluster has no secret yet
	Changes []UserChange
}

// UserChange sets a user's credential for one mechanism. A nil Credential removes the credential. Removing a missing
// credential succeeds, because the command may be retried. A user without credentials is deleted, and from
// ClosedLevel on also its allow rules.
type UserChange struct {
	Name       string
	Mechanism  int8
	Credential *Credential
}

func (SetUsers) kind() kind { return kindSetUsers }

func (c SetUsers) encode(w *writer) {
	w.string(c.Secret)
	w.uvarint(uint64(len(c.Changes)))
	for _, u := range c.Changes {
		w.string(u.Name)
		w.byte(byte(u.Mechanism))
		w.bool(u.Credential != nil)
		if u.Credential != nil {
			w.credential(*u.Credential)
		}
	}
}

func (r *reader) setUsers() SetUsers {
	c := SetUsers{Secret: r.string(), Changes: make([]UserChange, r.count(3))}
	for i := range c.Changes {
		u := UserChange{Name: r.string(), Mechanism: int8(r.Byte())}
		if r.bool() {
			u.Credential = new(r.credential())
		}
		c.Changes[i] = u
	}
	return c
}

func (w *writer) credential(c Credential) {
	w.varint(int64(c.Iterations))
	w.string(c.Salt)
	w.string(c.StoredKey)
	w.string(c.ServerKey)
}

func (r *reader) credential() Credential {
	return Credential{Iterations: r.int32(), Salt: r.string(), StoredKey: r.string(), ServerKey: r.string()}
}

// users writes the secret, and then the users by name, each with its credentials by mechanism.
func (w *writer) users(u *Users) {
	if u == nil {
		u = &Users{}
	}
	w.string(u.Secret)
	writeMap(w, maps.Collect(u.ByName.All()), w.user)
}

func (w *writer) user(user User) {
	w.uvarint(uint64(len(user)))
	for _, m := range slices.Sorted(maps.Keys(user)) {
		w.byte(byte(m))
		w.credential(user[m])
	}
}

func (r *reader) users(version uint64) *Users {
	u := &Users{Secret: r.string()}
	users := readMap(r, 7, func() User {
		user := User{}
		for k, lastMechanism := r.count(5), int8(0); k > 0 && !r.Bad; k-- {
			m := int8(r.Byte())
			if m <= lastMechanism {
				r.fail("order of mechanisms")
			}
			lastMechanism = m
			user[m] = r.credential()
		}
		return user
	})
	for _, name := range slices.Sorted(maps.Keys(users)) {
		u.since.Set(name, version)
		u.put(name, users[name])
	}
	if u.Secret == "" {
		if len(users) > 0 {
			r.fail("secret")
		}
		return nil
	}
	return u
}

// CheckUserName rejects names that are empty, too long, reserved in ACLs, or contain control characters.
func CheckUserName(name string) error {
	switch {
	case name == "":
		return refuse(kerr.UnacceptableCredential, "A user has a name.")
	case len(name) > maxStringLength:
		return refuse(kerr.UnacceptableCredential, "The name of a user has at most %d bytes.", maxStringLength)
	case name == "*" || strings.EqualFold(name, "ANONYMOUS"):
		return refuse(kerr.UnacceptableCredential, "No user can be called %s: rules use the name for others.", name)
	case strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r == 0x7f }):
		return refuse(kerr.UnacceptableCredential, "The name of a user has no control characters.")
	}
	return nil
}

func (c SetUsers) apply(e *edit) (any, error) {
	if err := e.img.NeedsSecurityLevel(); err != nil {
		return nil, err
	}
	old := e.img.Users
	if old == nil {
		old = &Users{Secret: c.Secret}
	}
	if old.Secret == "" {
		return nil, refuse(kerr.InvalidRequest, "the first users come with a secret")
	}
	next := &Users{ByName: old.ByName.Fork(), Secret: old.Secret, since: old.since.Fork(), members: old.members.Fork()}
	next.tally = old.tally.fork()
	var homes []string
	for _, u := range c.Changes {
		if err := u.Check(); err != nil {
			return nil, err
		}
		if err := e.img.CheckUserLevel(u); err != nil {
			return nil, err
		}
		if u.Credential != nil && e.img.Feature(FeatureBalsa) >= TeamsLevel {
			if err := e.img.checkNewLogin(next, u.Name); err != nil {
				return nil, err
			}
		}
		next.put(u.Name, next.ByName.Get(u.Name).with(u))
		homes = append(homes, QualifierOf(u.Name))
	}
	if e.img.inCluster(next.ByName.Len(), next.tally.all.count) > HardMaxUsers {
		return nil, refuse(kerr.PolicyViolation, "the cluster has %d users, the limit is %d",
			e.img.inCluster(old.ByName.Len(), old.tally.all.count), HardMaxUsers)
	}
	if err := e.img.checkRoomAfter(stockUsers, &next.tally, homes); err != nil {
		return nil, err
	}
	e.img.Users = next

	// A command that removes one credential and adds another does not delete the user.
	deleted := map[string]bool{}
	for _, u := range c.Changes {
		switch existed, exists := old.ByName.Get(u.Name) != nil, next.ByName.Get(u.Name) != nil; {
		case exists && !existed:
			next.since.Set(u.Name, e.img.Version)
		case existed && !exists:
			next.since.Delete(u.Name)
			deleted["User:"+u.Name] = true
		}
	}
	if len(deleted) == 0 {
		return nil, nil
	}
	e.img.Parameters = e.img.Parameters.without(func(key ParameterKey) bool {
		return key.User != "" && next.ByName.Get(key.User) == nil
	})
	return nil, e.endAccess(deleted)
}

// with returns the credentials after a change.
func (u User) with(c UserChange) User {
	next := maps.Clone(u)
	if c.Credential == nil {
		delete(next, c.Mechanism)
		return next
	}
	if _, replaced := next[PlainOnly]; next == nil || replaced || c.Mechanism == PlainOnly {
		next = User{}
	}
	next[c.Mechanism] = *c.Credential
	return next
}

// CheckUserLevel refuses a change that an older broker would not apply.
func (i *Image) CheckUserLevel(u UserChange) error {
	if u.Mechanism != PlainOnly {
		return nil
	}
	return i.NeedsLevel(TrustLevel, "Users with a RabbitMQ password hash or without a password")
}

// Check validates a change independently of the cluster's state.
func (u UserChange) Check() error {
	if u.Mechanism != ScramSHA256 && u.Mechanism != ScramSHA512 && u.Mechanism != PlainOnly {
		return refuse(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism.")
	}
	c := u.Credential
	if c == nil {
		return nil
	}
	if err := CheckUserName(u.Name); err != nil {
		return err
	}
	switch size := map[int8]int{ScramSHA256: 32, ScramSHA512: 64, PlainOnly: 32}[u.Mechanism]; {
	case c.Iterations < MinIterations:
		return refuse(kerr.UnacceptableCredential, "Too few iterations: %d, the least is %d.", c.Iterations, MinIterations)
	case c.Iterations > MaxIterations:
		return refuse(kerr.UnacceptableCredential, "Too many iterations: %d, the limit is %d.", c.Iterations, MaxIterations)
	case c.Salt == "" || len(c.Salt) > maxStringLength || len(c.StoredKey) != size || len(c.ServerKey) != size:
		return refuse(kerr.UnacceptableCredential, "The salt or a key has the wrong length.")
	}
	return nil
}

// NeedsSecurityLevel returns an error while the cluster is below SecurityLevel.
func (i *Image) NeedsSecurityLevel() error { return i.NeedsLevel(SecurityLevel, "Users and ACLs") }
