package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/internal/retry"
)

// pruneAfter is how long the leaders of deleted topics stay in the leader table. The delay lets the replicas of those
// topics resign first. It also keeps the entries of new topics that this broker's metadata does not have yet.
const pruneAfter = 10 * time.Second

// imageLoop applies each new image: it adopts the cluster ID and the settings, and reconciles the local replicas.
func (n *Node) imageLoop(ctx context.Context) {
	var seen *meta.Image
	var deleted deletions
	tick := time.NewTicker(replica.RetryPause)
	defer tick.Stop()
	for {
		changed := n.ctl.Changed()
		// Read the flag before the image. If the flag is set, the image then includes this broker's registration.
		current := n.Metadata.Registered()
		img := n.Image()
		if img != seen && n.registrar.Adopt(img) {
			old := seen
			if old == nil {
				old = meta.NewImage()
			}
			n.Metadata.FollowSettings()
			// Policies set the retention of streams, and the feature level decides whether they apply.
			policies := old.Policies != img.Policies || old.Features.Epoch != img.Features.Epoch
			allTopics := policies || n.Metadata.SettingsDiffer(old, img) || metaclient.ExclusionsDiffer(old, img)
			n.replicas.ConfigsChanged(old, img, allTopics)
			if allTopics {
				n.sleep.ChangedAll() // retention may be due at other times, and an unused queue may expire now
			}
			n.balancer.NoteUndrained(old, img)
			if lacksTopics(old, img) {
				deleted.add(time.Now())
			}
			seen = img
		}
		if deleted.due(time.Now()) {
			n.leaders.Prune(func(k meta.PartitionKey) bool { return img.TopicByID(k.Topic) != nil })
		}
		if seen != nil {
			n.replicas.Reconcile(seen, current && n.store.VotesKnown(seen))
			n.sleep.Refresh()
			n.replicas.Reconciled.Store(true)
			if current {
				n.replicas.Current.Store(true)
				n.Admin.NoteDeletions(seen)
			}
			n.balancer.WakeDrain(seen)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-n.replicas.Again:
			// Each replica that opens requests another pass over all replicas. The pause combines these requests into
			// one pass.
			_ = retry.Sleep(ctx, replica.ReconcilePause)
		case <-tick.C:
		}
	}
}

// deletions schedules the pruning of deleted topics from the leader table.
type deletions struct {
	last  time.Time // when a topic was last deleted
	prune time.Time // when to prune next; zero if nothing is pending
}

func (d *deletions) add(now time.Time) {
	if d.last = now; d.prune.IsZero() {
		d.prune = now.Add(pruneAfter)
	}
}

// due reports whether to prune now. If another topic was deleted less than pruneAfter ago, it also schedules the next
// pruning.
func (d *deletions) due(now time.Time) bool {
	if d.prune.IsZero() || !now.After(d.prune) {
		return false
	}
	if d.prune = d.last.Add(pruneAfter); now.After(d.prune) { // no deletion is more recent than pruneAfter
		d.prune = time.Time{}
	}
	return true
}

// lacksTopics reports whether a topic was deleted between the two images. That includes a topic that was recreated,
// because it has a new ID.
func lacksTopics(old, next *meta.Image) bool {
	changes := next.TopicChanges(old)
	return len(changes) > 0 && changes[0].New == nil // removals come first
}
