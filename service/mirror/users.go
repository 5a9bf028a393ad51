package mirror

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// keepMovedUsers takes the users of moved applications out of the deletions, with their quotas and parameters (rule
// M15). A user that may also use a copy, or change the cluster, is still deleted.
func (p *definitionPlan) keepMovedUsers(img *meta.Image, m *meta.Mirror, r *round) {
	if len(p.gone) == 0 {
		return
	}
	here := aclsOf(img)
	moved := newACLScope(img, m, r, here, here).movedUsers
	for _, a := range here {
		harmless := a.Operation == kmsg.ACLOperationIdempotentWrite || a.Operation == kmsg.ACLOperationDescribe
		if a.Allow && a.Type == kmsg.ACLResourceTypeCluster && !harmless {
			delete(moved, a.Principal)
		}
	}
	gone, kept := map[string]bool{}, map[string]bool{}
	for _, key := range p.gone {
		gone[key] = true
	}
	for _, d := range p.remove {
		if user := d.owner(); gone[d.key] && gone[userKey(user)] && moved["User:"+user] {
			kept[d.key] = true
			p.leaveOut(d.name, "the source has deleted the user, but its topics have moved to this cluster. "+
				"To revoke it, delete it here too")
		}
	}
	p.remove = slices.DeleteFunc(p.remove, func(d definition) bool { return kept[d.key] })
	p.gone = slices.DeleteFunc(p.gone, func(key string) bool { return kept[key] })
}

// owner returns the user that a definition creates or applies to, or "".
func (d definition) owner() string {
	switch c := d.create.(type) {
	case meta.SetUsers:
		return c.Changes[0].Name
	case meta.SetClientQuotas:
		return c.Entity.User.Name
	}
	return d.user
}

// signingUsers returns the users that have a secret for RocketMQ clients.
func signingUsers(img *meta.Image) (names []string) {
	if img.Users == nil {
		return nil
	}
	return slices.DeleteFunc(sortedKeys(img.Users.ByName), func(u string) bool { return len(img.SigningSecret(u)) == 0 })
}

// secretGaps returns a notice for each user that has such a secret only in the source.
func secretGaps(img *meta.Image, source *api.MirrorDefinitions) (notices []api.MirrorNotice) {
	for _, user := range source.SigningUsers {
		if len(img.SigningSecret(user)) == 0 {
			notices = append(notices, api.MirrorNotice{
				Kind: api.NoticeSecret, Name: user,
				Reason: "the user's RocketMQ clients cannot connect until you set the same secret with `balsa user secret`",
			})
		}
	}
	return notices
}
