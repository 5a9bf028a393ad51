package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// A new cluster starts with the feature levels that all its initial members support. A cluster that predates feature
// levels finalizes its first levels once all its running brokers support them. A starting broker then raises
// balsa.version to meta.OldestLevel. Afterwards UpdateFeatures changes the levels, and a broker that does not support
// them cannot register.

// UpdateFeatures changes the finalized levels atomically. It returns when they are in effect on every broker.
func (ad *Admin) UpdateFeatures(ctx context.Context, updates []meta.FeatureUpdate, validateOnly bool) error {
	img := ad.metadata.Image()
	err := cmp.Or(checkSkippedPolicies(img, updates), checkLimits(img, updates))
	if err != nil {
		return err
	}
	cmd := meta.UpdateFeatures{Updates: updates}
	if validateOnly {
		_, _, err := meta.Apply(img, img.Version+1, cmd)
		return err
	}
	if err := ad.lease.ChangeEverywhere(ctx, cmd); err != nil {
		return err
	}

	if !img.HasScopes() && ad.metadata.Image().HasScopes() {
		for _, line := range img.AccessMigration().Narrowed {
			ad.log.Warn("The upgrade has narrowed an ACL", "change", line)
		}
	}
	return nil
}

// checkSkippedPolicies refuses to raise balsa.version to meta.KeptLevel if a queue would then skip its policy
// and behave differently. It could lose its dead-letter exchange, or get the limits of a lower policy.
func checkSkippedPolicies(img *meta.Image, updates []meta.FeatureUpdate) error {
	describe := func(q *meta.Queue, policy string) string {
		return fmt.Sprintf("%s queue %q in vhost %q would skip policy %q", q.Type(), q.Name, q.VHost, policy)
	}
	return checkQueuePolicies(img, updates, img.PolicyLostAtKeptLevel, describe,
		"a queue skips a policy with a key for another type of queue, as in RabbitMQ",
		"Give each type of queue its own policy with --apply-to, and only the keys of that type. "+
			"For a queue whose name begins with %, add an alternative such as ^%DLQ% to the pattern, or exclude it.")
}

// checkLimits refuses to raise balsa.version to meta.KeptLevel if a queue's length limit would then be lower or
// drop its oldest messages.
func checkLimits(img *meta.Image, updates []meta.FeatureUpdate) error {
	describe := func(q *meta.Queue, policy string) string {
		return fmt.Sprintf("%q for queue %q in vhost %q", policy, q.Name, q.VHost)
	}
	const remedy = "Delete each such policy, upgrade, and then set it again."
	return cmp.Or(
		checkQueuePolicies(img, updates, img.LimitDividedAtKeptLevel, describe,
			"the length limit of an operator policy covers all partitions of a queue together, and could drop messages",
			remedy),
		checkQueuePolicies(img, updates, img.OverflowReplacedAtKeptLevel, describe,
			"a policy's overflow overrides x-overflow in a quorum queue, and could drop messages", remedy),
	)
}

// checkQueuePolicies refuses to raise balsa.version to meta.KeptLevel if the function affected names a policy for some
// queue. The error states the change, describes the first such queues, and ends with the remedy.
func checkQueuePolicies(
	img *meta.Image, updates []meta.FeatureUpdate, affected func(*meta.Topic) (policy string),
	describe func(q *meta.Queue, policy string) string, change, remedy string,
) error {
	if img.Policies == nil || !raisesTo(img, updates, meta.KeptLevel) {
		return nil
	}
	var queues []string
	for t := range img.Queues() {
		if policy := affected(t); policy != "" {
			queues = append(queues, describe(t.Queue, policy))
		}
	}
	if len(queues) == 0 {
		return nil
	}
	return &meta.Error{Code: meta.ErrFeatureUpdate.Code, Message: fmt.Sprintf(
		"From balsa.version %d on, %s: %s. %s", meta.KeptLevel, change, firstFew(queues), remedy)}
}

// raisesTo reports whether updates raise balsa.version from below a level to at least that level.
func raisesTo(img *meta.Image, updates []meta.FeatureUpdate, level int16) bool {
	reaches := func(u meta.FeatureUpdate) bool { return u.Name == meta.FeatureBalsa && u.Level >= level }
	return img.Feature(meta.FeatureBalsa) < level && slices.ContainsFunc(updates, reaches)
}

// firstFew sorts the items and joins at most three of them for an error message.
func firstFew(items []string) string {
	slices.Sort(items)
	return humanize.List(items, 3)
}
