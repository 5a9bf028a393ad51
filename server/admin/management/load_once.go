package management

// A broker loads its definitions file and its account at every start. This file applies each user and permission only
// when its entry is new or has changed, so that a restart never undoes a revocation.

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
)

// loadedComponent names the runtime parameters that hold a loadedEntry. Their keys have no user and no virtual host,
// because they must outlast both.
const loadedComponent = "loaded-entry"

// loadedEntry records the entry that a broker has last loaded. A password and the other fields are recorded separately,
// so that a changed tag does not bring back a revoked password.
type loadedEntry struct {
	Fields   string       `json:"fields"`
	Password *fingerprint `json:"password,omitempty"`
	// Foreign means that the user existed with another password, and may belong to somebody else.
	Foreign bool `json:"foreign,omitempty"`
	// Creations counts how often the file has created the user. Each creation applies the permissions again.
	Creations int `json:"creations,omitempty"`
	// Scoped means that the account has got its rules at meta.ClosedLevel, where they cover future virtual hosts.
	Scoped bool `json:"scoped,omitempty"`
}

// fingerprint recognizes a password. It is as expensive to attack as a stored credential, because it is one.
type fingerprint struct {
	Iterations                 int32
	Salt, StoredKey, ServerKey []byte
}

func newFingerprint(password string) *fingerprint {
	c := auth.NewCredential(meta.ScramSHA256, password)
	return &fingerprint{c.Iterations, []byte(c.Salt), []byte(c.StoredKey), []byte(c.ServerKey)}
}

func (f *fingerprint) matches(password string) bool {
	return f != nil && auth.PasswordIs(meta.User{meta.ScramSHA256: {
		Iterations: f.Iterations, Salt: string(f.Salt), StoredKey: string(f.StoredKey), ServerKey: string(f.ServerKey),
	}}, password)
}

func digestOf(values ...any) string {
	b, _ := json.Marshal(values) // they were decoded from JSON
	return fmt.Sprintf("%x", sha256.Sum256(b))
}

func loadedKey(names ...any) meta.ParameterKey {
	return meta.ParameterKey{Component: loadedComponent, Name: digestOf(names...)}
}

// loadUser is importer.user for a starting broker.
func (i *importer) loadUser(u *user) error {
	img, key := i.a.Node.Image(), loadedKey("user", u.Name)
	last, exists := parameterValue[*loadedEntry](img, key), img.User(u.Name) != nil
	password := digestOf(u.Password, u.Hash)
	next := loadedEntry{Fields: digestOf(u.Tags, u.Limits)}
	samePassword := last != nil && last.Password.matches(password)
	if samePassword {
		next.Password = last.Password
	} else {
		next.Password = newFingerprint(password)
	}

	if last != nil {
		next.Creations = last.Creations
	}

	var outcome error
	switch {
	case exists && (last == nil || last.Foreign):
		// The file has not created this user, so only an operator may change it.
		part := i.a.changedPart(img, u)
		next.Foreign = part.setsPassword()
		if changes := part.changes(); len(changes) > 0 {
			i.add(&i.report.Notes, fmt.Sprintf("users %s: the user exists, and does not get the file's %s; "+
				"`balsa definitions import` applies the file", u.Name, strings.Join(changes, " and ")))
		}
	case !exists && samePassword:
		next.Foreign = last.Foreign
		outcome = skip("the user was deleted; change its password in the file to create it again")
	default:
		changed := *u
		if exists && samePassword {
			changed.Password, changed.Hash = nil, nil
		}
		if exists && last.Fields == next.Fields {
			changed.Tags, changed.Limits = nil, nil
		}
		if !exists && last != nil {
			next.Creations++
		}
		if err := i.user(&changed); err != nil {
			return err
		}
	}
	if err := i.a.setParameters(i.r.Context(), parameter(key, next)); err != nil {
		return err
	}
	return outcome
}

// loadPermission is importer.permission for a starting broker.
func (i *importer) loadPermission(p *permission) error {
	key := loadedKey("permission", p.User, i.vhostOf(p.VHost))
	return i.loadOnce(key, p.User, digestOf(p.Configure, p.Write, p.Read), func() error { return i.permission(p) })
}

// loadTopicPermission is importer.topicPermission for a starting broker. A missing one is always set, because without
// it a changed permission would cover all routing keys.
func (i *importer) loadTopicPermission(p *topicPermission) error {
	stored := meta.TopicPermission{VHost: i.vhostOf(p.VHost), User: p.User, Exchange: p.Exchange}
	if i.a.Node.Image().Parameters.Get(stored.Key()) == "" {
		if err := i.checkLoadable(p.User); err != nil {
			return err
		}
		if err := i.topicPermission(p); err != nil {
			return err
		}
	}
	key := loadedKey("topic permission", p.User, stored.VHost, p.Exchange)
	return i.loadOnce(key, p.User, digestOf(p.Write, p.Read), func() error { return i.topicPermission(p) })
}

// loadOnce calls take for an entry about a user, unless the entry had the same fields when it was last loaded.
func (i *importer) loadOnce(key meta.ParameterKey, user, fields string, take func() error) error {
	img := i.a.Node.Image()
	next := loadedEntry{Fields: fields, Creations: parameterValue[loadedEntry](img, loadedKey("user", user)).Creations}
	if parameterValue[loadedEntry](img, key) == next {
		return nil
	}
	if err := i.checkLoadable(user); err != nil {
		return err
	}
	if err := take(); err != nil {
		return err
	}
	return i.a.setParameters(i.r.Context(), parameter(key, next))
}

// checkLoadable skips the permissions of a user who is not the one that the file describes.
func (i *importer) checkLoadable(user string) error {
	img := i.a.Node.Image()
	switch last := parameterValue[*loadedEntry](img, loadedKey("user", user)); {
	case last == nil:
	case img.User(user) == nil:
		return skip("the user was deleted")
	case last.Foreign:
		return skip("the user had another password than the file, so the entry may be meant for somebody else")
	}
	return nil
}

// loadAdministrator makes a user an administrator with a password, unless the previous call had the same values. It
// deletes the user of the previous call if that had another name.
func (a *handlers) loadAdministrator(r *http.Request, name, password string) error {
	img, key := a.Node.Image(), loadedKey("account")
	last := parameterValue[*loadedEntry](img, key)
	account := &user{Name: name, Password: &password, Tags: &tags{administratorTag}, isAccount: true}
	if last != nil && last.Fields == name && last.Password.matches(password) {
		// Only a feature upgrade completes the rules, and only if the user is still an administrator.
		present := tags(a.tagsOf(img, name))
		if last.Scoped || !img.HasScopes() || img.User(name) == nil ||
			!slices.Contains(present, administratorTag) {
			return nil
		}
		account = &user{Name: name, Tags: &present, isAccount: true}
	}
	if err := a.setUser(r, account); err != nil {
		return err
	}

	// The record is written last, so that the next start repeats an interrupted replacement.
	if last != nil && last.Fields != name {
		if err := a.removeUser(r, last.Fields); err != nil && !errors.Is(err, errNotFound) {
			return err
		}
		a.Logger.Warn("The broker's account has another name, so the former user is deleted", "user", last.Fields)
	}
	next := loadedEntry{Fields: name, Password: newFingerprint(password), Scoped: img.HasScopes()}
	return a.setParameters(r.Context(), parameter(key, next))
}
