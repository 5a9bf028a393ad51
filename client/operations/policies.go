package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// namedQueues limits the queues that one sentence about a policy names.
const namedQueues = 5

// QueuesOfPolicies returns a function that names the queues to which a policy or an operator policy of a virtual host
// applies. The function is usable even with an error.
func QueuesOfPolicies(ctx context.Context, client api.Client, vhost string) (func(api.Policy) []string, error) {
	queues, err := client.Queues(ctx, vhost, "name,policy,operator_policy")
	ordinary, operator := map[string][]string{}, map[string][]string{}
	for _, q := range queues {
		ordinary[q.PolicyName()] = append(ordinary[q.PolicyName()], q.Name)
		operator[q.OperatorPolicy] = append(operator[q.OperatorPolicy], q.Name)
	}
	return func(p api.Policy) []string {
		if p.Operator {
			return append([]string{}, operator[p.Name]...)
		}
		return append([]string{}, ordinary[p.Name]...)
	}, err
}

// CheckPolicy validates a policy locally, with the same checks as a broker of this version.
func CheckPolicy(p api.Policy) error {
	definition, err := json.Marshal(p.Definition)
	if err != nil {
		return err
	}
	return (&meta.QueuePolicy{Pattern: p.Pattern, ApplyTo: p.ApplyTo, Definition: string(definition)}).Check()
}

// PolicyLosses describes how a change of policies can delete messages, with one line for each policy and set of limits.
// The argument set is the name of the policy that the change sets, or "".
func PolicyLosses(p api.PolicyPreview, set string) (lines []string) {
	queues, removes := map[string][]string{}, map[string][]int64{}
	for _, e := range p.Queues {
		if len(e.Limits) == 0 {
			continue
		}
		cause := strings.Join(e.Limits, " and ")
		if e.After != "" && e.After != set {
			cause = "policy " + e.After + " takes over, and its " + cause
		}
		queues[cause], removes[cause] = append(queues[cause], e.Queue), append(removes[cause], e.Removes)
	}

	for _, cause := range sortedKeys(queues) {
		var sum int64
		for _, n := range removes[cause] {
			sum += n
		}
		line := cause + " can delete messages from " + humanize.List(queues[cause], namedQueues)
		switch {
		case slices.Contains(removes[cause], Unknown):
			line += ": an unknown number at once"
		case sum > 0:
			line += ": up to " + humanize.Plural(int(sum), "message") + " at once"
		}
		lines = append(lines, line)
	}
	return lines
}

// PolicySkips names the queues that match a new policy, but skip it because of their type.
func PolicySkips(p api.PolicyPreview) (lines []string) {
	queues := map[string][]string{}
	for _, e := range p.Queues {
		if e.Skipped != "" {
			why := fmt.Sprintf("%s queues skip this policy, because they do not have the key %s", e.Type, e.Skipped)
			queues[why] = append(queues[why], e.Queue)
		}
	}
	for _, why := range sortedKeys(queues) {
		lines = append(lines, why+": "+humanize.List(queues[why], namedQueues))
	}
	return lines
}

// PolicyScope returns what a user agrees to who confirms a change of policies: the queues with stricter limits. Other
// queues are left out, because temporary ones come and go.
func PolicyScope(p api.PolicyPreview) (s Scope) {
	for _, e := range p.Queues {
		if len(e.Limits) > 0 {
			s.Depends(e.After, e.Limits)
		}
		if e.Removes != 0 {
			s.Deletes(e.Queue, e.Removes)
		}
	}
	return s
}
