package auth

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// MayEnter reports whether a client has any permission in a virtual host. It logs nothing.
func (g *Guard) MayEnter(id Identity, vhost string) bool {
	if g.Everything(id) {
		return true
	}
	q := g.evaluatorFor(id)
	if q.home != meta.DefaultVHost {
		return vhost == q.home && !IsSuspended(q.img, vhost)
	}
	if q.open || q.lenient || g.permitted.of(q.img).byVHost[vhost][id.Principal] != nil {
		return true
	}

	// These operations on the cluster apply in every virtual host.
	wide := [...]kmsg.ACLOperation{kmsg.ACLOperationCreate, kmsg.ACLOperationDelete}
	for _, op := range wide {
		if q.decide(OnCluster(op)).allows() {
			return true
		}
	}

	index := g.granted.of(q.img.ACLs)
	for principal := range q.principals {
		for _, s := range index.byPrincipal[principal] {
			if !q.reaches(s, vhost) {
				continue
			}
			for _, rule := range rulesFor(q.img.ACLs.ByResource.Get(s.ACLResource), principal) {
				if rule.Allow && hostMatches(rule.Host, id.Host) {
					return true
				}
			}
		}
	}
	return false
}

// reaches reports whether the rules for a resource pattern can apply to something in a virtual host.
func (q evaluator) reaches(s grantedResource, vhost string) bool {
	switch {
	case s.scope.Kind != "":
		return s.scope.In(vhost)
	case q.img.VHostOfName(s.Name) != meta.DefaultVHost:
		return meta.QualifierOf(s.Name) == vhost
	case s.Type != kmsg.ACLResourceTypeTopic:
		return false
	case vhost == meta.DefaultVHost:
		return true
	}

	// Its clients see the topics whose names begin with its own. A wider rule is not about this virtual host.
	prefix := meta.QueueName{VHost: vhost}.Resource()
	encloses := s.Name == "*" || (s.Prefixed && strings.HasPrefix(prefix, s.Name))
	return strings.HasPrefix(s.Name, prefix) || (encloses && !q.img.HasScopes())
}
