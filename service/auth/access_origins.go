package auth

import (
	"iter"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// maxOrigins limits how many prefixes are stripped from a derived queue name such as %DLQ%%DELAY%orders. No name is
// long enough to have more.
const maxOrigins = 64

// withOrigins yields a resource and, if that is a derived queue, each resource from which it inherits rules.
func (r resource) withOrigins(img *meta.Image) iter.Seq[resource] {
	return func(yield func(resource) bool) {
		for i, next := 0, r; i <= maxOrigins && yield(next); i++ {
			name, derived := topology.Origin(img, next.queue.VHost, next.queue.Name)
			if !derived {
				return
			}
			next = queueResource(img, meta.QueueName{VHost: next.queue.VHost, Name: name})
		}
	}
}

// eachACL calls visit with each name or prefix that has ACLs for the resource itself.
func (r resource) eachACL(acls *meta.ACLs, visit func(meta.ACLResource)) {
	for s := range acls.About(r.t, r.name) {
		visit(s)
	}
	if r.alias != "" {
		for s := range acls.About(r.t, r.alias) {
			visit(s)
		}
	}
}

// RulesOn returns the rules that apply to a topic or queue, including those that it inherits. As ACLs of another topic,
// they give that topic the same protection. t need not exist in img, and open is allow.everyone.if.no.acl.found.
func RulesOn(img *meta.Image, t *meta.Topic, open bool) map[meta.ACLRule]bool {
	rules, withAllowRules := map[meta.ACLRule]bool{}, true
	for from := range topicResource(t).withOrigins(img) {
		hasRules := false
		from.eachACL(img.ACLs, func(s meta.ACLResource) {
			for _, rule := range img.ACLs.ByResource[s] {
				hasRules = true
				if withAllowRules || !rule.Allow {
					rules[rule] = true
				}
			}
		})
		withAllowRules = withAllowRules && open && !hasRules
		eachOwnerACL(img, from.queue, func(s meta.ACLResource) {
			for _, rule := range img.ACLs.ByResource[s] {
				for op := kmsg.ACLOperationAll; op <= kmsg.ACLOperationAlterConfigs; op++ {
					if !rule.Allow && ownerOperation(s.Type, op) == rule.Operation {
						rules[meta.ACLRule{Principal: rule.Principal, Host: rule.Host, Operation: op}] = true
					}
				}
			}
		})
	}
	return rules
}
