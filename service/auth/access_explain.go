package auth

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Decision explains whether and why a client has a permission.
type Decision struct {
	Allowed bool
	Rule    *meta.ACL // the deciding ACL, or nil
	Reason  string    // human-readable
}

// Explain evaluates a permission against the ACLs, as a cluster that denies by default would, even in a dry run.
func (g *Guard) Explain(id Identity, r Right) Decision {
	if g.super(id) {
		return Decision{Allowed: true, Reason: id.Principal + " is a super user"}
	}
	q := g.evaluatorFor(id)
	q.lenient = false
	v := q.decide(r)
	d := v.decision()
	if r.retriesOf != "" && v.rule.Type != kmsg.ACLResourceTypeTopic {
		d.Reason = "a retry topic needs " + r.Describe() + ": " + d.Reason
	}
	if r.kind == kafkaName && r.Type == kmsg.ACLResourceTypeTopic && r.Operation == kmsg.ACLOperationWrite && !v.allows() {
		name := r.resolve(q.img).queue
		if name.Name == "" {
			name = meta.QueueName{VHost: meta.DefaultVHost, Name: r.Name}
		}
		if g.ExplainPublish(id, name.VHost, "", name.Name).Allowed {
			d.Reason += "; AMQP clients may still publish to it, because a rule allows writing to " + DefaultExchange
		}
	}
	return d
}

// ExplainPublish is Explain for publishing a message without headers.
func (g *Guard) ExplainPublish(id Identity, vhost, exchange, key string) Decision {
	if g.super(id) {
		return Decision{Allowed: true, Reason: id.Principal + " is a super user"}
	}
	_, v := (&Publisher{strict: true}).decide(g, id, vhost, &message.Message{Exchange: exchange, RoutingKey: key})
	return v.decision()
}

func (v verdict) decision() Decision {
	d := Decision{Allowed: v.allows()}
	switch v.ground {
	case noRules:
		d.Reason = "there is no rule about it"
	case notAllowed:
		d.Reason = "there are rules about it, and none allows it"
	case outsideHome:
		d.Reason = "the user belongs to a virtual host, and this is outside of it"
	case deniedByRule:
		d.Rule, d.Reason = &v.rule, "this rule denies it, and no other rule can allow what one denies"
		if v.target != "" {
			d.Reason = "the message can reach " + v.target + ", and this rule denies writing there"
		}
	case allowedByRule:
		d.Rule, d.Reason = &v.rule, "this rule allows it"
	case allowedByPermission:
		d.Reason = "the user's permission in the virtual host allows it"
	case targetNotAllowed:
		d.Reason = "the message can reach " + v.target + " by the default exchange, and no rule allows that"
	case keyNotPermitted:
		d.Reason = "the user's topic permission does not match the routing key"
	case openToAll:
		d.Reason = "there is no rule about it, and allow.everyone.if.no.acl.found is true"
	case noResource:
		d.Reason = "direct reply-to needs no permission"
	}
	return d
}
