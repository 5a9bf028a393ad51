package management

import (
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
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

// commit stores a change. It writes an audit line for each rule, as the Kafka API does.
func (a *handlers) commit(r *http.Request, c *aclChange) error {
	remove := slices.DeleteFunc(c.remove, func(rule meta.ACL) bool { return !c.exists(rule) })
	add := slices.DeleteFunc(c.add, c.exists)
	if len(remove)+len(add) == 0 {
		return nil
	}
	if err := a.Node.Admin.ChangeACLs(r.Context(), remove, add); err != nil {
		return err
	}
	for _, rule := range remove {
		a.audit(r, "removed "+rule.String())
	}
	for _, rule := range add {
		a.audit(r, "added "+rule.String())
	}
	return nil
}

// revokeAll removes every allow rule and every permission of a user. The caller holds changingACLs.
func (a *handlers) revokeAll(r *http.Request, user string) error {
	c := newACLChange(a.Node.Image())
	rules, parameters := c.img.Revocation(user)
	c.remove = rules
	if err := a.commit(r, c); err != nil {
		return err
	}
	return a.setParameters(r.Context(), parameters...)
}
