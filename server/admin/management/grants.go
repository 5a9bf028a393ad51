package management

import (
	"context"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/gateway"
)

func ruleFor(user string, op kmsg.ACLOperation, allow bool) meta.ACLRule {
	return meta.ACLRule{Principal: "User:" + user, Host: "*", Operation: op, Allow: allow}
}

// aclChange collects the ACLs that a change of a user adds or removes. The caller must hold handlers.changingACLs from
// creating the aclChange until it is committed.
type aclChange struct {
	img         *meta.Image
	remove, add []meta.ACL
}

func newACLChange(img *meta.Image) *aclChange { return &aclChange{img: img} }

func (c *aclChange) exists(rule meta.ACL) bool { return c.img.ACLs.Has(rule) }

// commit stores the part of a change that differs from the metadata.
func (c *aclChange) commit(ctx context.Context, admin *gateway.Admin) error {
	remove := slices.DeleteFunc(slices.Clone(c.remove), func(rule meta.ACL) bool { return !c.exists(rule) })
	add := slices.DeleteFunc(slices.Clone(c.add), c.exists)
	if len(remove)+len(add) == 0 {
		return nil
	}
	return admin.ReplaceACLs(ctx, remove, add)
}

// revokeAll removes every allow rule and every permission of a user. The caller holds changingACLs.
func (a *handlers) revokeAll(r *http.Request, user string) error {
	c := newACLChange(a.Node.Image())
	rules, parameters := c.img.Revocation(user)
	c.remove = rules
	if err := c.commit(r.Context(), adminOf(r.Context())); err != nil {
		return err
	}
	return a.setParameters(r.Context(), parameters...)
}
