package meta

// Below ClosedLevel, a rule for a topic also covers the queues and exchanges whose QueueName.Resource it matches. This
// file gives such rules the scopes that they were meant for. It runs while the metadata log is applied, so its results
// must never change. See docs/design/security.md.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AccessMigration holds the changes that keep the intended access when a cluster reaches ClosedLevel.
type AccessMigration struct {
	SetACLs
	Parameters []Parameter
	// Narrowed has a sentence for each allow rule that no longer covers some existing resource.
	Narrowed []string
}

// HasScopes reports whether rules for topics are separate from those for exchanges and for other virtual hosts.
func (i *Image) HasScopes() bool { return i.Feature(FeatureBalsa) >= ClosedLevel }

// AccessMigration plans the migration of the image's rules and permissions. It is empty from ClosedLevel on.
func (i *Image) AccessMigration() AccessMigration {
	if i.HasScopes() {
		return AccessMigration{}
	}
	return newMigrator(i, i.AllACLs(), false).run()
}

// MigrateACLs returns the equivalent of the rules of a cluster below ClosedLevel, whose virtual hosts, queues and
// runtime parameters this cluster copies. Imported permissions become rules too.
func (i *Image) MigrateACLs(rules []ACL) []ACL {
	m := newMigrator(i, rules, true)
	plan := m.run()
	for _, a := range plan.Remove {
		delete(m.rules, a)
	}
	return slices.AppendSeq(plan.Add, maps.Keys(m.rules))
}

// withScopes returns a copy of the image with its AccessMigration applied.
func (i *Image) withScopes() *Image {
	next, plan := *i, i.AccessMigration()
	if len(plan.Remove)+len(plan.Add) > 0 {
		next.ACLs = i.ACLs.changed(plan.SetACLs)
	}
	if len(plan.Parameters) > 0 {
		parameters := i.Parameters.fork()
		for _, p := range plan.Parameters {
			parameters.set(p)
		}
		next.Parameters = parameters.orNil()
	}
	return &next
}

// namedResource is an existing resource under one of the names by which a rule below ClosedLevel can match it.
type namedResource struct {
	matched string
	kind    ScopeKind // empty for a plain topic
	name    QueueName
}

func (r namedResource) String() string {
	if r.kind == "" {
		return fmt.Sprintf("the topic %q", r.name.Name)
	}
	return fmt.Sprintf("the %s %q in vhost %q", r.kind, r.name.Name, r.name.VHost)
}

// coveredByTopicRule reports whether a rule for topics covers the resource from ClosedLevel on.
func (r namedResource) coveredByTopicRule(rule ACLResource) bool {
	return r.kind != ScopeExchange && r.name.VHost == DefaultVHost && matchesName(rule.Name, rule.Prefixed, r.name.Name)
}

// migrator holds the state of one migration.
type migrator struct {
	img       *Image
	vhosts    []string
	rules     map[ACL]bool                    // all rules before the migration
	handled   map[ACL]bool                    // the rules that belong to an imported permission
	resources []namedResource                 // sorted
	topics    map[ACLResource][]namedResource // caches topicsOf
	usesAMQP  bool                            // the default virtual host has a queue, an exchange or a binding
	asRules   bool                            // imported permissions become rules instead of parameters
	plan      AccessMigration
}

func newMigrator(img *Image, rules []ACL, asRules bool) *migrator {
	m := &migrator{img: img, vhosts: img.VHostNames(), rules: map[ACL]bool{}, handled: map[ACL]bool{}, asRules: asRules}
	m.topics = map[ACLResource][]namedResource{}
	for _, a := range rules {
		m.rules[a] = true
	}

	add := func(matched string, kind ScopeKind, name QueueName) {
		m.resources = append(m.resources, namedResource{matched, kind, name})
	}
	for t := range img.Topics() {
		if t.Queue == nil {
			add(t.Name, "", QueueName{DefaultVHost, t.Name})
			continue
		}
		name := t.Queue.Key()
		m.usesAMQP = m.usesAMQP || name.VHost == DefaultVHost
		add(name.Resource(), ScopeQueue, name)
		if t.Name != name.Resource() {
			add(t.Name, ScopeQueue, name)
		}
	}
	for name := range img.Exchanges() {
		m.usesAMQP = m.usesAMQP || name.VHost == DefaultVHost
		add(name.Resource(), ScopeExchange, name)
	}

	slices.SortFunc(m.resources, func(a, b namedResource) int {
		return cmp.Or(strings.Compare(a.matched, b.matched), cmp.Compare(a.kind, b.kind),
			strings.Compare(a.name.VHost, b.name.VHost), strings.Compare(a.name.Name, b.name.Name))
	})
	return m
}

