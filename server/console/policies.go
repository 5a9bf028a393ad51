package console

import (
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/operations"
)

// Policies is one page of the policies of a virtual host.
type Policies struct {
	Partial
	Paging
	VHost    string   `json:"vhost"`
	VHosts   []string `json:"vhosts"`
	Policies []Policy `json:"policies"`
}

// Policy is a row in the list of policies. Unlike api.Policy, it has a number of queues and no virtual host.
type Policy struct {
	Name       string         `json:"name"`
	Pattern    string         `json:"pattern"`
	ApplyTo    string         `json:"apply-to"`
	Priority   int32          `json:"priority"`
	Definition map[string]any `json:"definition"`
	Queues     int            `json:"queues"` // the number of queues that it applies to
}

var policySorting = sorting[Policy]{
	ascending("name", func(p Policy) string { return p.Name }),
	descending("priority", func(p Policy) int32 { return p.Priority }),
	descending("queues", func(p Policy) int { return p.Queues }),
}

// NoEffect names the keys of the definition that Balsa stores but does not act on.
func (p Policy) NoEffect() []string { return meta.PolicyNoEffect(p.Definition) }

// Lines returns the definition in the syntax of the policy form.
func (p Policy) Lines() string { return strings.Join(definitionLines(p.Definition), "\n") }

func definitionLines(definition map[string]any) (lines []string) {
	for _, a := range listArguments(definition, nil) {
		text, isText := definition[a.Name].(string)
		if isText && operations.TypedValue(text) == any(text) && isLine(text) && text == strings.TrimSpace(text) {
			a.Value = text // this string needs no quotes
		}
		lines = append(lines, a.Name+"="+a.Value)
	}
	return lines
}

func readPolicies(v *visit) (*Policies, error) {
	out := &Policies{VHost: vhostOf(v.query)}
	var all []Policy
	if err := v.listIn(out.VHost, "policies", nil, &all); err != nil {
		return nil, err
	}
	out.VHosts = v.vhosts(&out.Partial)
	queues, err := operations.QueuesByPolicy(v.ctx, v.adm.API(), out.VHost)
	out.note(err)
	all = slices.DeleteFunc(all, func(p Policy) bool { return !v.matchesFilter(p.Name) })
	for i := range all {
		all[i].Queues = len(queues[all[i].Name])
	}
	policySorting.apply(v, all)
	out.Policies, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}
