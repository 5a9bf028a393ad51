package api

import (
	"context"
	"net/http"
)

// Policy gives settings to the queues or exchanges whose names match its pattern.
type Policy struct {
	Name       string         `json:"name"`
	VHost      string         `json:"vhost"`
	Pattern    string         `json:"pattern"`
	ApplyTo    string         `json:"apply-to"`
	Priority   int32          `json:"priority"`
	Definition map[string]any `json:"definition"`
	// Operator marks an operator policy, which bounds the values of arguments and ordinary policies.
	Operator bool `json:"operator,omitempty"`
}

func policiesPath(operator bool, parts ...string) string {
	list := "policies"
	if operator {
		list = "operator-policies"
	}
	return Path(append([]string{list}, parts...)...)
}

// Policies lists the policies of a virtual host, and then its operator policies.
func (c Client) Policies(ctx context.Context, vhost string) ([]Policy, error) {
	all, err := get[[]Policy](ctx, c, policiesPath(false, vhost))
	if err != nil {
		return nil, err
	}
	bounds, err := get[[]Policy](ctx, c, policiesPath(true, vhost))
	if HasStatus(err, http.StatusNotFound) { // The broker's version has no operator policies.
		return all, nil
	}
	for _, p := range bounds {
		p.Operator = true
		all = append(all, p)
	}
	return all, err
}

// SetPolicy creates or replaces a policy.
func (c Client) SetPolicy(ctx context.Context, p Policy) (created bool, err error) {
	return c.put(ctx, policiesPath(p.Operator, p.VHost, p.Name), p)
}

// DeletePolicy deletes the policy that the fields VHost, Name and Operator identify.
func (c Client) DeletePolicy(ctx context.Context, p Policy) error {
	return c.delete(ctx, policiesPath(p.Operator, p.VHost, p.Name))
}

// PolicyChange is the request for a PolicyPreview. It has exactly one of the two fields.
type PolicyChange struct {
	Set    *Policy  `json:"set,omitempty"`
	Delete []Policy `json:"delete,omitempty"` // only Name and Operator are used
}

// PolicyPreview describes what a change of policies would do to the existing queues.
type PolicyPreview struct {
	Replaces bool           `json:"replaces"` // a policy of this name exists
	Queues   []PolicyEffect `json:"queues"`   // the queues that the policies match before or after; sorted by name
}

// PolicyEffect is the effect of a change on one queue or stream.
type PolicyEffect struct {
	Queue string `json:"queue"`
	Type  string `json:"type"`
	// Before and After name the queue's policy, or its operator policy if the change is about one. They may be empty.
	Before string `json:"before"`
	After  string `json:"after"`
	// Skipped is the key for which this type of queue skips the new policy, or "".
	Skipped string `json:"skipped,omitempty"`
	// Limits names the limits that become stricter, and can delete messages.
	Limits []string `json:"limits,omitempty"`
	// Removes is the highest number of stored messages that these limits remove. It is -1 if that is unknown.
	Removes int64 `json:"removes"`
}

// PreviewPolicies validates a change of the policies of a virtual host, and returns its effect. It changes nothing.
func (c Client) PreviewPolicies(ctx context.Context, vhost string, change PolicyChange) (p PolicyPreview, err error) {
	_, err = c.Do(ctx, http.MethodPost, Path("policy-preview", vhost), change, &p)
	return p, err
}
