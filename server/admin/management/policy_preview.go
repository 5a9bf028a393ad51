package management

// This file predicts the effect of a change of policies. It applies the change to a copy of the metadata, so the
// prediction follows the same rules as the queues.

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// policyPreviewPath takes an api.PolicyChange, and returns an api.PolicyPreview. RabbitMQ has no such request.
const policyPreviewPath = "/api/policy-preview/{vhost}"

// maxPreviewedDeletions limits the policies that one preview deletes.
const maxPreviewedDeletions = 1000

// policyTrial is a change of policies, with the metadata before and after it.
type policyTrial struct {
	before, after *meta.Image
	operator      bool            // the change is about operator policies
	changed       map[string]bool // the names of the policies
	set           meta.QueueName  // the key of the policy that is set, if any
}

// tryPolicies applies a change to a copy of the metadata.
func tryPolicies(img *meta.Image, vhost string, set *policy, deleted []api.Policy) (*policyTrial, error) {
	trial := &policyTrial{before: img, after: img, changed: map[string]bool{}}
	var commands []meta.SetPolicy
	if set != nil {
		set.VHost = vhost
		p, err := set.parse()
		if err != nil {
			return nil, err
		}
		command, err := p.Command(img)
		if err != nil {
			return nil, err
		}
		commands = append(commands, command)
		trial.set, trial.operator, trial.changed[p.Name] = command.Name, p.Operator, true
	}
	for _, p := range deleted {
		key := queue.Policy{VHost: vhost, Name: p.Name, Operator: p.Operator}.Key()
		commands = append(commands, meta.SetPolicy{Name: key})
		trial.operator, trial.changed[p.Name] = p.Operator, true
	}

	for _, command := range commands {
		next, _, err := meta.Apply(trial.after, trial.after.Version+1, command)
		if err != nil {
			return nil, err
		}
		trial.after = next
	}
	return trial, nil
}

func (a *handlers) previewPolicies(r *http.Request, vhost string) (any, error) {
	var change struct {
		Set    *policy      `json:"set"`
		Delete []api.Policy `json:"delete"`
	}
	if err := decodeBody(r, &change); err != nil {
		return nil, err
	}
	if (change.Set == nil) == (len(change.Delete) == 0) || len(change.Delete) > maxPreviewedDeletions {
		return nil, badRequest("the request must have either set, or delete with at most 1000 policies")
	}
	trial, err := tryPolicies(a.Node.Image(), vhost, change.Set, change.Delete)
	if err != nil {
		return nil, err
	}
	if err := checkPoliciesOfMember(r, vhost, change.Set, change.Delete); err != nil {
		return nil, err
	}

	// Find the queues that the change concerns. Patterns can be slow, so none is evaluated after the request has ended.
	ctx, sees := r.Context(), a.visibility(r)
	preview := api.PolicyPreview{Replaces: trial.before.Policies.Get(trial.set) != nil, Queues: []api.PolicyEffect{}}
	var shortened []string // the topics of the queues that may have to remove messages
	for t := range trial.before.Queues() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if t.Queue.VHost != vhost || !sees(auth.OnQueue, vhost, t.Queue.Name) {
			continue
		}
		if e, concerned := trial.effectOn(t); concerned {
			preview.Queues = append(preview.Queues, e)
			if t.HasLedger() && len(immediate(trial.after, e.Limits)) > 0 {
				shortened = append(shortened, t.Name)
			}
		}
	}
	slices.SortFunc(preview.Queues, func(a, b api.PolicyEffect) int { return strings.Compare(a.Queue, b.Queue) })

	// Count the messages that exceed the new limits.
	var reports reportsByTopic
	if len(shortened) > 0 {
		reports = a.reports(ctx, shortened...)
	}
	for i, e := range preview.Queues {
		if limits := immediate(trial.after, e.Limits); len(limits) > 0 {
			preview.Queues[i].Removes = a.excess(ctx, trial.after, trial.after.Queue(vhost, e.Queue), limits, reports)
		}
	}
	return preview, nil
}

