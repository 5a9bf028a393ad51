package mirror

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// topicNames is a sorted list of the names of topics.
type topicNames []string

// coveredBy returns the first name to which an ACL applies, or "".
func (names topicNames) coveredBy(a meta.ACL) string {
	if a.Type != kmsg.ACLResourceTypeTopic || len(names) == 0 {
		return ""
	}
	if a.Name == "*" && !a.Prefixed {
		return names[0]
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
		if a.Allow && a.Principal != "User:*" && s.moved.coveredBy(a) != "" {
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
	scope := newACLScope(img, m, r, here, source)
	for _, key := range sortedKeys(source) {
		a := source[key]
		switch _, exists := here[key]; {
		case exists, r.homes.isEcho(m, key):
			p.own = r.homes.claim(p.own, m, key)
		case scope.isLocal(a):
			p.own = r.homes.claim(p.own, m, key)
			scope.report(r, a, "only the source has it")
		default:
			p.add, p.own = append(p.add, a), append(p.own, key)
		}
	}
	kept := map[string]bool{}
	for key, a := range here {
		switch _, stays := source[key]; {
		case stays:
		case !owns(m, key): // rule M13
			if !scope.isLocal(a) && r.config.CopiesACL(a.Name, a.Principal) {
				kept[seenInSource+key] = true
				r.leftOut = append(r.leftOut, r.homes.onlyHere(m, key, api.NoticeACL, a.String())...)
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