// matches returns the existing resources that a rule covers below ClosedLevel.
func (m *migrator) matches(r ACLResource) []namedResource {
	if r.Name == "*" && !r.Prefixed {
		return m.resources
	}
	from := m.resources[sort.Search(len(m.resources), func(i int) bool { return m.resources[i].matched >= r.Name }):]
	return from[:sort.Search(len(from), func(i int) bool { return !matchesName(r.Name, r.Prefixed, from[i].matched) })]
}

func (m *migrator) run() AccessMigration {
	m.migratePermissions()

	// All allow rules of one resource pattern have the same fate, and so have its deny rules.
	type group struct {
		ACLResource
		allow bool
	}
	fates := map[group]fate{}
	for _, a := range slices.SortedFunc(maps.Keys(m.rules), compareACLs) {
		if a.Type != kmsg.ACLResourceTypeTopic || a.looksScoped() || m.handled[a] {
			continue
		}
		f, known := fates[group{a.ACLResource, a.Allow}]
		switch {
		case known:
		case a.Allow:
			f = m.fateOfAllow(a.ACLResource)
		default:
			f = m.fateOfDeny(a.ACLResource)
		}
		fates[group{a.ACLResource, a.Allow}] = f

		for _, s := range f.scopes {
			if s.Kind != ScopeExchange || appliesToExchanges(a.Operation) {
				m.plan.Add = append(m.plan.Add, ACL{s.Resource(), a.ACLRule})
			}
		}
		if f.replaced {
			m.plan.Remove = append(m.plan.Remove, a)
		}
		m.noteNarrowed(a, f.lost)
	}
	return m.plan
}

func compareACLs(a, b ACL) int {
	return cmp.Or(CompareACLResources(a.ACLResource, b.ACLResource), compareRules(a.ACLRule, b.ACLRule))
}

func appliesToExchanges(op kmsg.ACLOperation) bool {
	return op != kmsg.ACLOperationAlterConfigs && op != kmsg.ACLOperationDescribeConfigs
}

func (m *migrator) noteNarrowed(a ACL, lost []namedResource) {
	// Write on the default exchange has also reached the topics that the clients of its virtual host see.
	home := m.img.OwnerOf(a.Name)
	writes := a.Allow && (a.Operation == kmsg.ACLOperationWrite || a.Operation == kmsg.ACLOperationAll)
	if writes && strings.HasPrefix(home.Name, "amq.") && matchesName(home.Name, a.Prefixed, "amq.default") {
		lost = slices.Concat(lost, m.topicsOf(translatedResource(home.VHost, selector{prefix: true})))
	}
	if len(lost) == 0 {
		return
	}
	line := fmt.Sprintf("%s no longer covers %s", a, lost[0])
	if len(lost) > 1 {
		line += fmt.Sprintf(" and %d more", len(lost)-1)
	}
	m.plan.Narrowed = append(m.plan.Narrowed, line)
}

// fate is what becomes of a rule for topics.
type fate struct {
	scopes   []Scope         // the rule is repeated for each
	replaced bool            // the rule itself is removed
	lost     []namedResource // what it no longer covers
}

// uncovered returns the resources that a rule has covered, and that neither the rule nor the scopes cover now.
func (m *migrator) uncovered(r ACLResource, scopes []Scope) (lost []namedResource) {
	byVHost := map[string][]Scope{}
	for _, s := range scopes {
		byVHost[s.VHost] = append(byVHost[s.VHost], s)
	}
	seen := map[namedResource]bool{} // a queue can match under two names
	for _, x := range m.matches(r) {
		x.matched = ""
		covers := func(s Scope) bool { return x.kind != "" && s.covers(x.kind, x.name) }
		if !x.coveredByTopicRule(r) && !slices.ContainsFunc(byVHost[x.name.VHost], covers) && !seen[x] {
			seen[x] = true
			lost = append(lost, x)
		}
	}
	return lost
}

