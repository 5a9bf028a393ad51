package meta

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/persistent"
)

// HardMaxACLs bounds the rules of a cluster.
const HardMaxACLs = 100_000

// ACLClusterName is the name of the only resource of type Cluster.
const ACLClusterName = "kafka-cluster"

// ACLResource is the resource pattern of an ACL: a literal name, or a prefix.
type ACLResource struct {
	Type     kmsg.ACLResourceType
	Name     string // a literal "*" matches every name
	Prefixed bool
}

// ACLRule allows or denies a principal one operation on an ACLResource.
type ACLRule struct {
	Principal string // User:NAME, or User:* for all users
	Host      string // an IP address, a CIDR range, or *
	Operation kmsg.ACLOperation
	Allow     bool // false denies the operation, which overrides all allowing rules
}

// ACL is one rule with its resource.
type ACL struct {
	ACLResource
	ACLRule
}

// String returns a description such as "ALLOW READ on TOPIC orders for User:alice from *". A prefix is followed by
// three dots.
func (a ACL) String() string {
	permission, more := "DENY", ""
	if a.Allow {
		permission = "ALLOW"
	}
	if a.Prefixed {
		more = "..."
	}
	return fmt.Sprintf("%s %s on %s %s%s for %s from %s", permission, OperationName(a.Operation), a.Type, a.Name, more, a.Principal, a.Host)
}

// ACLs holds all rules. It is immutable: a change creates a new value that shares the lists of unchanged resources.
type ACLs struct {
	ByResource persistent.Map[ACLResource, []ACLRule] // sorted by principal, never empty
	Count      int
	// Prefixes lists the lengths of all prefixes in use, so that a few lookups in ByResource find every prefix that
	// matches a name.
	Prefixes []PrefixLength

	// The resources that stand for a Scope have an index of their own, and are not counted in Prefixes.
	scopes        persistent.Map[Scope, ACLResource]
	scopePrefixes []PrefixLength
	// scopesByVHost has the number of scopes, which saves the lookups in a virtual host without any.
	scopesByVHost persistent.Map[string, int]
	// qualified is the same for the resources with qualified names.
	qualified persistent.Map[string, int]
	tally     tally
}

// PrefixLength counts the Prefixed resources of a type whose names have this length.
type PrefixLength struct {
	Type          kmsg.ACLResourceType
	Length, Count int
}

// Has reports whether a rule exists.
func (a *ACLs) Has(rule ACL) bool {
	if a == nil {
		return false
	}
	_, found := slices.BinarySearchFunc(a.ByResource.Get(rule.ACLResource), rule.ACLRule, compareRules)
	return found
}

// matching returns the rules that meet a condition, in no particular order.
func (a *ACLs) matching(meets func(ACL) bool) (list []ACL) {
	if a == nil {
		return nil
	}
	for resource, rules := range a.ByResource.All() {
		for _, rule := range rules {
			if acl := (ACL{resource, rule}); meets(acl) {
				list = append(list, acl)
			}
		}
	}
	return list
}

// About yields the resource patterns that can match a name: the name itself, "*", and its prefixes. It never yields a
// Scope, even if a client has given its queue such a name.
func (a *ACLs) About(t kmsg.ACLResourceType, name string) iter.Seq[ACLResource] {
	return func(yield func(ACLResource) bool) {
		itself := ACLResource{Type: t, Name: name}
		reserved := itself.looksScoped()
		if a == nil || (!reserved && !yield(itself)) || (name != "*" && !yield(ACLResource{Type: t, Name: "*"})) {
			return
		}
		for _, p := range a.Prefixes {
			if p.Type != t || p.Length > len(name) {
				continue
			}
			prefix := ACLResource{Type: t, Name: name[:p.Length], Prefixed: true}
			if (!reserved || !prefix.looksScoped()) && !yield(prefix) {
				return
			}
		}
	}
}

// SetACLs atomically removes rules and then adds others. Adding an existing rule or removing a missing one has no
// effect.
type SetACLs struct{ Remove, Add []ACL }

func (SetACLs) kind() kind { return kindSetACLs }

func (c SetACLs) encode(w *writer) {
	w.acls(c.Remove)
	w.acls(c.Add)
}

func (w *writer) acls(list []ACL) {
	w.uvarint(uint64(len(list)))
	for _, a := range list {
		w.aclResource(a.ACLResource)
		w.aclRule(a.ACLRule)
	}
}

