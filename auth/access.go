package auth

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Operations is a set of operations: bit 1<<op for each, as Kafka's "authorised operations".
type Operations uint32

// Has says whether op is in the set.
func (o Operations) Has(op kmsg.ACLOperation) bool { return o&(1<<op) != 0 }

// all operations that there are, but for ALL itself.
const all = Operations(1<<(kmsg.ACLOperationDescribeTokens+1) - 1<<kmsg.ACLOperationRead)

// ClusterName is the name of the only resource of type Cluster.
const ClusterName = "kafka-cluster"

// implied are the operations that an ALLOW rule for op allows.
func implied(op kmsg.ACLOperation) Operations {
	o := Operations(1) << op
	switch op {
	case kmsg.ACLOperationAll:
		return all
	case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter:
		o |= 1 << kmsg.ACLOperationDescribe
	case kmsg.ACLOperationAlterConfigs:
		o |= 1 << kmsg.ACLOperationDescribeConfigs
	}
	return o
}

// Everything says that this client may do everything: nobody checks, it is an operator, or it is a super user.
func (g *Guard) Everything(id Identity) bool {
	on, dryRun := g.o.Config().Authorizer()
	return !on || dryRun || g.super(id)
}

func (g *Guard) super(id Identity) bool {
	return id.Operator || slices.Contains(g.o.Config().SuperUsers(), id.Principal)
}

// State says whether there is an authorizer, whether it only logs, and how many users and ACLs the cluster has.
func (g *Guard) State() (on, dryRun bool, users, acls int) {
	img := g.o.Image()
	if img.Users != nil {
		users = len(img.Users.ByName)
	}
	if img.ACLs != nil {
		acls = img.ACLs.Count
	}
	on, dryRun = g.o.Config().Authorizer()
	return on, dryRun, users, acls
}

// Allowed returns what a client may do with a resource.
func (g *Guard) Allowed(id Identity, t kmsg.ACLResourceType, name string) Operations {
	if g.Everything(id) {
		return all
	}
	return g.byRules(id, t, name)
}

// Allows says whether a client may do one thing. Lists that leave out what a client may not see ask here.
func (g *Guard) Allows(id Identity, op kmsg.ACLOperation, t kmsg.ACLResourceType, name string) bool {
	return g.Allowed(id, t, name).Has(op)
}

// byRules returns what the ACLs allow. A DENY rule that fits wins over every ALLOW rule.
func (g *Guard) byRules(id Identity, t kmsg.ACLResourceType, name string) Operations {
	acls := g.o.Image().ACLs
	var v verdict
	for s := range acls.About(t, name) {
		v.weigh(acls.ByResource[s], id)
	}
	return g.decide(v)
}

func (g *Guard) decide(v verdict) Operations {
	if !v.found && g.o.Config().AllowWithoutACL() {
		return all
	}
	return v.allowed &^ v.denied
}

// everybody is the principal of rules for all users.
const everybody = "User:*"

// verdict gathers what rules say.
type verdict struct {
	allowed, denied Operations
	found           bool // there is a rule about the resource, whomever it is for
}

// weigh adds the rules about one resource.
func (v *verdict) weigh(rules []meta.ACLRule, id Identity) {
	if len(rules) > 0 {
		v.found = true
		v.take(rules, id.Principal, id.Host)
		v.take(rules, everybody, id.Host)
	}
}

