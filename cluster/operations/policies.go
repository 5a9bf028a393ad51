package operations

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// QueuesByPolicy returns the names and types of the queues in a virtual host, grouped by the name of their policy.
func QueuesByPolicy(ctx context.Context, client api.Client, vhost string) (map[string][]api.Queue, error) {
	queues, err := client.Queues(ctx, vhost, "name,type,policy")
	grouped := map[string][]api.Queue{}
	for _, q := range queues {
		grouped[q.PolicyName()] = append(grouped[q.PolicyName()], q)
	}
	return grouped, err
}

// CheckPolicy validates a policy locally, with the same checks as a broker of this version.
func CheckPolicy(p api.Policy) error {
	definition, err := json.Marshal(p.Definition)
	if err != nil {
		return err
	}
	return (&meta.QueuePolicy{Pattern: p.Pattern, ApplyTo: p.ApplyTo, Definition: string(definition)}).Check()
}

// PreviewPolicy returns the queues to which a policy would apply, and whether it would replace a policy of the same
// name. The policy must have passed CheckPolicy.
func PreviewPolicy(ctx context.Context, client api.Client, p api.Policy) (_ []api.Queue, replaces bool, _ error) {
	others, err := client.Policies(ctx, p.VHost)
	if err != nil {
		return nil, false, err
	}
	queues, err := declaredQueues(ctx, client, p.VHost)
	if err != nil {
		return nil, false, err
	}
	matches := policyMatcher(ctx, p)
	queues = slices.DeleteFunc(queues, func(q api.Queue) bool { return !matches(q) })
	for _, o := range others {
		if o.Name == p.Name {
			replaces = true
		} else if o.Priority > p.Priority || (o.Priority == p.Priority && o.Name < p.Name) {
			queues = slices.DeleteFunc(queues, policyMatcher(ctx, o))
		}
	}
	return queues, replaces, ctx.Err()
}

// declaredQueues lists the queues and streams of a virtual host without the plain topics, to which no policy applies.
func declaredQueues(ctx context.Context, client api.Client, vhost string) (queues []api.Queue, err error) {
	var all []struct {
		api.Queue
		Declared bool // older brokers omit it
	}
	err = client.Get(ctx, api.Path("queues", vhost)+"?columns=name,type,policy,arguments,declared", &all)
	for _, q := range all {
		if q.Declared || q.Type != "stream" || q.Arguments["x-queue-type"] != nil {
			queues = append(queues, q.Queue)
		}
	}
	return queues, err
}

// policyMatcher returns a test for the queues and declared streams that a policy's pattern and kind select. As in the
// broker, an invalid pattern matches nothing. Patterns can be slow, so none is evaluated after ctx has ended.
func policyMatcher(ctx context.Context, p api.Policy) func(api.Queue) bool {
	pattern, err := regexp.Compile(p.Pattern)
	return func(q api.Queue) bool {
		kind := q.Type + "_queues"
		if q.Type == "stream" {
			kind = "streams"
		}
		applies := p.ApplyTo == "all" || p.ApplyTo == "queues" || p.ApplyTo == kind
		return applies && err == nil && ctx.Err() == nil && pattern.MatchString(q.Name)
	}
}
