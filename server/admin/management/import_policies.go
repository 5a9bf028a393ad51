package management

// Policies depend on each other: a policy keeps those of lower priority away from its queues. An import therefore sets
// them from the highest priority down, and holds back a limit that a refused policy might have overridden.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp/syntax"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// rankedEntry is an entry of the list "policies" or "parameters", as far as it can be decoded.
type rankedEntry struct {
	raw   json.RawMessage
	index int

	isPolicy    bool // false for a parameter that is no operator policy
	vhost, name string
	priority    float64 // infinite if it is malformed
	applyTo     string
	prefix      string // the text with which all matching names begin
	limits      bool   // it can delete messages
}

// hasPolicies reports whether a list of a definitions file can contain policies.
func hasPolicies(list string) bool { return list == "policies" || list == "parameters" }

func rankOf(list string, entry json.RawMessage) rankedEntry {
	type body struct {
		Pattern    string
		ApplyTo    string `json:"apply-to"`
		Priority   json.RawMessage
		Definition map[string]json.RawMessage
	}
	var e struct {
		body
		Name, VHost, Component string
		Value                  body
	}
	_ = json.Unmarshal(entry, &e) // on an error, use the fields that could be decoded
	p := e.body
	if list == "parameters" {
		p = e.Value
	}

	r := rankedEntry{
		raw: entry, isPolicy: list == "policies" || e.Component == operatorPolicyComponent,
		vhost: e.VHost, name: e.Name, applyTo: p.ApplyTo, prefix: literalPrefix(p.Pattern),
		limits: slices.ContainsFunc(meta.LimitingKeys, func(key string) bool { return p.Definition[key] != nil }),
	}
	if p.Priority != nil && json.Unmarshal([]byte(strings.Trim(string(p.Priority), `"`)), &r.priority) != nil {
		r.priority = math.Inf(1)
	}
	return r
}

// literalPrefix returns a text with which every name that a pattern matches begins. It may be empty.
func literalPrefix(pattern string) string {
	if len(pattern) > maxPatternBytes {
		return ""
	}
	re, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil || re.Op != syntax.OpConcat || re.Sub[0].Op != syntax.OpBeginText {
		return ""
	}
	if first := re.Sub[1]; first.Op == syntax.OpLiteral && first.Flags&syntax.FoldCase == 0 {
		return string(first.Rune)
	}
	return ""
}

// compareRanks orders the policy that prevails first.
func compareRanks(a, b rankedEntry) int {
	return cmp.Or(cmp.Compare(b.priority, a.priority), strings.Compare(a.name, b.name))
}

// mayOverlap reports whether two policies can match the same queue.
func (r rankedEntry) mayOverlap(other rankedEntry) bool {
	kinds := []string{"classic_queues", "quorum_queues", "streams"}
	otherKinds := r.applyTo != other.applyTo &&
		slices.Contains(kinds, r.applyTo) && slices.Contains(kinds, other.applyTo)
	if otherKinds || r.applyTo == "exchanges" || other.applyTo == "exchanges" {
		return false
	}
	return strings.HasPrefix(r.prefix, other.prefix) || strings.HasPrefix(other.prefix, r.prefix)
}

// SortPolicies puts the entries of a list in the order in which a client must send them if it splits the list over
// several requests. It leaves a list without policies unchanged.
func SortPolicies(list string, entries []json.RawMessage) {
	if !hasPolicies(list) {
		return
	}
	ranked := make([]rankedEntry, len(entries))
	for n, entry := range entries {
		ranked[n] = rankOf(list, entry)
	}
	slices.SortStableFunc(ranked, compareRanks)
	for n, r := range ranked {
		entries[n] = r.raw
	}
}

// importRanked is importList for a list with policies. Virtual hosts are imported concurrently.
func importRanked[T any](i *importer, list string, take func(*T) error) {
	byVHost := map[string][]rankedEntry{}
	for n, entry := range i.entries(list) {
		r := rankOf(list, entry)
		r.index = n
		vhost := i.vhostOf(r.vhost)
		byVHost[vhost] = append(byVHost[vhost], r)
	}

	var group errgroup.Group
	group.SetLimit(importConcurrency)
	for vhost, entries := range byVHost {
		i.rankedVHosts = append(i.rankedVHosts, vhost)
		group.Go(func() error {
			slices.SortStableFunc(entries, compareRanks)
			var refused []rankedEntry
			for _, r := range entries {
				failed := importEntry(i, list, r.index, r.raw, func(one *T) error {
					if at := slices.IndexFunc(refused, r.mayOverlap); r.isPolicy && r.limits && at >= 0 {
						return fmt.Errorf("it could delete messages from the queues of the policy %.255s, which "+
							"takes precedence and was not imported", refused[at].name)
					}
					return take(one)
				})
				if failed && r.isPolicy {
					refused = append(refused, r)
				}
			}
			return nil
		})
	}
	_ = group.Wait() // the failures are in the report
}

// noteTies names the policies between which only their names decide, for the queues that the import concerns.
func (i *importer) noteTies() {
	img, notes := i.a.Node.Image(), map[string]bool{}
	check := func(t *meta.Topic) {
		if winner, other := img.TiedPolicies(t); other != "" {
			notes[fmt.Sprintf("policies %s and %s in vhost %s: they have the same priority and match the same "+
				"queues; %[1]s applies, but RabbitMQ may have chosen %[2]s", winner, other, t.Queue.VHost)] = true
		}
	}
	for _, q := range i.queues {
		if t := img.Queue(q.VHost, q.Name); t != nil {
			check(t)
		}
	}
	if len(i.rankedVHosts) > 0 {
		slices.Sort(i.rankedVHosts)
		for t := range img.Queues() {
			if _, ranked := slices.BinarySearch(i.rankedVHosts, t.Queue.VHost); ranked && i.r.Context().Err() == nil {
				check(t)
			}
		}
	}
	i.report.Notes = append(i.report.Notes, slices.Sorted(maps.Keys(notes))...)
}
