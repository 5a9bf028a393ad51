package management

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/queue"
)

// policy is a policy as it appears in the API and in a definitions file.
type policy struct {
	api.Policy
	// These fields replace those of api.Policy, to accept the other encodings that RabbitMQ accepts.
	Pattern    *string     `json:"pattern"` // nil if it is missing, which must not be taken for the empty pattern
	Priority   json.Number `json:"priority"`
	Definition fields      `json:"definition"`
}

// operatorPolicyComponent is the component name of operator policies, which a definitions file lists as parameters.
const operatorPolicyComponent = "operator_policy"

// isOperator reports whether a request is about operator policies. They have the same form as ordinary ones.
func isOperator(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/api/operator-policies") }

func describePolicy(p *queue.Policy) object {
	return object{"vhost": p.VHost, "name": p.Name, "pattern": p.Pattern, "apply-to": p.ApplyTo, "priority": p.Priority, "definition": p.Definition}
}

// policies lists the policies of a virtual host, or of all if vhost is empty.
func (a *handlers) policies(vhost string, operator bool) []object {
	list := []object{}
	for _, v := range a.Queues.VHosts() {
		if vhost != "" && v != vhost {
			continue
		}
		for _, p := range a.Queues.Policies(v) {
			if p.Operator == operator {
				list = append(list, describePolicy(&p))
			}
		}
	}
	return list
}

func (a *handlers) listPolicies(r *http.Request, vhost string) (any, error) {
	return a.policies(vhost, isOperator(r)), nil
}

func (a *handlers) getPolicy(r *http.Request) (any, error) {
	for _, p := range a.Queues.Policies(pathValue(r, "vhost")) {
		if p.Name == pathValue(r, "name") && p.Operator == isOperator(r) {
			return describePolicy(&p), nil
		}
	}
	return nil, errNotFound
}

func (a *handlers) putPolicy(r *http.Request) (any, error) {
	var p policy
	if err := decodeBody(r, &p); err != nil {
		return nil, err
	}
	if _, err := a.vhostOf(r); err != nil {
		return nil, err
	}
	_, missing := a.getPolicy(r)
	p.VHost, p.Name, p.Operator = pathValue(r, "vhost"), pathValue(r, "name"), isOperator(r)
	if err := a.setPolicy(r.Context(), &p); err != nil {
		return nil, err
	}
	return putStatus(missing != nil), nil
}

func (p *policy) parse() (queue.Policy, error) {
	if p.Pattern == nil {
		return queue.Policy{}, badRequest("key_missing: a policy needs a pattern; .* matches all names")
	}
	priority, ok := wholeNumber(cmp.Or(p.Priority, "0"))
	if !ok {
		return queue.Policy{}, badRequest("the priority must be a whole number")
	}
	p.Definition.normalizeNumbers()
	return queue.Policy{
		VHost: p.VHost, Name: p.Name, Pattern: *p.Pattern, ApplyTo: p.ApplyTo, Priority: priority,
		Definition: p.Definition, Operator: p.Operator,
	}, nil
}

func (a *handlers) setPolicy(ctx context.Context, p *policy) error {
	parsed, err := p.parse()
	if err != nil {
		return err
	}
	auditSettings(ctx, object{"pattern": parsed.Pattern, "definition": parsed.Definition})
	return adminOf(ctx).SetPolicy(ctx, parsed)
}

func (a *handlers) deletePolicy(r *http.Request) (any, error) {
	ctx := r.Context()
	return noBody, adminOf(ctx).DeletePolicy(ctx, pathValue(r, "vhost"), pathValue(r, "name"), isOperator(r))
}
