package meta

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A member of a team is stored under a qualified name, and logs in with the plain one. The login selects the team, so
// plain names are unique in the cluster.

// StoredUser returns the stored name of the user who logs in with a name. If there is no such user, it returns the
// name.
func (i *Image) StoredUser(login string) string { return i.Users.Stored(login) }

// Stored is Image.StoredUser. u may be nil.
func (u *Users) Stored(login string) string {
	if u == nil || u.members.Len() == 0 || u.ByName.Get(login) != nil {
		return login
	}
	if stored := u.members.Get(login); stored != "" {
		return stored
	}
	return login
}

// put sets a user, or deletes it if it has no credentials. The users must not have been published.
func (u *Users) put(stored string, user User) {
	vhost, login := SplitQualified(stored)
	if u.ByName.Get(stored) != nil {
		u.tally.add(vhost, len(stored), -1)
	}

	if len(user) == 0 {
		u.ByName.Delete(stored)
		if u.members.Get(login) == stored {
			u.members.Delete(login)
		}
		return
	}
	u.ByName.Set(stored, user)
	u.tally.add(vhost, len(stored), +1)
	if vhost != DefaultVHost {
		u.members.Set(login, stored)
	}
}

// Members returns the sorted stored names of the users of a team. It visits all users.
func (i *Image) Members(vhost string) (names []string) {
	if i.Users == nil || vhost == DefaultVHost {
		return nil
	}
	for name := range i.Users.ByName.Keys() {
		if QualifierOf(name) == vhost {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// CheckNewLogin refuses a user that does not exist yet if its login or its virtual host is not available.
func (i *Image) CheckNewLogin(stored string) error { return i.checkNewLogin(i.Users, stored) }

func (i *Image) checkNewLogin(users *Users, stored string) error {
	if users != nil && users.ByName.Get(stored) != nil {
		return nil
	}

	vhost, login := SplitQualified(stored)
	if vhost != DefaultVHost {
		if err := i.CheckTeam(vhost); err != nil {
			return err
		}
		if err := CheckUserName(login); err != nil {
			return err
		}
		if QualifierOf(login) != DefaultVHost {
			return refuse(kerr.UnacceptableCredential, "The name of a user cannot have the form @VHOST@NAME.")
		}
	}

	if users != nil && users.ByName.Get(users.Stored(login)) != nil {
		return refuse(kerr.UnacceptableCredential,
			"The name %s is taken in another virtual host. Logins are unique in the cluster.", login)
	}
	return nil
}
