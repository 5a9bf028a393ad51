package meta

import (
	"iter"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ScopeKind is the kind of resource that a rule covers in a virtual host.
type ScopeKind string

const (
	ScopeQueue    ScopeKind = "queue" // queues and declared streams
	ScopeExchange ScopeKind = "exchange"
	ScopeVHost    ScopeKind = "vhost" // all queues, streams and exchanges, and all that has the qualifier
)

// Scope is the resource pattern of a rule for queues or exchanges. Kafka's protocol has no such resource types, so a
// scope is stored as a resource of the type Topic, with a name that no topic can have:
//
//	balsa:KIND:VHOST:NAME
//
// A backslash escapes the characters \, : and * in VHOST. Kafka's tools, backups and mirrors therefore carry these
// rules like any others.
type Scope struct {
	Kind     ScopeKind
	VHost    string // EveryVHost only with ScopeVHost
	Name     string // a literal "*" matches every name, and is the only name for ScopeVHost
	Prefixed bool
}

// EveryVHost stands for all virtual hosts in a Scope, including future ones. It is written as *.
const EveryVHost = ""

const scopePrefix = "balsa:"

var (
	escapeVHost   = strings.NewReplacer(`\`, `\\`, `:`, `\:`, `*`, `\*`)
	unescapeVHost = strings.NewReplacer(`\\`, `\`, `\:`, `:`, `\*`, `*`)
)

// WholeVHost returns the scope of all queues and exchanges of a virtual host.
func WholeVHost(vhost string) Scope { return Scope{Kind: ScopeVHost, VHost: vhost, Name: "*"} }

// Resource returns the form in which the scope is stored.
func (s Scope) Resource() ACLResource {
	vhost := escapeVHost.Replace(s.VHost)
	if s.VHost == EveryVHost {
		vhost = "*"
	}
	name := scopePrefix + string(s.Kind) + ":" + vhost + ":" + s.Name
	return ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: name, Prefixed: s.Prefixed}
}

// In reports whether the scope applies in a virtual host.
func (s Scope) In(vhost string) bool { return s.VHost == vhost || s.VHost == EveryVHost }

// covers reports whether the scope matches a queue or an exchange.
func (s Scope) covers(kind ScopeKind, name QueueName) bool {
	if !s.In(name.VHost) || (s.Kind != kind && s.Kind != ScopeVHost) {
		return false
	}
	return matchesName(s.Name, s.Prefixed, name.Name)
}

func matchesName(pattern string, prefixed bool, name string) bool {
	if prefixed {
		return strings.HasPrefix(name, pattern)
	}
	return pattern == "*" || pattern == name
}

// Scope is the inverse of Scope.Resource. It returns false for every other resource.
func (r ACLResource) Scope() (Scope, bool) {
	if !r.looksScoped() {
		return Scope{}, false
	}
	kind, rest, _ := strings.Cut(r.Name[len(scopePrefix):], ":")

	// The virtual host ends at the first colon that is not escaped.
	end := 0
	for ; end < len(rest) && rest[end] != ':'; end++ {
		if rest[end] == '\\' {
			end++
		}
	}
	if end+1 >= len(rest) {
		return Scope{}, false
	}
	s := Scope{Kind: ScopeKind(kind), VHost: EveryVHost, Name: rest[end+1:], Prefixed: r.Prefixed}
	if rest[:end] != "*" {
		s.VHost = unescapeVHost.Replace(rest[:end])
	}

	// Each scope has one spelling, so that removing a rule cannot leave an equivalent one behind.
	valid := s == WholeVHost(s.VHost) || (s.Kind != ScopeVHost && s.VHost != EveryVHost)
	if !valid || s.Resource() != r {
		return Scope{}, false
	}
	return s, true
}

// looksScoped reports whether the name is reserved for scopes, even if it is malformed.
func (r ACLResource) looksScoped() bool {
	rest, reserved := strings.CutPrefix(r.Name, scopePrefix)
	if !reserved || r.Type != kmsg.ACLResourceTypeTopic {
		return false
	}
	kind, _, found := strings.Cut(rest, ":")
	return found && (kind == string(ScopeQueue) || kind == string(ScopeExchange) || kind == string(ScopeVHost))
}

// InVHost yields the resources with rules whose scopes match a queue or an exchange.
func (a *ACLs) InVHost(kind ScopeKind, name QueueName) iter.Seq[ACLResource] {
	return func(yield func(ACLResource) bool) {
		if a == nil || a.scopes.Len() == 0 {
			return
		}
		try := func(s Scope) bool {
			r := a.scopes.Get(s)
			return r == (ACLResource{}) || yield(r)
		}
		if a.scopesByVHost.Get(EveryVHost) > 0 && !try(WholeVHost(EveryVHost)) {
			return
		}
		if a.scopesByVHost.Get(name.VHost) == 0 {
			return
		}
		if !try(WholeVHost(name.VHost)) || !try(Scope{kind, name.VHost, "*", false}) {
			return
		}
		if name.Name != "*" && !try(Scope{kind, name.VHost, name.Name, false}) {
			return
		}
		for _, p := range a.scopePrefixes {
			if p.Length > len(name.Name) || !try(Scope{kind, name.VHost, name.Name[:p.Length], true}) {
				return
			}
		}
	}
}

// WholeVHosts yields the resources with rules whose scopes cover everything in a virtual host.
func (a *ACLs) WholeVHosts(vhost string) iter.Seq[ACLResource] {
	return func(yield func(ACLResource) bool) {
		if a == nil || a.scopes.Len() == 0 {
			return
		}
		for _, name := range [...]string{EveryVHost, vhost} {
			if r := a.scopes.Get(WholeVHost(name)); r != (ACLResource{}) && !yield(r) {
				return
			}
		}
	}
}

// allowedIn returns the allow rules that name a virtual host.
func (a *ACLs) allowedIn(vhost string) (rules []ACL) {
	if a == nil || a.scopesByVHost.Get(vhost) == 0 {
		return nil
	}
	for s, resource := range a.scopes.All() {
		for _, rule := range a.ByResource.Get(resource) {
			if s.VHost == vhost && rule.Allow {
				rules = append(rules, ACL{resource, rule})
			}
		}
	}
	return rules
}
