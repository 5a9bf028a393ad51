package console

import (
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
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
	Operator   bool           `json:"operator,omitempty"`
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
func (p Policy) Lines() string { return strings.Join(argumentLines(p.Definition), "\n") }

// Kind returns the value of the forms' field kind.
func (p Policy) Kind() string {
	if p.Operator {
		return "operator"
	}
	return "ordinary"
}

func readPolicies(v *visit) (*Policies, error) {
	out := &Policies{VHost: vhostOf(v.query)}
	policies, err := v.adm.API().Policies(v.ctx, out.VHost)
	if err != nil {
		return nil, missingVHost(err, out.VHost)
	}
	out.VHosts = v.vhosts(&out.Partial)
	queuesOf, err := operations.QueuesOfPolicies(v.ctx, v.adm.API(), out.VHost)
	out.note(err)
	var all []Policy
	for _, p := range policies {
		if v.matchesFilter(p.Name) {
			queues := len(queuesOf(p))
			all = append(all, Policy{p.Name, p.Pattern, p.ApplyTo, p.Priority, p.Definition, p.Operator, queues})
		}
	}
	policySorting.apply(v, all)
	out.Policies, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}