func (v *verdict) take(rules []meta.ACLRule, principal, host string) {
	for _, r := range rulesFor(rules, principal) {
		switch {
		case r.Host != "*" && r.Host != host:
		case r.Allow:
			v.allowed |= implied(r.Operation)
		case r.Operation == kmsg.ACLOperationAll:
			v.denied = all
		default:
			v.denied |= 1 << r.Operation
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

// Decision is why a client may do something, or may not.
type Decision struct {
	Allowed bool
	Rule    *meta.ACL // the rule that decides; nil: none does
	Reason  string    // in words
}

// Explain says how a client's right is decided, also while the authorizer is off or in its dry run.
func (g *Guard) Explain(id Identity, op kmsg.ACLOperation, t kmsg.ACLResourceType, name string) Decision {
	if g.super(id) {
		return Decision{Allowed: true, Reason: id.Principal + " is a super user"}
	}
	acls := g.o.Image().ACLs
	var allowing *meta.ACL
	found := false
	for s := range acls.About(t, name) {
		rules := acls.ByResource[s]
		found = found || len(rules) > 0
		for _, principal := range []string{id.Principal, everybody} {
			for _, r := range rulesFor(rules, principal) {
				switch {
				case r.Host != "*" && r.Host != id.Host:
				case r.Allow && implied(r.Operation).Has(op):
					if allowing == nil {
						allowing = &meta.ACL{ACLResource: s, ACLRule: r}
					}
				case !r.Allow && (r.Operation == op || r.Operation == kmsg.ACLOperationAll):
					return Decision{Rule: &meta.ACL{ACLResource: s, ACLRule: r}, Reason: "this rule denies it, and no other rule can allow what one denies"}
				}
			}
		}
	}
	switch {
	case allowing != nil:
		return Decision{Allowed: true, Rule: allowing, Reason: "this rule allows it"}
	case found:
		return Decision{Reason: "there are rules about it, and none allows it"}
	case g.o.Config().AllowWithoutACL():
		return Decision{Allowed: true, Reason: "there is no rule about it, and allow.everyone.if.no.acl.found is true"}
	}
	return Decision{Reason: "there is no rule about it"}
}

// AllowsSome says whether a client may do something with at least one resource of a type. In the dry run it tells what the rules say: who asks goes on to
// Check, which logs the refusal.
func (g *Guard) AllowsSome(id Identity, op kmsg.ACLOperation, t kmsg.ACLResourceType) bool {
	return !g.Checks(id) || g.allowsSome(id, op, t)
}

func (g *Guard) allowsSome(id Identity, op kmsg.ACLOperation, t kmsg.ACLResourceType) bool {
	if g.byRulesForSome(id, t, "").Has(op) {
		return true
	}
	for _, principal := range []string{id.Principal, everybody} {
		for _, s := range g.granted.of(g.o.Image().ACLs, principal) {
			switch {
			case s.Type != t:
			case s.Prefixed && g.byRulesForSome(id, t, s.Name).Has(op), !s.Prefixed && g.byRules(id, t, s.Name).Has(op):
				return true
			}
		}
	}
	return false
}

// byRulesForSome is byRules for a name that begins with a prefix, and that no rule names: there is always one.
func (g *Guard) byRulesForSome(id Identity, t kmsg.ACLResourceType, prefix string) Operations {
	acls := g.o.Image().ACLs
	var v verdict
	for s := range acls.About(t, prefix) {
		if s.Prefixed || s.Name == "*" {
			v.weigh(acls.ByResource[s], id)
		}
	}
	return g.decide(v)
}

// granted knows the resources that have ALLOW rules for a principal. It is made when somebody first asks after a change of the ACLs.
type granted struct {
	mu  sync.Mutex // held while now is made, so that clients who come together do not all make it
	now atomic.Pointer[grants]
}

type grants struct {
	acls        *meta.ACLs
	byPrincipal map[string][]meta.ACLResource
}

func (g *granted) of(acls *meta.ACLs, principal string) []meta.ACLResource {
	if acls == nil {
		return nil
	}
	now := g.now.Load()
	if now == nil || now.acls != acls {
		g.mu.Lock()
		defer g.mu.Unlock()
		if now = g.now.Load(); now == nil || now.acls != acls {
			now = newGrants(acls)
			g.now.Store(now)
		}
	}
	return now.byPrincipal[principal]
}

func newGrants(acls *meta.ACLs) *grants {
	g := &grants{acls: acls, byPrincipal: map[string][]meta.ACLResource{}}
	for s, rules := range acls.ByResource {
		last := ""
		for _, r := range rules {
			if r.Allow && r.Principal != last {
				last = r.Principal
				g.byPrincipal[last] = append(g.byPrincipal[last], s)
			}
		}
	}
	return g
}