func (r *reader) acls() []ACL {
	return readList(r, 7, func() ACL { return ACL{r.aclResource(), r.aclRule()} })
}

func (w *writer) aclResource(s ACLResource) {
	w.byte(byte(s.Type))
	w.string(s.Name)
	w.bool(s.Prefixed)
}

func (r *reader) aclResource() ACLResource {
	return ACLResource{Type: kmsg.ACLResourceType(r.Byte()), Name: r.string(), Prefixed: r.bool()}
}

func (w *writer) aclRule(a ACLRule) {
	w.string(a.Principal)
	w.string(a.Host)
	w.byte(byte(a.Operation))
	w.bool(a.Allow)
}

func (r *reader) aclRule() ACLRule {
	return ACLRule{Principal: r.string(), Host: r.string(), Operation: kmsg.ACLOperation(r.Byte()), Allow: r.bool()}
}

// CompareACLResources orders resources as they are written and listed.
func CompareACLResources(a, b ACLResource) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), strings.Compare(a.Name, b.Name), boolean.Compare(a.Prefixed, b.Prefixed))
}

func compareRules(a, b ACLRule) int {
	return cmp.Or(strings.Compare(a.Principal, b.Principal), strings.Compare(a.Host, b.Host),
		cmp.Compare(a.Operation, b.Operation), boolean.Compare(a.Allow, b.Allow))
}

// note updates the indexes after a resource was added or removed. The argument by is 1 for an addition and -1 for a
// removal.
func (a *ACLs) note(s ACLResource, by int) {
	scope, scoped := s.Scope()
	switch {
	case !scoped && s.Prefixed:
		a.Prefixes = countPrefix(a.Prefixes, PrefixLength{s.Type, len(s.Name), by})
	case s.Prefixed:
		a.scopePrefixes = countPrefix(a.scopePrefixes, PrefixLength{s.Type, len(scope.Name), by})
	}

	if !scoped {
		a.noteQualified(s, by)
		return
	}

	if by > 0 {
		a.scopes.Set(scope, s)
	} else {
		a.scopes.Delete(scope)
	}
	if count := a.scopesByVHost.Get(scope.VHost) + by; count > 0 {
		a.scopesByVHost.Set(scope.VHost, count)
	} else {
		a.scopesByVHost.Delete(scope.VHost)
	}
}

// countPrefix adds change.Count to the entry of a sorted list. The result is nil if it is empty.
func countPrefix(list []PrefixLength, change PrefixLength) []PrefixLength {
	i, found := slices.BinarySearchFunc(list, change, func(a, b PrefixLength) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Length, b.Length))
	})
	if !found {
		return slices.Insert(list, i, change)
	}
	list[i].Count += change.Count
	switch {
	case list[i].Count > 0:
		return list
	case len(list) == 1:
		return nil
	}
	return slices.Delete(list, i, i+1)
}

// allACLs writes the sorted resources, each with its sorted rules.
func (w *writer) allACLs(a *ACLs) {
	if a == nil {
		w.uvarint(0)
		return
	}
	w.uvarint(uint64(a.ByResource.Len()))
	for _, s := range slices.SortedFunc(a.ByResource.Keys(), CompareACLResources) {
		w.aclResource(s)
		writeList(w, a.ByResource.Get(s), w.aclRule)
	}
}

func (r *reader) allACLs() *ACLs {
	n := r.count(8)
	if n == 0 {
		return nil
	}
	a := &ACLs{}
	var last ACLResource
	for i := 0; i < n && !r.Bad; i++ {
		s := r.aclResource()
		if i > 0 && CompareACLResources(last, s) >= 0 {
			r.fail("order of ACLs")
		}
		last = s
		rules := make([]ACLRule, r.count(4))
		for k := range rules {
			rules[k] = r.aclRule()
			a.count(s, rules[k], +1)
			if k > 0 && compareRules(rules[k-1], rules[k]) >= 0 {
				r.fail("order of rules")
			}
		}
		if len(rules) == 0 {
			r.fail("a resource without rules")
		}
		a.ByResource.Set(s, rules)
		a.Count += len(rules)
		a.note(s, 1)
	}
	return a
}

