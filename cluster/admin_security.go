package cluster

import (
	"context"
	"crypto/rand"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// aclBytes limits the total size of the ACLs in one command. Large commands need fewer syncs, but each must fit into
// meta.MaxCommand.
const aclBytes = meta.MaxCommand / 2

// ChangeUsers changes credentials atomically. It returns when the change is in effect on every broker.
func (ad *Admin) ChangeUsers(ctx context.Context, changes []meta.UserChange) error {
	img := ad.metadata.Image()
	if err := img.NeedsSecurityLevel(); err != nil {
		return err // an older controller could not read the command
	}
	for _, c := range changes {
		if err := img.CheckUserLevel(c); err != nil {
			return err
		}
	}
	cmd := meta.SetUsers{Changes: changes}
	if img.Users == nil {
		cmd.Secret = rand.Text()
	}
	return ad.lease.ChangeEverywhere(ctx, cmd)
}

// ChangeACLs removes ACLs and then adds others. A change of up to aclBytes is atomic. It returns when the change is in
// effect on every broker.
func (ad *Admin) ChangeACLs(ctx context.Context, remove, add []meta.ACL) error {
	if err := ad.metadata.Image().NeedsSecurityLevel(); err != nil {
		return err
	}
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
