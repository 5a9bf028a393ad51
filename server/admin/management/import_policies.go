package management

// Policies depend on each other: a policy keeps those of lower priority away from its queues, and says what the limit
// of an operator policy does. An import therefore sets all of them with one change of the metadata, and holds back a
// limit that a refused policy might have overridden.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
)

// rankedEntry is an entry of the list "policies" or "parameters", as far as it can be decoded.
type rankedEntry struct {
	list  string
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
		list: list, raw: entry, isPolicy: list == "policies" || e.Component == operatorPolicyComponent,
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

// stagedPolicy is a policy that has passed its checks.
type stagedPolicy struct {
	rankedEntry
	command meta.SetPolicy
}

// importPolicies imports the lists "policies" and "parameters".
func (i *importer) importPolicies() {
	if i.asClient {
		importList(i, "policies", 1, func(p *policy) error {
			p.VHost = i.vhostOf(p.VHost)
			return i.a.setPolicy(i.r.Context(), p)
		})
		return
	}

	staged, _ := i.stageAllPolicies(i.parameter)
	commands := make([]meta.SetPolicy, len(staged))
	for n, p := range staged {
		commands[n] = p.command
	}
	if err := adminOf(i.r.Context()).SetPolicies(i.r.Context(), commands); err != nil {
		i.refusePolicies(staged, err)
	}
}

// reviewPolicies returns a line for each queue from which the file's policies would delete stored messages. It changes
// nothing, but uses up the importer.
func (i *importer) reviewPolicies() (lines []string) {
	i.chooseVHost()
	ctx, sees, before := i.r.Context(), i.a.visibility(i.r), i.a.Node.Image()
	staged, after := i.stageAllPolicies(func(*componentParameter) error { return nil })
	if len(staged) == 0 {
		return nil
	}

	// Find the queues that get a limit which applies to their backlog.
	limitsOf := map[string][]string{}
	for t := range before.Queues() {
		if _, changed := slices.BinarySearch(i.rankedVHosts, t.Queue.VHost); !changed || ctx.Err() != nil {
			continue
		}
		limits := immediate(after, loweredLimits(before, after, t))
		if len(limits) > 0 && sees(auth.OnQueue, t.Queue.VHost, t.Queue.Name) {
			limitsOf[t.Name] = limits
		}
	}
	if len(limitsOf) == 0 {
		return nil
	}

	// Count their messages beyond it.
	topics := slices.Sorted(maps.Keys(limitsOf))
	reports := i.a.reports(ctx, topics...)
	for _, name := range topics {
		t, amount := before.Topic(name), "an unknown number of messages"
		if n := i.a.excess(ctx, after, t, limitsOf[name], reports); n == 0 {
			continue
		} else if n > 0 {
			amount = "up to " + humanize.Plural(n, "message")
		}
		lines = append(lines, fmt.Sprintf("a policy's %s deletes %s from the queue %s in vhost %s",
			strings.Join(limitsOf[name], " and "), amount, t.Queue.Name, t.Queue.VHost))
	}
	return lines
}

// stageAllPolicies checks the policies and operator policies of the file, and returns the valid ones with the metadata
// that they would produce. It passes each other parameter to a function.
func (i *importer) stageAllPolicies(other func(*componentParameter) error) ([]stagedPolicy, *meta.Image) {
	byVHost := map[string][]rankedEntry{}
	for _, list := range []string{"policies", "parameters"} {
		var policies []rankedEntry
		for n, entry := range i.entries(list) {
			r := rankOf(list, entry)
			r.index, r.vhost = n, i.vhostOf(r.vhost)
			if r.isPolicy {
				policies = append(policies, r)
			} else {
				importEntry(i, list, n, entry, other)
			}
		}
		slices.SortStableFunc(policies, compareRanks)
		for _, r := range policies {
			byVHost[r.vhost] = append(byVHost[r.vhost], r)
		}
	}

	var staged []stagedPolicy
	img := i.a.Node.Image()
	draft := meta.NewDraft(img)
	i.rankedVHosts = slices.Sorted(maps.Keys(byVHost))
	for _, vhost := range i.rankedVHosts {
		accepted, refused := i.stagePolicies(draft, byVHost[vhost])
		if err := checkWithout(img, draft.Image(), refused); err != nil {
			i.refusePolicies(accepted, err)
		} else {
			staged = append(staged, accepted...)
		}
	}
	return staged, draft.Image()
}

// stagePolicies applies the policies of one virtual host to a draft, and reports those that it refuses.
func (i *importer) stagePolicies(
	draft meta.Draft, entries []rankedEntry,
) (accepted []stagedPolicy, refused []rankedEntry) {
	for _, r := range entries {
		stage := func(*json.RawMessage) error {
			overrides := func(other rankedEntry) bool { return other.list == r.list && r.mayOverlap(other) }
			if at := slices.IndexFunc(refused, overrides); r.limits && at >= 0 {
				return fmt.Errorf("it could delete messages from the queues of the policy %.255s, which "+
					"takes precedence and was not imported", refused[at].name)
			}
			command, err := r.command(draft.Image())
			if err != nil {
				return err
			}
			if _, err := draft.Apply(command); err != nil {
				return err
			}
			accepted = append(accepted, stagedPolicy{r, command})
			return nil
		}
		if importEntry(i, r.list, r.index, r.raw, stage) {
			refused = append(refused, r)
		}
	}
	return accepted, refused
}

// command validates a policy or an operator policy, and returns the command that stores it.
func (r rankedEntry) command(img *meta.Image) (meta.SetPolicy, error) {
	var p policy
	var parameter componentParameter
	body, operator := r.raw, r.list == "parameters"
	if operator {
		if err := decodeObject(r.raw, &parameter); err != nil {
			return meta.SetPolicy{}, err
		}
		body = parameter.Value
	}
	if err := decodeObject(body, &p); err != nil {
		return meta.SetPolicy{}, err
	}

	p.VHost, p.Name, p.Operator = r.vhost, r.name, operator
	parsed, err := p.parse()
	if err != nil {
		return meta.SetPolicy{}, err
	}
	return parsed.Command(img)
}

// checkWithout returns an error if a change of policies lowers a limit of an existing queue that one of the refused
// policies may have been meant to protect. That limit can come from a policy that is not in the file.
func checkWithout(before, after *meta.Image, refused []rankedEntry) error {
	if len(refused) == 0 {
		return nil
	}
	for t := range before.Queues() {
		meant := func(r rankedEntry) bool {
			return r.vhost == t.Queue.VHost && r.applyTo != "exchanges" && strings.HasPrefix(t.Queue.Name, r.prefix)
		}
		if at := slices.IndexFunc(refused, meant); at >= 0 && len(loweredLimits(before, after, t)) > 0 {
			return fmt.Errorf("without the policy %.255s, which was not imported, the policies of this virtual host "+
				"could delete messages from the queue %s", refused[at].name, t.Queue.Name)
		}
	}
	return nil
}

func (i *importer) refusePolicies(policies []stagedPolicy, reason error) {
	for _, p := range policies {
		importEntry(i, p.list, p.index, p.raw, func(*json.RawMessage) error { return reason })
	}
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
		for t := range img.Queues() {
			if _, ranked := slices.BinarySearch(i.rankedVHosts, t.Queue.VHost); ranked && i.r.Context().Err() == nil {
				check(t)
			}
		}
	}
	i.report.Notes = append(i.report.Notes, slices.Sorted(maps.Keys(notes))...)
}