func (c SetACLs) apply(e *edit) (any, error) {
	if err := e.img.NeedsSecurityLevel(); err != nil {
		return nil, err
	}
	for _, a := range c.Add {
		if err := a.Check(); err != nil {
			return nil, err
		}
		if a.Operation == ACLOperationTwoPhaseCommit && e.img.Feature(FeatureBalsa) < TrustLevel {
			return nil, refuse(kerr.InvalidRequest, "Invalid operation") // the same error that older versions return
		}
		if IsCollective(a.Principal) && e.img.Feature(FeatureBalsa) < TeamsLevel {
			return nil, refuse(kerr.InvalidRequest, "%v", e.img.NeedsRolesLevel()) // as older versions do
		}
	}
	next := e.img.ACLs.changed(c)
	if err := e.img.checkRoomForACLs(next, c.Add); err != nil {
		return nil, err
	}
	e.img.ACLs = next
	return nil, nil
}

// fork returns a copy that may be changed, except for its lists of rules.
func (a *ACLs) fork() *ACLs {
	if a == nil {
		return &ACLs{}
	}
	return &ACLs{
		ByResource: a.ByResource.Fork(), Count: a.Count, Prefixes: slices.Clone(a.Prefixes),
		scopes: a.scopes.Fork(), scopePrefixes: slices.Clone(a.scopePrefixes), scopesByVHost: a.scopesByVHost.Fork(),
		qualified: a.qualified.Fork(), tally: a.tally.fork(),
	}
}

// changed returns the ACLs after a change, or nil if none remain.
func (a *ACLs) changed(c SetACLs) *ACLs {
	// Change copies of the lists that the command names.
	next, copies := a.fork(), map[ACLResource][]ACLRule{}
	list := func(s ACLResource) []ACLRule {
		if _, copied := copies[s]; !copied {
			copies[s] = slices.Clone(next.ByResource.Get(s))
		}
		return copies[s]
	}
	for _, a := range c.Remove {
		rules := list(a.ACLResource)
		if i, ok := slices.BinarySearchFunc(rules, a.ACLRule, compareRules); ok {
			copies[a.ACLResource] = slices.Delete(rules, i, i+1)
			next.count(a.ACLResource, a.ACLRule, -1)
		}
	}
	for _, a := range c.Add {
		rules := list(a.ACLResource)
		if i, ok := slices.BinarySearchFunc(rules, a.ACLRule, compareRules); !ok {
			copies[a.ACLResource] = slices.Insert(rules, i, a.ACLRule)
			next.count(a.ACLResource, a.ACLRule, +1)
		}
	}

	// Store them, and update the indexes.
	for s, rules := range copies {
		before := len(next.ByResource.Get(s))
		next.Count += len(rules) - before
		switch {
		case len(rules) > 0:
			next.ByResource.Set(s, rules)
			if before == 0 {
				next.note(s, 1)
			}
		case before > 0:
			next.ByResource.Delete(s)
			next.note(s, -1)
		}
	}
	if next.Count == 0 {
		return nil
	}
	return next
}

// Check refuses malformed rules. It is part of applying the metadata log, so it must never become stricter: see CheckNew.
func (a ACL) Check() error {
	kind, name, ok := strings.Cut(a.Principal, ":")
	switch {
	case a.Type < kmsg.ACLResourceTypeTopic || a.Type > kmsg.ACLResourceTypeUser:
		return refuse(kerr.InvalidRequest, "Invalid resource type")
	case a.Name == "" || len(a.Name) > maxStringLength:
		return refuse(kerr.InvalidRequest, "Resource name should not be empty, and has at most %d bytes", maxStringLength)
	case a.Type == kmsg.ACLResourceTypeCluster && a.Name != ACLClusterName && !isTeamCluster(a.Name):
		return refuse(kerr.InvalidRequest, "The only valid name for the CLUSTER resource is kafka-cluster")
	case !ok || (kind != "User" && !IsCollective(a.Principal)) || name == "" || len(name) > maxStringLength:
		return refuse(kerr.InvalidRequest, "Could not parse principal from `%.100s` (User:NAME is expected)", a.Principal)
	case a.Host == "" || len(a.Host) > maxStringLength:
		return refuse(kerr.InvalidRequest, "The host should be an address or *")
	case a.Operation < kmsg.ACLOperationAll || a.Operation > ACLOperationTwoPhaseCommit:
		return refuse(kerr.InvalidRequest, "Invalid operation")
	}
	return nil
}