// effectOn returns the effect on a queue without the field Removes, and whether the change concerns the queue.
func (p *policyTrial) effectOn(t *meta.Topic) (api.PolicyEffect, bool) {
	nameIn := func(img *meta.Image) string {
		if p.operator {
			return img.OperatorPolicyOf(t)
		}
		name, _ := img.PolicyOf(t)
		return name
	}
	e := api.PolicyEffect{
		Queue: t.Queue.Name, Type: t.Queue.Type(), Before: nameIn(p.before), After: nameIn(p.after),
		Skipped: p.after.SkippedKey(t, p.set),
	}
	if !p.changed[e.Before] && !p.changed[e.After] && e.Skipped == "" {
		return e, false
	}

	e.Limits = loweredLimits(p.before, p.after, t)
	return e, true
}

// loweredLimits returns the keys of the limits that a change of policies sets or lowers in a queue.
func loweredLimits(before, after *meta.Image, t *meta.Topic) (keys []string) {
	was, now := deletingLimits(before, t), deletingLimits(after, t)
	for _, key := range meta.LimitingKeys {
		old, had := was[key]
		if limit, has := now[key]; has && limit >= 0 && (!had || old < 0 || limit < old) {
			keys = append(keys, key)
		}
	}
	return keys
}

// deletingLimits returns the limits with which a queue deletes messages, by key. A negative value is no limit.
func deletingLimits(img *meta.Image, t *meta.Topic) map[string]int64 {
	if !t.HasLedger() {
		limits, configs := map[string]int64{}, img.EffectiveConfigs(t)
		for key, setting := range map[string]string{"max-age": "retention.ms", "max-length-bytes": "retention.bytes"} {
			if n, err := strconv.ParseInt(configs[setting], 10, 64); err == nil {
				limits[key] = n
			}
		}
		return limits
	}

	o := options.WithoutHold(img, t)
	limits := map[string]int64{"message-ttl": o.TTL, "expires": o.Expires}
	if !o.RejectPublish {
		limits["max-length"], limits["max-length-bytes"] = o.MaxLength, o.MaxBytes
	}
	return limits
}

// immediate returns those of the limits that apply to the messages that are already stored.
func immediate(img *meta.Image, limits []string) []string {
	sparesThePast := img.Feature(meta.FeatureBalsa) >= meta.KeptLevel
	return slices.DeleteFunc(slices.Clone(limits), func(key string) bool {
		return sparesThePast && (key == "message-ttl" || key == "expires")
	})
}

// excess returns the highest number of stored messages that new limits remove from a queue, or -1 if that is unknown.
// Only max-length gives an exact number, because sizes and ages are not reported.
func (a *handlers) excess(
	ctx context.Context, img *meta.Image, t *meta.Topic, limits []string, reports reportsByTopic,
) (messages int64) {
	if !a.hasLeaders(t) {
		return -1
	}
	if !t.HasLedger() {
		return a.Queues.StreamLength(ctx, t)
	}

	var kept int64 // in each partition
	if slices.Equal(limits, []string{"max-length"}) {
		kept = options.WithoutHold(img, t).MaxLength
	}
	for _, partition := range reports[t.Name] {
		messages += max(partition.Ready-kept, 0)
	}
	return messages
}

// hasLeaders reports whether every partition of a queue has a leader, so that its counts are complete.
func (a *handlers) hasLeaders(t *meta.Topic) bool {
	for p := range int32(len(t.Partitions)) {
		if _, led := a.Node.Leader(t.ID, p); !led {
			return false
		}
	}
	return true
}

// checkPoliciesOfMember returns the error with which a member's change of policies would be refused.
func checkPoliciesOfMember(r *http.Request, vhost string, set *policy, deleted []api.Policy) error {
	ctx := r.Context()
	if !homeOf(ctx).IsTeam() {
		return nil
	}

	admin := adminOf(ctx).DryRun()
	for _, p := range deleted {
		if err := admin.DeletePolicy(ctx, vhost, p.Name, p.Operator); err != nil {
			return err
		}
	}
	if set == nil {
		return nil
	}
	p, err := set.parse()
	if err != nil {
		return err
	}
	return admin.SetPolicy(ctx, p)
}
