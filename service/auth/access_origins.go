package auth

import (
	"iter"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// maxOrigins limits how many prefixes are stripped from a derived queue name such as %DLQ%%DELAY%orders. No name is
// long enough to have more.
const maxOrigins = 64

// withOrigins yields a resource and, if that is a derived queue, each resource from which it inherits rules.
func (r resource) withOrigins(img *meta.Image) iter.Seq[resource] {
	return func(yield func(resource) bool) {
		for next, more := r, true; more && yield(next); {
			next, more = next.origin(img)
		}
	}
}

// origin returns the resource from which a derived queue inherits rules.
func (r resource) origin(img *meta.Image) (from resource, derived bool) {
	if !strings.HasPrefix(r.queue.Name, "%") { // no derived queue; most decisions end here
		return resource{}, false
	}
	name, derived := topology.Origin(img, r.queue.VHost, r.queue.Name)
	if !derived || r.depth >= maxOrigins {
		return resource{}, false
	}
	from = queueResource(img, meta.QueueName{VHost: r.queue.VHost, Name: name})
	from.depth = r.depth + 1
	return from, true
}

// isForeign reports whether a resource holds the messages of a protocol other than AMQP: a plain topic, a queue of
// RocketMQ, or a queue that is derived from either. Grants for all queues do not cover it.
func (r resource) isForeign(img *meta.Image) bool {
	// A derived queue outlasts its origin, and a client could declare it before the broker. Its name therefore decides.
	for from, more := r, true; more; from, more = from.origin(img) {
		name := from.queue.Name
		switch {
		case from.topic != nil && (from.topic.Queue == nil || from.topic.IsRocketMQStream()), hasOwner(img, from.queue):
			return true
		case from.queue.VHost == meta.DefaultVHost && strings.HasPrefix(name, options.FailedPrefix):
			return true
		case strings.HasPrefix(name, options.DelayPrefix):
			if target, _ := from.origin(img); target.topic == nil { // it may have been a plain topic
				return true
			}
		}
	}
	return false
}

// eachACL calls visit with each name or prefix that has ACLs for the resource itself. If onlyDeny is set, its allow
// rules do not apply.
func (r resource) eachACL(img *meta.Image, visit func(s meta.ACLResource, onlyDeny bool)) {
	if img.ACLs == nil {
		return
	}
	byName := func(name string) {
		for s := range img.ACLs.About(r.t, name) {
			visit(s, false)
		}
	}
	vhost := r.vhost(img)
	if r.kind == "" && vhost == meta.DefaultVHost {
		byName(r.name)
		return
	}
	if r.kind == "" {
		eachTeamACL(img, r.t, r.name, visit)
		eachWholeVHostACL(img, r, vhost, visit)
		return
	}
	if r.kind == meta.ScopeQueue && img.ACLs.HasQualified(vhost) {
		eachTeamACL(img, r.t, meta.Qualify(vhost, r.scoped.Name), visit)
	}

	// The queues of the default virtual host share their names with topics, so rules for topics cover them.
	amongTopics := r.kind == meta.ScopeQueue && r.scoped.VHost == meta.DefaultVHost
	if img.HasScopes() {
		if amongTopics {
			byName(r.scoped.Name)
		}
		if r.topic != nil && (!amongTopics || r.topic.Name != r.scoped.Name) {
			visit(meta.ACLResource{Type: r.t, Name: r.topic.Name}, true)
		}
	} else { // the rules have not been migrated yet
		name := r.scoped.Resource()
		byName(name)
		if r.topic != nil && r.topic.Name != name {
			byName(r.topic.Name)
		}
	}

	for s := range img.ACLs.InVHost(r.kind, r.scoped) {
		onlyDeny := strings.HasSuffix(s.Name, ":*") && r.isForeign(img)
		if onlyDeny && r.isOfTeam(img) {
			scope, _ := s.Scope()
			onlyDeny = scope.Kind != meta.ScopeVHost
		}
		visit(s, onlyDeny)
	}
}

// RuleResource returns the resource pattern of the rules for exactly one topic or queue.
func RuleResource(img *meta.Image, t *meta.Topic) meta.ACLResource {
	// A scope for the name * would cover every queue.
	q := t.Queue
	if q == nil || !img.HasScopes() || q.Name == "*" || (q.VHost == meta.DefaultVHost && q.Name == t.Name) {
		return meta.ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: t.Name}
	}
	return meta.Scope{Kind: meta.ScopeQueue, VHost: t.Queue.VHost, Name: t.Queue.Name}.Resource()
}

// RulesOn returns the rules that apply to a topic or queue, including those that it inherits. As ACLs of another topic,
// they give that topic the same protection. t need not exist in img, and open is allow.everyone.if.no.acl.found.
func RulesOn(img *meta.Image, t *meta.Topic, open bool) map[meta.ACLRule]bool {
	rules, withAllowRules := map[meta.ACLRule]bool{}, true
	for from := range topicResource(t).withOrigins(img) {
		hasRules := false
		from.eachACL(img, func(s meta.ACLResource, onlyDeny bool) {
			for _, rule := range img.ACLs.ByResource.Get(s) {
				hasRules = hasRules || !onlyDeny
				if (withAllowRules && !onlyDeny) || !rule.Allow {
					rules[rule] = true
				}
			}
		})
		withAllowRules = withAllowRules && open && !hasRules
		eachOwnerACL(img, from.queue, func(s meta.ACLResource) {
			for _, rule := range img.ACLs.ByResource.Get(s) {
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