// scopesIn returns the scopes with which a rule covers the same names in a virtual host, or nil if its name does not
// begin with that of the virtual host.
func scopesIn(vhost string, r ACLResource) []Scope {
	name, inside := strings.CutPrefix(r.Name, QueueName{VHost: vhost}.Resource())
	switch {
	case !inside:
		return nil
	case vhost == DefaultVHost: // the rule itself covers the queues
		return []Scope{{ScopeExchange, vhost, name, r.Prefixed}}
	case name == "" && r.Prefixed:
		return []Scope{WholeVHost(vhost)}
	case name == "" || (name == "*" && !r.Prefixed): // a scope for * would cover every name
		return nil
	}
	return []Scope{{ScopeQueue, vhost, name, r.Prefixed}, {ScopeExchange, vhost, name, r.Prefixed}}
}

// fateOfDeny repeats a deny rule for everything that it can match.
func (m *migrator) fateOfDeny(r ACLResource) (f fate) {
	if r.Name == "*" && !r.Prefixed {
		return fate{scopes: []Scope{WholeVHost(EveryVHost)}}
	}
	for _, vhost := range m.vhosts {
		if r.Prefixed && strings.HasPrefix(QueueName{VHost: vhost}.Resource(), r.Name) {
			f.scopes = append(f.scopes, WholeVHost(vhost))
		} else {
			f.scopes = append(f.scopes, scopesIn(vhost, r)...)
		}
	}

	// It may also match the topic of a queue that has another name.
	for _, x := range m.uncovered(r, f.scopes) {
		f.scopes = append(f.scopes, Scope{x.kind, x.name.VHost, x.name.Name, false})
	}
	return f
}

// fateOfAllow repeats an allow rule in the virtual host that its name begins with. The existing resources show for
// which kinds it was meant. Without such evidence, it is repeated for every kind.
func (m *migrator) fateOfAllow(r ACLResource) (f fate) {
	if r.Name == "*" && !r.Prefixed {
		for _, vhost := range m.vhosts {
			if vhost != DefaultVHost {
				f.scopes = append(f.scopes, WholeVHost(vhost))
			} else if m.usesAMQP {
				f.scopes = append(f.scopes, scopesIn(vhost, r)...)
			}
		}
		return f
	}

	home := m.img.OwnerOf(r.Name).VHost
	exists := map[ScopeKind]bool{}
	stays := false // the rule itself still covers something
	for _, x := range m.matches(r) {
		exists[x.kind] = exists[x.kind] || x.name.VHost == home || x.kind == ""
		stays = stays || x.coveredByTopicRule(r)
	}
	for _, s := range scopesIn(home, r) {
		builtIn := s.Kind == ScopeExchange && strings.HasPrefix(s.Name, "amq.") && !strings.HasPrefix(s.Name, "amq.gen")
		unused := !exists[""] && (r.Prefixed || (!exists[ScopeQueue] && !exists[ScopeExchange]))
		if s.Kind == ScopeVHost || exists[s.Kind] || builtIn || (unused && (home != DefaultVHost || m.usesAMQP)) {
			f.scopes = append(f.scopes, s)
		}
	}

	// An exact name was meant for whatever has that name, such as the topic of a queue.
	f.lost = m.uncovered(r, f.scopes)
	if !r.Prefixed {
		for _, x := range f.lost {
			if x.name.Name != "*" {
				f.scopes = append(f.scopes, Scope{x.kind, x.name.VHost, x.name.Name, false})
			}
		}
		f.lost = m.uncovered(r, f.scopes)
	}

	// A rule that is used only in another virtual host, or only for one exchange, must not open a future topic.
	usedElsewhere := len(f.scopes) > 0 && len(m.matches(r)) > 0
	f.replaced = !stays && usedElsewhere && (home != DefaultVHost || !r.Prefixed)
	return f
}
