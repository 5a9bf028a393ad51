package mirror

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

func aclKey(a meta.ACL) string {
	numbers := fmt.Sprintf("%d %d %t %t", a.Type, a.Operation, a.Prefixed, a.Allow)
	return ownedKey(ownedACL, a.Name, a.Principal, a.Host, numbers)
}

// aclSet holds ACLs by their keys.
type aclSet map[string]meta.ACL

func aclsOf(img *meta.Image) aclSet {
	all := aclSet{}
	for _, a := range img.AllACLs() {
		all[aclKey(a)] = a
	}
	return all
}

// errNoACLs is wrapped by the error for a source that does not show its ACLs.
var errNoACLs = errors.New("the source's ACLs cannot be read")

// acls returns the ACLs that the mirror selects, and notices for those that Balsa cannot enforce. The set is nil if
// the source has no authorizer.
func (s *source) acls(ctx context.Context, m *config.Mirror) (acls aclSet, leftOut []api.MirrorNotice, err error) {
	if !s.listsACLs {
		return nil, nil, fmt.Errorf("%w, because it does not support DescribeAcls. Create the ACLs in this cluster, and "+
			"set %s to an empty value", errNoACLs, config.MirrorACLInclude)
	}
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	answer, err := s.askAny(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	resp := answer.(*kmsg.DescribeACLsResponse)
	switch code := resp.ErrorCode; {
	case code == kerr.SecurityDisabled.Code && s.balsa: // Balsa gives this answer only if it has no ACLs
	case code == kerr.SecurityDisabled.Code:
		return nil, nil, nil
	case code != 0:
		return nil, nil, fmt.Errorf("%w; its user needs DESCRIBE on the cluster: %w", errNoACLs, kerr.ErrorForCode(code))
	}
	acls = aclSet{}
	for _, r := range resp.Resources {
		resource := meta.ACLResource{
			Type: r.ResourceType, Name: r.ResourceName, Prefixed: r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed,
		}
		for _, rule := range r.ACLs {
			if !m.CopiesACL(r.ResourceName, rule.Principal) {
				continue
			}
			a := meta.ACL{ACLResource: resource, ACLRule: meta.ACLRule{
				Principal: rule.Principal, Host: rule.Host, Operation: rule.Operation,
				Allow: rule.PermissionType == kmsg.ACLPermissionTypeAllow,
			}}
			if err := a.CheckNew(); err != nil {
				leftOut = append(leftOut, api.MirrorNotice{Kind: "acl", Name: a.String(), Reason: err.Error()})
				continue
			}
			acls[aclKey(a)] = a
		}
	}
	return acls, leftOut, nil
}

// readACLs sets r.acls, unless the mirror does not copy ACLs.
func (w *worker) readACLs(ctx context.Context, r *round) error {
	if !r.config.CopiesACLs() {
		return nil
	}
	acls, leftOut, err := w.source.acls(ctx, r.config)
	if errors.Is(err, errNoACLs) {
		r.leaveOut("acl", "*", err.Error())
		return nil
	}
	r.acls, r.leftOut = acls, append(r.leftOut, leftOut...)
	return err
}

// copyACLs adds the source's ACLs, and removes those that the mirror owns and the source no longer has (rule M13).
// The mirror records an ACL as its own before it adds the ACL, so that an interruption leaves no ACL behind for ever.
func (w *worker) copyACLs(ctx context.Context, r *round) error {
	img := w.node.Image()
	m := w.mirror(img)
	if r.acls == nil || m == nil || m.Paused || !m.Phase.Copies() {
		return nil
	}
	p := planACLs(img, m, r)
	if err := w.setOwned(ctx, p.own, true); err != nil {
		return err
	}
	if len(p.add)+len(p.remove) > 0 {
		if err := w.node.Admin.ChangeACLs(ctx, p.remove, p.add); err != nil {
			return fmt.Errorf("copying ACLs: %w", err)
		}
		w.log.Info("security", "audit", "change", "api", "mirror", "what",
			fmt.Sprintf("added %d and removed %d ACLs", len(p.add), len(p.remove)))
	}
	return w.setOwned(ctx, p.gone, false)
}
