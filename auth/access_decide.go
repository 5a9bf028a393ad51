package auth

// The authorization decision. Every protocol and `balsa acl explain` end in inquiry.decide. docs/design/security.md has the reasons.

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue"
	"github.com/balsa-broker/balsa/queue/rpc"
	"github.com/balsa-broker/balsa/queue/topology"
)

// everybody is the principal of rules for all users.
const everybody = "User:*"

// inquiry decides for one client who is not a super user, on one version of the metadata and the settings.
type inquiry struct {
	g               *Guard
	img             *meta.Image
	principal, host string
	open            bool // allow.everyone.if.no.acl.found
}

func (g *Guard) inquire(id Identity) inquiry {
	return inquiry{g: g, img: g.o.Image(), principal: id.Principal, host: id.Host, open: g.o.Config().AllowWithoutACL()}
}

// ground is the reason for a decision.
type ground uint8

const (
	noRules      ground = iota // no rule is about the resource
	notAllowed                 // rules are about the resource, and none allows the operation
	deniedByRule               // verdict.rule denies it
	// The following grounds allow the operation.
	allowedByRule // verdict.rule allows it
	openToAll     // no rule is about the resource, and allow.everyone.if.no.acl.found is true
	noResource    // the name belongs to direct reply-to, which stores nothing
)

// verdict is a decision with its reason.
type verdict struct {
	ground ground
	rule   meta.ACL // for deniedByRule and allowedByRule
	// target is set if the rule is about another resource than the one that was asked for: a message could reach that one.
	target string
}

func (v verdict) allows() bool { return v.ground >= allowedByRule }
func (v verdict) denies() bool { return v.ground == deniedByRule }

// decide makes the decision on one permission. A deny rule is looked for first, and nothing overrides it.
func (q inquiry) decide(r Right) verdict {
	res := r.resolve(q.img)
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
	if r.direct {
		if x := q.onDefaultExchange(r.vhost); x.denies() || (x.allows() && !v.allows()) {
			v = x
		}
	}
	if !v.allows() && !v.denies() {
		if c := q.byCluster(r); c.allows() {
			v = c
		}
	}
	// The targets of a published message are checked with the message itself.
	if v.allows() && r.Operation == kmsg.ACLOperationWrite && !r.direct {
		if further := q.beyond(r, res); further.denies() {
			return further
		}
	}
	return v
}

// isReplyName reports whether a permission is one that direct reply-to clients need for names that are no queues.
func isReplyName(r Right) bool {
	if r.Name == queue.ReplyTo {
		return r.Operation != kmsg.ACLOperationWrite
	}
	return r.Operation == kmsg.ACLOperationDescribe && rpc.IsMailbox(r.Name)
}

// byCluster returns what the rules about the cluster grant for a topic, a queue or an exchange.
func (q inquiry) byCluster(r Right) verdict {
	cluster := resource{t: kmsg.ACLResourceTypeCluster, name: ClusterName}
	switch {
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

// maxOrigins bounds a chain such as %DLQ%%DELAY%orders. No name is long enough for more prefixes.
const maxOrigins = 64

// onResource applies the rules of a resource. A derived queue is also subject to the deny rules of its origin, and is open to everybody
// only as far as its origin is.
func (q inquiry) onResource(op kmsg.ACLOperation, res resource) verdict {
	v := q.onNames(op, res)
	for range maxOrigins {
		name, derived := topology.Origin(q.img, res.queue.VHost, res.queue.Name)
		if !derived || v.denies() {
			break
		}
		res = queueResource(q.img, meta.QueueName{VHost: res.queue.VHost, Name: name})
		if origin := q.onNames(op, res); origin.denies() || v.ground == openToAll {
			v = origin
		}
	}
	return v
}

// onNames applies the rules under all names of a resource, as one set.
func (q inquiry) onNames(op kmsg.ACLOperation, res resource) verdict {
	var v verdict
	for s := range q.img.ACLs.About(res.t, res.name) {
		q.weigh(&v, op, s)
	}
	if res.alias != "" {
		for s := range q.img.ACLs.About(res.t, res.alias) {
			q.weigh(&v, op, s)
		}
	}
	if v.ground == noRules && q.open {
		v.ground = openToAll
	}
	return v
}

// onDefaultExchange decides on Write to the default exchange, which stands for all queues of a virtual host. Only a rule can grant
// that. A prefix that merely happens to match, such as "a", is not about the default exchange.
func (q inquiry) onDefaultExchange(vhost string) verdict {
	name := meta.QueueName{VHost: vhost, Name: DefaultExchange}.Resource()
	start := len(name) - len(DefaultExchange)
	v := verdict{ground: notAllowed}
	for s := range q.img.ACLs.About(kmsg.ACLResourceTypeTopic, name) {
		if accidental := s.Prefixed && len(s.Name) > start && len(s.Name) < start+len("amq."); !accidental {
			q.weigh(&v, kmsg.ACLOperationWrite, s)
		}
	}
	return v
}

// weigh adds the rules about one name or prefix to a verdict.
func (q inquiry) weigh(v *verdict, op kmsg.ACLOperation, s meta.ACLResource) {
	if q.img.ACLs == nil || v.denies() {
		return
	}
	rules := q.img.ACLs.ByResource[s]
	if len(rules) > 0 && v.ground == noRules {
		v.ground = notAllowed
	}
	for _, principal := range [...]string{q.principal, everybody} {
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

// rulesFor returns the rules of a sorted list that name a principal.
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
		return false // older versions stored any text
	}
	address, err := netip.ParseAddr(host)
	return err == nil && network.Contains(address.WithZone(""))
}
