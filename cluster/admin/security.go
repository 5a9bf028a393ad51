package admin

import (
	"cmp"
	"context"
	"crypto/rand"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// aclBytes limits the total size of the ACLs in one command. Large commands need fewer syncs, but each must fit into
// meta.MaxCommand.
const aclBytes = meta.MaxCommand / 2

// ChangeUsers changes credentials atomically. It returns when the change is in effect on every broker.
func (ad *Admin) ChangeUsers(ctx context.Context, changes []meta.UserChange) error {
	img := ad.metadata.Image()
	cmd := meta.SetUsers{Changes: changes}
	if img.Users == nil {
		cmd.Secret = rand.Text()
	}
	return ad.lease.ChangeEverywhere(ctx, cmd)
}

// CheckUserChanges returns an error for each of a client's changes of credentials. If one change of a user is invalid,
// all changes of that user get its error.
func CheckUserChanges(img *meta.Image, changes []meta.UserChange) []error {
	type credential struct {
		name      string
		mechanism int8
	}
	named := map[credential]bool{}
	byUser := map[string]error{}
	for _, c := range changes {
		err := c.Check()
		switch {
		case err != nil:
		case named[credential{c.Name, c.Mechanism}]:
			err = refuse(kerr.DuplicateResource, "A user credential cannot be altered twice in the same request")
		case c.Credential == nil && img.User(c.Name)[c.Mechanism] == meta.Credential{}:
			err = refuse(kerr.ResourceNotFound, "Attempt to delete a user credential that does not exist")
		case c.Credential != nil:
			err = img.CheckNewLogin(c.Name)
		}
		named[credential{c.Name, c.Mechanism}] = true
		byUser[c.Name] = cmp.Or(byUser[c.Name], err)
	}

	errs := make([]error, len(changes))
	for i, c := range changes {
		errs[i] = byUser[c.Name]
	}
	return errs
}

// CheckNewACL validates an ACL that a client adds. A restore skips these checks, because older versions accepted more.
func CheckNewACL(img *meta.Image, acl meta.ACL) error {
	return cmp.Or(acl.CheckNew(), img.NeedsLevelFor(acl))
}

// ChangeACLs removes ACLs and then adds others. A change of up to aclBytes is atomic. It returns when the change is in
// effect on every broker.
func (ad *Admin) ChangeACLs(ctx context.Context, remove, add []meta.ACL) error {
	return ad.lease.ChangeEverywhere(ctx, aclCommands(remove, add, aclBytes)...)
}

// aclCommands splits the changes into commands of at most limit bytes, or of a single ACL if that is larger.
func aclCommands(remove, add []meta.ACL, limit int) []meta.Command {
	var cmds []meta.Command
	var next meta.SetACLs
	size := 0
	take := func(to *[]meta.ACL, a meta.ACL) {
		const rest = 16 // bytes for the other fields and for the string lengths
		more := len(a.Name) + len(a.Principal) + len(a.Host) + rest
		if size > 0 && size+more > limit {
			cmds, next, size = append(cmds, next), meta.SetACLs{}, 0
		}
		*to = append(*to, a)
		size += more
	}
	for _, a := range remove {
		take(&next.Remove, a)
	}
	for _, a := range add {
		take(&next.Add, a)
	}
	return append(cmds, next)
}
