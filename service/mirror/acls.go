package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
			a := meta.ACL{
				ACLResource: resource,
				Principal:   rule.Principal, Host: rule.Host, Operation: rule.Operation,
				Allow: rule.PermissionType == kmsg.ACLPermissionTypeAllow,
			}
			plain, translatable := s.names.plainACL(a, s.names.from)
			if !m.CopiesACL(byTopicName(plain).Name, plain.Principal) {
				continue
			}
			if !translatable {
				leftOut = append(leftOut, s.names.untranslatable(a)...)
				continue
			}
			a = s.names.localACL(plain)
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
	if err == nil {
		acls, err = w.source.migrateACLs(ctx, w.node.Image(), acls)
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
	if err := renamingOf(r.config).check(img); err != nil {
		return err // The virtual host was deleted during this round.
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

// topicNames is a sorted list of the names of topics.
type topicNames []string

// coveredBy returns the first name to which an ACL applies, or "".
func (names topicNames) coveredBy(a meta.ACL) string {
	if s, _ := a.Scope(); s.Kind == meta.ScopeVHost && s.VHost != meta.DefaultVHost { // it covers teams' topics too
		for _, name := range names {
			if owner := meta.QualifierOf(name); owner != meta.DefaultVHost && s.In(owner) {
				return name
			}
		}
	}
	a = byTopicName(a)
	if a.Type != kmsg.ACLResourceTypeTopic {
		return ""
	}
	if a.Name == "*" && !a.Prefixed {
		for _, name := range names {
			if meta.QualifierOf(name) == meta.DefaultVHost {
				return name
			}
		}
		return ""
	}
	at, found := slices.BinarySearch(names, a.Name)
	if found || (a.Prefixed && at < len(names) && strings.HasPrefix(names[at], a.Name)) {
		return names[at]
	}
	return ""
}

// aclScope knows which cluster controls an ACL: the one in which clients write to its topics (rule M15).
type aclScope struct {
	followed topicNames // the selected topics that have not moved
	moved    topicNames // promoted from this source
	stayed   topicNames // this cluster's topics that a reversal did not move
	// movedUsers holds the principals that may use a moved topic here, and no followed topic in the source.
	movedUsers map[string]bool
}

func newACLScope(img *meta.Image, m *meta.Mirror, r *round, here, source aclSet) aclScope {
	s := aclScope{movedUsers: map[string]bool{}}
	for t := range img.Topics() { // in the order of their names
		switch {
		case t.Internal || t.Mirrored():
		case t.Mirror != nil && t.Mirror.Stopped != "" && !r.hasLeft(m, t.Name): // the kept copy of a deleted topic
		case t.Mirror != nil && sameSource(img.Mirror(t.Mirror.Name), m):
			s.moved = append(s.moved, t.Name)
		case r.homes.reversed && !r.config.CopiesTopic(t.Name):
			s.stayed = append(s.stayed, t.Name)
		}
	}
	for name := range r.source {
		if r.hasLeft(m, name) && (img.Topic(name) == nil || img.Topic(name).Mirror == nil) { // deleted since
			s.moved = append(s.moved, name)
		}
	}
	if slices.Sort(s.moved); len(s.moved)+len(s.stayed) == 0 {
		return s
	}
	for _, name := range sortedKeys(r.source) {
		if _, moved := slices.BinarySearch(s.moved, name); !moved && r.selects(name) {
			s.followed = append(s.followed, name)
		}
	}
	for _, a := range here {
		if a.Allow && meta.LocalPrincipal(a.Principal) != "User:*" && s.moved.coveredBy(a) != "" {
			s.movedUsers[a.Principal] = true
		}
	}
	for _, a := range source {
		if a.Allow && s.followed.coveredBy(a) != "" {
			delete(s.movedUsers, a.Principal)
		}
	}
	return s
}

func sameSource(other, m *meta.Mirror) bool {
	return other != nil && other.SourceClusterID == m.SourceClusterID
}

// isLocal reports whether the source no longer controls an ACL.
func (s *aclScope) isLocal(a meta.ACL) bool {
	if a.Type == kmsg.ACLResourceTypeGroup || a.Type == kmsg.ACLResourceTypeTransactionalId {
		return s.movedUsers[a.Principal]
	}
	return s.moved.coveredBy(a) != "" || (s.stayed.coveredBy(a) != "" && s.followed.coveredBy(a) == "")
}

// aclPlan holds the changes that bring the local ACLs up to date.
type aclPlan struct {
	add, remove []meta.ACL
	own, gone   []string // the keys to record before the change, and to remove after it
}

// planACLs compares the ACLs of both clusters, and reports the differences that will remain to the round.
func planACLs(img *meta.Image, m *meta.Mirror, r *round) (p aclPlan) {
	here, source := aclsOf(img), r.acls
	scope, reach := newACLScope(img, m, r, here, source), r.reach(img, m)
	for _, key := range sortedKeys(source) {
		a := source[key]
		switch _, exists := here[key]; {
		case exists, r.homes.isEcho(m, key):
			p.own = r.homes.claim(p.own, m, key)
			if !exists && r.homes.staysInSource(key) {
				r.leaveOut(api.NoticeACL, a.String(), deletedAtHome)
			}
		case scope.isLocal(a):
			p.own = r.homes.claim(p.own, m, key)
			scope.report(r, a, "only the source has it")
		case reach.admits(r, a):
			p.add, p.own = append(p.add, a), append(p.own, key)
		}
	}
	kept := map[string]bool{}
	for key, a := range here {
		switch _, stays := source[key]; {
		case stays:
		case !owns(m, key): // rule M13
			if scope.isLocal(a) || !selectsACL(r.config, a) {
				continue
			}
			kept[seenInSource+key] = true
			if r.balsa || owns(m, seenInSource+key) {
				r.leftOut = append(r.leftOut, revoked(a.String(), onlyHere))
			}
		case scope.isLocal(a):
			kept[key] = true
			scope.report(r, a, "the source has removed it")
		default:
			p.remove = append(p.remove, a)
		}
	}
	p.gone = slices.DeleteFunc(unwanted(m, ownedACL, source), func(key string) bool { return kept[key] })
	return p
}

// report names a difference in a local ACL. If the ACL also covers a followed topic, the operator must decide.
func (s *aclScope) report(r *round, a meta.ACL, difference string) {
	if followed := s.followed.coveredBy(a); followed != "" {
		r.leaveOut(api.NoticeACLConflict, a.String(), fmt.Sprintf("%s, but it covers both the copy %s and the "+
			"promoted topic %s. Make the same change in this cluster, or replace it with narrower ACLs",
			difference, followed, s.moved.coveredBy(a)))
		return
	}
	r.leaveOut(api.NoticeACL, a.String(), difference+", but this cluster controls the ACLs of its own applications")
}
