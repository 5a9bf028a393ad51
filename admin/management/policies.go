package management

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/balsa-broker/balsa/queue"
)

// policy is a policy as the API and the definitions have it.
type policy struct {
	VHost      string      `json:"vhost,omitempty"`
	Name       string      `json:"name"`
	Pattern    string      `json:"pattern"`
	ApplyTo    string      `json:"apply-to"`
	Priority   json.Number `json:"priority"`
	Definition fields      `json:"definition"`
}

func describePolicy(p *queue.Policy) object {
	return object{"vhost": p.VHost, "name": p.Name, "pattern": p.Pattern, "apply-to": p.ApplyTo, "priority": p.Priority, "definition": p.Definition}
}

// policies lists the policies of a virtual host; "": of all.
func (a *api) policies(vhost string) []object {
	list := []object{}
	for _, v := range a.Queues.VHosts() {
		if vhost != "" && v != vhost {
			continue
		}
		for _, p := range a.Queues.Policies(v) {
			list = append(list, describePolicy(&p))
		}
	}
	return list
}

func (a *api) listPolicies(r *http.Request) (any, error) {
	vhost, err := a.vhostOf(r)
	if err != nil {
		return nil, err
	}
	return a.policies(vhost), nil
}

func (a *api) getPolicy(r *http.Request) (any, error) {
	for _, p := range a.Queues.Policies(part(r, "vhost")) {
		if p.Name == part(r, "name") {
			return describePolicy(&p), nil
		}
	}
	return nil, errNotFound
}

func (a *api) putPolicy(r *http.Request) (any, error) {
	var p policy
	if err := read(r, &p); err != nil {
		return nil, err
	}
	if _, err := a.vhostOf(r); err != nil {
		return nil, err
	}
	_, missing := a.getPolicy(r)
	p.VHost, p.Name = part(r, "vhost"), part(r, "name")
	if err := a.setPolicy(r.Context(), &p); err != nil {
		return nil, err
	}
	return put(missing != nil), nil
}

func (a *api) setPolicy(ctx context.Context, p *policy) error {
	priority, err := strconv.ParseInt(cmp.Or(p.Priority.String(), "0"), 10, 32)
	if err != nil {
		return badRequest("the priority is a whole number")
	}
	return a.Queues.SetPolicy(ctx, queue.Policy{
		VHost: p.VHost, Name: p.Name, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: int32(priority), Definition: p.Definition,
	})
}

func (a *api) deletePolicy(r *http.Request) (any, error) {
	return noBody, a.Queues.DeletePolicy(r.Context(), part(r, "vhost"), part(r, "name"))
}
