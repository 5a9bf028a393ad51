package auth

// This file makes the authorization decision. Every protocol and `balsa acl explain` use evaluator.decide. See
// docs/design/security.md.

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// everybody is the wildcard principal.
const everybody = "User:*"

// evaluator authorizes one client that is not a super user, against one version of the metadata and settings.
type evaluator struct {
	g               *Guard
	img             *meta.Image
	principal, host string
	id              Identity
	home            string // see Identity.Home
	// direct has the client's user and the wildcards that cover it. Unused entries are empty.
	direct [3]string
	// memberships are the principals of the client's roles and groups.
	memberships []string
	open        bool // allow.everyone.if.no.acl.found
	lenient     bool // the client needs no allow rule, so only deny rules count
}

func (g *Guard) evaluatorFor(id Identity) evaluator {
	q := g.strictEvaluator(g.o.Image(), id)
	q.open = g.o.Config().AllowWithoutACL()
	q.lenient = !g.needsAllowRule(id)
	return q
}

// strictEvaluator returns an evaluator for which only an allow rule grants a permission.
func (g *Guard) strictEvaluator(img *meta.Image, id Identity) evaluator {
	q := evaluator{g: g, img: img, id: id, principal: id.Principal, host: id.Host, home: id.Home()}
	q.direct = g.principalsOf(img, id)
	q.memberships = g.membershipsOf(img, id)
	return q
}

// principalsOf returns evaluator.direct.
func (g *Guard) principalsOf(img *meta.Image, id Identity) [3]string {
	all := [3]string{id.Principal, everybody}
	if home := id.Home(); home != meta.DefaultVHost {
		all[2] = g.granted.of(img.ACLs).wildcards[home]
	}
	return all
}

// ground is the reason for a verdict.
type ground uint8

const (
	noRules          ground = iota // the resource has no ACLs
	notAllowed                     // the resource has ACLs, but none allows the operation
	keyNotPermitted                // a topic permission does not match the routing key
	targetNotAllowed               // a message could reach verdict.target by a detour, and no rule allows that
	outsideHome                    // the client is a member of a team that does not own the resource
	deniedByRule                   // verdict.rule denies the operation
	// The following grounds allow the operation.
	allowedByRule       // verdict.rule allows the operation
	allowedByPermission // an imported permission allows the operation
	openToAll           // the resource has no ACLs, and allow.everyone.if.no.acl.found is true
	noResource          // the name belongs to direct reply-to, which stores nothing
)

// verdict is a decision with its reason.
type verdict struct {
	ground ground
	rule   meta.ACL // for deniedByRule and allowedByRule
	// target names the resource that the rule applies to, if that is not the requested resource but a queue to which a
	// message could be routed.
	target string
}

func (v verdict) allows() bool { return v.ground >= allowedByRule }
func (v verdict) denies() bool { return v.ground >= targetNotAllowed && !v.allows() }

// decide evaluates one permission. A deny rule always wins.
func (q evaluator) decide(r Right) verdict {
	res := q.asShared(r, r.resolve(q.img))
	if q.isOutside(res) {
		return verdict{ground: outsideHome}
	}
	if r.kind == queueName && res.topic == nil && isReplyName(r) {
		return verdict{ground: noResource}
	}
	var v verdict
	if r.kind == exchangeName && r.Name == DefaultExchange && r.Operation == kmsg.ACLOperationWrite {
		v = q.onDefaultExchange(r.vhost)
	} else {
		v = q.onResource(r.Operation, res)
	}
	if v.denies() {
		return v
	}
	if res.kind != "" && v.ground != allowedByRule {
		v = q.byPermission(r, res, v)
	}
	if r.retriesOf != "" {
		v = q.decide(r.onOwnGroup())
	}
	if r.direct {
		x := q.onDefaultExchange(r.vhost)
		if x.denies() || (x.allows() && !v.allows() && (!q.img.HasScopes() || !res.isForeign(q.img))) {
			v = x
		}
	}
	if r.binds && r.Operation == kmsg.ACLOperationRead {
		if p, applies := q.topicPermission(r.vhost, r.Name); applies && !p.read.matches(r.key) {
			return verdict{ground: keyNotPermitted}
		}
	}
	if !v.allows() && !v.denies() && r.retriesOf == "" {
		if c := q.byCluster(r, res); c.allows() {
			v = c
		}
	}
	if q.lenient && !v.allows() && !v.denies() {
		v.ground = openToAll
	}
	// For a message that is published directly to a queue, Publisher checks the further destinations, because they
	// depend on the message.
	if v.allows() && r.Operation == kmsg.ACLOperationWrite && !r.direct {
		if further := q.beyond(r, res); further.denies() {
			return further
		}
	}
	return v
}

// isReplyName reports whether r concerns one of the pseudo-queues of direct reply-to, and an operation that its clients
// need there.
func isReplyName(r Right) bool {
	if r.Name == queue.ReplyTo {
		return r.Operation != kmsg.ACLOperationWrite
	}
	return r.Operation == kmsg.ACLOperationDescribe && rpc.IsMailbox(r.Name)
}

// byCluster returns the verdict of the ACLs on the cluster resource. They can grant some operations on every topic,
// queue and exchange. Those on a team's cluster resource do the same in its virtual host.
func (q evaluator) byCluster(r Right, res resource) verdict {
	if vhost := res.vhost(q.img); vhost != q.home && q.img.ACLs.HasQualified(vhost) {
		if v := q.byClusterOf(vhost, r); v.allows() {
			return v
		}
	}
	return q.byClusterOf(q.home, r)
}

