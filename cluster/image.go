package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
)

// pruneAfter is how long the leaders of deleted topics stay in the leader table. The delay lets the replicas of those
// topics resign first. It also keeps the entries of new topics that this broker's metadata does not have yet.
const pruneAfter = 10 * time.Second

// imageLoop applies each new image: it adopts the cluster ID and the settings, and reconciles the local replicas.
func (n *Node) imageLoop(ctx context.Context) {
	var seen *meta.Image
	var deleted deletions
	tick := time.NewTicker(replicaRetry)
	defer tick.Stop()
	for {
		changed := n.ctl.Changed()
		// Read the flag before the image. If the flag is set, the image then includes this broker's registration.
		current := n.registered.Load()
		img := n.Image()
		if img != seen && n.adopt(img) {
			old := seen
			if old == nil {
				old = meta.NewImage()
			}
			n.followSettings()
			// Policies set the retention of streams, and the feature level decides whether they apply.
			policies := old.Policies != img.Policies || old.Features.Epoch != img.Features.Epoch
			n.replicas.configsChanged(old, img, policies || n.settingsDiffer(old, img) || exclusionsDiffer(old, img))
			n.Balancer.noteUndrained(old, img)
			if lacksTopics(old, img) {
				deleted.add(time.Now())
			}
			seen = img
		}
		if deleted.due(time.Now()) {
			n.leaders.Prune(func(k meta.PartitionKey) bool { return img.TopicByID(k.Topic) != nil })
		}
		if seen != nil {
			n.replicas.reconcile(seen, current && n.store.votesKnown(seen))
			n.sleep.refresh()
			n.replicas.reconciled.Store(true)
			if current {
				n.replicas.current.Store(true)
			}
			n.Balancer.wakeDrain(seen)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-n.replicas.again:
			// Each replica that opens requests another pass over all replicas. The pause combines these requests into
			// one pass.
			_ = retry.Sleep(ctx, reconcilePause)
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

// adopt durably stores the metadata's cluster ID the first time it is seen. It returns false for metadata of another
// cluster, which this broker must not apply.
func (n *Node) adopt(img *meta.Image) bool {
	if img.ClusterID == "" {
		return false
	}
	switch id := n.ClusterID(); id {
	case img.ClusterID:
		return true
	case "":
	default:
		err := datadir.WrongCluster(n.opt.DataDir, id, img.ClusterID)
		n.mu.Lock()
		n.imageErr = err
		n.mu.Unlock()
		n.log.Error("Metadata of another cluster", "err", err)
		return false
	}
	next := n.identity
	next.ClusterID = img.ClusterID
	if err := next.Save(n.opt.FS, n.opt.DataDir); err != nil {
		n.log.Error("Storing the cluster ID", "err", err)
		return false
	}
	n.cluster.Store(&next.ClusterID)
	if err := n.gossip.JoinedCluster(img.ClusterID); err != nil {
		n.log.Warn("Announcing the cluster ID", "err", err)
	}
	n.log.Info("Member of the cluster", "cluster", img.ClusterID)
	return true
}

func (n *Node) topicConfig(t *meta.Topic) config.Topic {
	c, err := config.ResolveTopic(n.Image().EffectiveConfigs(t), n.Config())
	if err != nil {
		n.log.Warn("Some settings of a topic are not usable", "topic", t.Name, "err", err)
	}
	c.Mirror = MirrorLink(t)
	if FollowsSourceRetention(n.Image(), t) {
		c.RetentionTime, c.RetentionBytes = -1, -1
	}
	return c
}
