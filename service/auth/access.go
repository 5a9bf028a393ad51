package auth

import (
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Operations is a set of ACL operations. Operation op is bit 1<<op, as in Kafka's authorized operations fields.
type Operations uint32

// Has reports whether op is in the set.
func (o Operations) Has(op kmsg.ACLOperation) bool { return o&(1<<op) != 0 }

// all is the set of all operations except ALL itself.
const all = Operations(1<<(meta.ACLOperationTwoPhaseCommit+1) - 1<<kmsg.ACLOperationRead)

// ClusterName is the name of the only resource of type Cluster.
const ClusterName = meta.ACLClusterName

// implied returns the operations that an ALLOW rule for op permits.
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

// State reports whether the authorizer is on and in dry-run mode, and the numbers of users and ACLs.
func (g *Guard) State() (on, dryRun bool, users, acls int) {
	img := g.o.Image()
	if img.Users != nil {
		users = img.Users.ByName.Len()
	}
	if img.ACLs != nil {
		acls = img.ACLs.Count
	}
	on, dryRun = g.o.Config().Authorizer()
	return on, dryRun, users, acls
}

// Allowed returns the operations that a client may perform on a resource, for Kafka's authorized operations.
func (g *Guard) Allowed(id Identity, t kmsg.ACLResourceType, name string) Operations {
	if g.Everything(id) {
		return all
	}
	return g.byRules(id, t, name)
}

func (g *Guard) byRules(id Identity, t kmsg.ACLResourceType, name string) (allowed Operations) {
	q := g.evaluatorFor(id)
	for op := kmsg.ACLOperationRead; op <= meta.ACLOperationTwoPhaseCommit; op++ {
		if g.lets(q.decide(Right{Operation: op, Type: t, Name: name, contents: true})) {
			allowed |= 1 << op
		}
	}
	return allowed
}

// Permits reports whether a client has a permission, without logging a denial. Use it to filter listings.
func (g *Guard) Permits(id Identity, r Right) bool {
	return g.Everything(id) || g.lets(g.evaluatorFor(id).decide(r))
}

// lets reports whether a client may continue after a verdict. A dry run does not open the walls between teams.
func (g *Guard) lets(v verdict) bool {
	if v.allows() {
		return true
	}
	_, dryRun := g.o.Config().Authorizer()
	return dryRun && v.ground != outsideHome
}

// Denies reports whether a deny rule refuses a permission, even in dry-run mode. It logs nothing.
func (g *Guard) Denies(id Identity, r Right) bool {
	return g.Checks(id) && g.evaluatorFor(id).decide(r).denies()
}

// HasReadDenials is like HasWriteDenials, for Read in the default virtual host.
func (g *Guard) HasReadDenials(id Identity) bool {
	return g.Checks(id) && g.evaluatorFor(id).hasReadDenials()
}

// HasWriteDenials reports whether Denies can be true for a client and Write on some topic.
func (g *Guard) HasWriteDenials(id Identity) bool {
	return g.Checks(id) && g.evaluatorFor(id).hasWriteDenials()
}

// Allows is like Permits, but takes the resource type and name that Kafka's protocol uses.
func (g *Guard) Allows(id Identity, op kmsg.ACLOperation, t kmsg.ACLResourceType, name string) bool {
	return g.Permits(id, Right{Operation: op, Type: t, Name: name})
}

// AllowsSome reports whether a client may perform op on at least one resource of a type. It applies the ACLs even in
// dry-run mode. If the result is false, the caller calls Check, which logs the denial.
func (g *Guard) AllowsSome(id Identity, op kmsg.ACLOperation, t kmsg.ACLResourceType) bool {
	return !g.Checks(id) || g.allowsSome(id, op, t)
}

func (g *Guard) allowsSome(id Identity, op kmsg.ACLOperation, t kmsg.ACLResourceType) bool {
	q := g.evaluatorFor(id)
	hasPermission := t == kmsg.ACLResourceTypeTopic && g.permitted.of(q.img).principals[id.Principal]
	if hasPermission || q.allowsSomeWith(op, t, meta.Qualify(q.home, "")) {
		return true
	}
	index := g.granted.of(q.img.ACLs)
	for principal := range q.principals {
		for _, s := range index.byPrincipal[principal] {
			switch {
			case s.Type != t || s.scope.Kind == meta.ScopeExchange:
			case s.scope.Kind != "":
				if q.decide(OnQueue(op, s.scope.VHost, s.scope.Name)).allows() {
					return true
				}
			case s.Prefixed && q.allowsSomeWith(op, t, s.Name), !s.Prefixed && q.decide(Right{Operation: op, Type: t, Name: s.Name}).allows():
				return true
			}
		}
	}
	return false
}

// allowsSomeWith evaluates op for a hypothetical name that starts with prefix and has no ACLs of its own.
func (q evaluator) allowsSomeWith(op kmsg.ACLOperation, t kmsg.ACLResourceType, prefix string) bool {
	var v verdict
	resource{t: t, name: prefix}.eachACL(q.img, func(s meta.ACLResource, _ bool) {
		if s.Prefixed || s.Name != prefix || s.Name == "*" {
			q.applyACLs(&v, op, s)
		}
	})
	return v.allows() || (v.ground == noRules && q.open) || (q.lenient && !v.denies())
}

// granted caches an index of the ACLs by principal. The index is built on first use after the ACLs change.
type granted struct {
	mu  sync.Mutex // held while the index is built, so that concurrent clients build it once
	now atomic.Pointer[grants]
}

// grants is the index of one version of the ACLs. It is immutable.
type grants struct {
	acls         *meta.ACLs
	denied       map[string]bool              // the principals that have deny rules
	byPrincipal  map[string][]grantedResource // the resources that have allow rules
	writeDenials map[string][]meta.ACL        // the rules that can deny Write on topics and queues
	readDenials  map[string]bool              // the principals that are denied Read on a topic or queue at home
	wildcards    map[string]string            // User:@VHOST@* by virtual host, if a rule names it
}

// grantedResource is a resource pattern with its scope, which is empty if it has none.
type grantedResource struct {
	meta.ACLResource
	scope meta.Scope
}

var noGrants grants

func (g *granted) of(acls *meta.ACLs) *grants {
	if acls == nil {
		return &noGrants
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
	return now
}

func newGrants(acls *meta.ACLs) *grants {
	g := &grants{
		acls: acls, byPrincipal: map[string][]grantedResource{}, writeDenials: map[string][]meta.ACL{},
		readDenials: map[string]bool{}, denied: map[string]bool{}, wildcards: map[string]string{},
	}
	for s, rules := range acls.ByResource.All() {
		scope, scoped := s.Scope()
		stores := scope.Kind != meta.ScopeExchange
		last := ""
		for _, r := range rules {
			home := meta.HomeOf(r.Principal)
			if home != meta.DefaultVHost && meta.LocalPrincipal(r.Principal) == everybody {
				g.wildcards[home] = r.Principal
			}
			if r.Allow && r.Principal != last {
				last = r.Principal
				g.byPrincipal[last] = append(g.byPrincipal[last], grantedResource{s, scope})
			}
			if !r.Allow {
				g.denied[r.Principal] = true
			}
			if stores && deniesWrites(s, r) {
				g.writeDenials[r.Principal] = append(g.writeDenials[r.Principal], meta.ACL{ACLResource: s, ACLRule: r})
			}
			atHome := stores && s.Type == kmsg.ACLResourceTypeTopic && (!scoped || scope.In(home))
			if atHome && !r.Allow && implied(r.Operation).Has(kmsg.ACLOperationRead) {
				g.readDenials[r.Principal] = true
			}
		}
	}
	return g
}