func (q evaluator) byClusterOf(vhost string, r Right) verdict {
	cluster := resource{t: kmsg.ACLResourceTypeCluster, name: meta.Qualify(vhost, ClusterName)}
	switch {
	case r.Type == kmsg.ACLResourceTypeCluster && r.Name != cluster.name:
		return q.onResource(r.Operation, cluster)
	case r.Type != kmsg.ACLResourceTypeTopic || r.contents:
	case r.Operation == kmsg.ACLOperationCreate || r.Operation == kmsg.ACLOperationDelete:
		return q.onResource(r.Operation, cluster)
	case r.administrative:
		if v := q.onResource(kmsg.ACLOperationAlter, cluster); v.ground == allowedByRule {
			return v
		}
	}
	return verdict{}
}

// onResource applies a resource's ACLs. A derived queue, such as %DLQ%orders, also inherits the deny rules of its
// origin, the queue orders. If the derived queue has no ACLs and allow.everyone.if.no.acl.found is set, the origin's
// verdict applies. The deny rules of a group that owns the queue, or one of its origins, apply too.
func (q evaluator) onResource(op kmsg.ACLOperation, res resource) verdict {
	v := verdict{ground: openToAll}
	for from, more := res, true; more; from, more = from.origin(q.img) {
		if owner := q.onOwner(op, from.queue); owner.denies() {
			return owner
		}
		if own := q.onNames(op, from); own.denies() || v.ground == openToAll {
			v = own
		}
		if v.denies() {
			break
		}
	}
	return v
}

// onNames applies the ACLs of a resource itself.
func (q evaluator) onNames(op kmsg.ACLOperation, res resource) verdict {
	// A RocketMQ group's queues hold copies of the messages of any topic. A client that is denied a topic therefore
	// needs a rule that names such a queue.
	needsOwnRule := op == kmsg.ACLOperationRead && hasOwner(q.img, res.queue) && q.hasReadDenials()

	var v verdict
	res.eachACL(q.img, func(s meta.ACLResource, onlyDeny bool) {
		before := v
		q.applyACLs(&v, op, s)
		switch {
		case v.denies():
		case onlyDeny:
			v = before
		case needsOwnRule && v.allows() && !before.allows() && !namesOwner(s):
			v = verdict{ground: notAllowed}
		}
	})
	// What has a qualifier is open only to the members of its team.
	if v.ground == noRules && q.open && (res.kind != "" || res.vhost(q.img) == q.home) {
		v.ground = openToAll
	}
	return v
}

// onDefaultExchange evaluates Write on the default exchange, which reaches all queues of a virtual host. Only an
// explicit ACL can grant this permission. A prefix that matches amq.default only by accident, such as "a", is ignored.
func (q evaluator) onDefaultExchange(vhost string) verdict {
	v := verdict{ground: notAllowed}
	res := OnExchange(kmsg.ACLOperationWrite, vhost, "").resolve(q.img)
	res.eachACL(q.img, func(s meta.ACLResource, _ bool) {
		if !s.Prefixed || !matchesByAccident(s, vhost) {
			q.applyACLs(&v, kmsg.ACLOperationWrite, s)
		}
	})
	return v
}

// matchesByAccident reports whether a prefix of amq.default ends within "amq.".
func matchesByAccident(s meta.ACLResource, vhost string) bool {
	length := len(s.Name) - len(meta.QueueName{VHost: vhost}.Resource())
	if scope, ok := s.Scope(); ok {
		length = len(scope.Name)
	}
	return length > 0 && length < len("amq.")
}

// applyACLs adds the ACLs of one name or prefix to a verdict.
func (q evaluator) applyACLs(v *verdict, op kmsg.ACLOperation, s meta.ACLResource) {
	if q.img.ACLs == nil || v.denies() {
		return
	}
	rules := q.img.ACLs.ByResource.Get(s)
	if len(rules) > 0 && v.ground == noRules {
		v.ground = notAllowed
	}
	for principal := range q.principals {
		for _, r := range rulesFor(rules, principal) {
			switch {
			case !hostMatches(r.Host, q.host):
			case !r.Allow && (r.Operation == op || r.Operation == kmsg.ACLOperationAll):
				*v = verdict{ground: deniedByRule, rule: meta.ACL{ACLResource: s, ACLRule: r}}
				return
			case r.Allow && implied(r.Operation).Has(op) && !v.allows():
				*v = verdict{ground: allowedByRule, rule: meta.ACL{ACLResource: s, ACLRule: r}}
			}
		}
	}
}

// rulesFor returns the rules for one principal. The list must be sorted by principal.
func rulesFor(rules []meta.ACLRule, principal string) []meta.ACLRule {
	from, _ := slices.BinarySearchFunc(rules, principal, func(r meta.ACLRule, p string) int { return strings.Compare(r.Principal, p) })
	to := from
	for to < len(rules) && rules[to].Principal == principal {
		to++
	}
	return rules[from:to]
}

// hostMatches reports whether the host of a rule, which is "*", an address or a CIDR range, covers the address of a client.
func hostMatches(rule, host string) bool {
	if rule == "*" || rule == host {
		return true
	}
	if !strings.Contains(rule, "/") {
		return false
	}
	network, err := netip.ParsePrefix(rule)
	if err != nil {
		return false // older versions did not validate the host
	}
	address, err := netip.ParseAddr(host)
	return err == nil && network.Contains(address.WithZone(""))
}
