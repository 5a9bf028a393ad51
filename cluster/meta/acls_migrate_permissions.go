package meta

// Below ClosedLevel, an imported permission is stored as allow rules for topics. Deny rules, called fences, keep them
// out of other virtual hosts. This file replaces both by a Permission.

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// translatedComponent names the parameters that hold a translatedPermission for a virtual host and a user.
const translatedComponent = "permissions"

// translatedPermission records which rules stand for an imported permission below ClosedLevel.
type translatedPermission struct {
	Given  *Permission         `json:"given"`  // nil if the user has only fences in the virtual host
	Fences []kmsg.ACLOperation `json:"fences"` // the operations that are denied on the virtual host's prefix
}

// TranslatedPermissions lists the permissions that are stored as ACLs, as they were given. Only a cluster below
// ClosedLevel has them.
func (i *Image) TranslatedPermissions() (list []Permission) {
	if i.HasScopes() {
		return nil
	}
	for _, p := range i.Parameters.Of(translatedComponent) {
		if given := translationOf(p).Given; given != nil {
			list = append(list, *given)
		}
	}
	return list
}

func translationOf(p Parameter) (t translatedPermission) {
	_ = json.Unmarshal([]byte(p.Value), &t) // the rules of an invalid record are migrated like any others
	if t.Given != nil {
		t.Given.VHost, t.Given.User = p.VHost, p.Name
	}
	return t
}

// translatedResource returns the resource of the rules that stand for a selector.
func translatedResource(vhost string, s selector) ACLResource {
	name := QueueName{vhost, s.name}.Resource()
	if name == "" {
		return ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: "*"}
	}
	return ACLResource{Type: kmsg.ACLResourceTypeTopic, Name: name, Prefixed: s.prefix}
}

func (m *migrator) migratePermissions() {
	records := m.img.Parameters.Of(translatedComponent)
	for _, p := range records {
		if given := translationOf(p).Given; given != nil {
			m.migratePermission(*given)
		}
		m.plan.Parameters = append(m.plan.Parameters, Parameter{ParameterKey: p.ParameterKey})
	}

	// A fence may also restrict a wide rule that was made by other means. It then stays, like any other deny rule.
	wide := map[string][]ACLResource{}
	for a := range m.rules {
		if a.Allow && a.Type == kmsg.ACLResourceTypeTopic && (a.Prefixed || a.Name == "*") && !m.handled[a] {
			wide[a.Principal] = append(wide[a.Principal], a.ACLResource)
		}
	}
	for _, p := range records {
		principal, fenced := "User:"+p.Name, translatedResource(p.VHost, selector{prefix: true})
		encloses := func(r ACLResource) bool { return r != fenced && matchesName(r.Name, r.Prefixed, fenced.Name) }
		if slices.ContainsFunc(wide[principal], encloses) || slices.ContainsFunc(wide["User:*"], encloses) {
			continue
		}
		for _, op := range translationOf(p).Fences {
			fence := ACL{fenced, ACLRule{Principal: principal, Host: "*", Operation: op}}
			m.handled[fence] = true
			m.plan.Remove = append(m.plan.Remove, fence)
		}
	}
}

// migratePermission replaces the rules of one permission. Rules that have been removed since stay revoked.
func (m *migrator) migratePermission(p Permission) {
	p.Configure = m.migratePattern(p, p.Configure, kmsg.ACLOperationCreate, kmsg.ACLOperationDelete)
	p.Write = m.migratePattern(p, p.Write, kmsg.ACLOperationWrite)
	p.Read = m.migratePattern(p, p.Read, kmsg.ACLOperationRead)
	p.WritesToQueues = true
	m.plan.Parameters = append(m.plan.Parameters, p.Parameter())
}

// migratePattern removes the rules of one pattern, and returns the pattern that grants the same names.
func (m *migrator) migratePattern(p Permission, pattern string, ops ...kmsg.ACLOperation) string {
	selectors, narrowed, _ := selectorsOf(pattern) // a pattern with an error has no rules
	var kept []selector
	for _, s := range selectors {
		resource := translatedResource(p.VHost, s)
		var present []ACL
		for _, op := range ops {
			if a := (ACL{resource, ACLRule{"User:" + p.User, "*", op, true}}); m.rules[a] {
				present = append(present, a)
			}
		}
		complete := len(present) == len(ops)
		if complete {
			kept = append(kept, s)
		}

		for _, a := range present {
			m.handled[a] = true
			m.plan.Remove = append(m.plan.Remove, a)
			m.noteNarrowed(a, m.topicsOf(resource))
			if m.asRules || !complete { // a permission cannot separate Create from Delete
				for _, scope := range s.scopes(p.VHost) {
					m.plan.Add = append(m.plan.Add, ACL{scope.Resource(), a.ACLRule})
				}
			}
		}
	}
	if narrowed || len(kept) < len(selectors) {
		return patternOf(kept)
	}
	return pattern
}

func (s selector) scopes(vhost string) []Scope {
	switch {
	case s.name == "":
		return []Scope{WholeVHost(vhost)}
	case s.name == "*" && !s.prefix: // a scope for * would cover every name
		return nil
	}
	return []Scope{{ScopeQueue, vhost, s.name, s.prefix}, {ScopeExchange, vhost, s.name, s.prefix}}
}

// topicsOf returns the plain topics that a rule covers, except for internal ones.
func (m *migrator) topicsOf(r ACLResource) []namedResource {
	topics, known := m.topics[r]
	if !known {
		topics = slices.DeleteFunc(slices.Clone(m.matches(r)), func(x namedResource) bool {
			return x.kind != "" || strings.HasPrefix(x.matched, "__")
		})
		m.topics[r] = topics
	}
	return topics
}
