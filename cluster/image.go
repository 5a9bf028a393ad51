package cluster

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
)

// pruneAfter is how long the leaders of deleted topics are remembered. Their replicas resign first. Topics that this broker's
// metadata does not have yet would be forgotten, too, if it were shorter.
const pruneAfter = 10 * time.Second

// imageLoop follows the metadata. It takes over the cluster ID and the settings, and has the replicas follow.
func (n *Node) imageLoop(ctx context.Context) {
	var seen *meta.Image
	var deleted deletions
	tick := time.NewTicker(replicaRetry)
	defer tick.Stop()
	for {
		changed := n.ctl.Changed()
		current := n.registered.Load() // asked first: the image is as new, or newer
		img := n.Image()
		if img != seen && n.adopt(img) {
			old := seen
			if old == nil {
				old = meta.NewImage()
			}
			n.followSettings()
			policies := old.Policies != img.Policies || old.Features.Epoch != img.Features.Epoch // they set the retention of streams
			n.replicas.configsChanged(old, img, policies || n.settingsDiffer(old, img))
			n.Balancer.noteUndrained(old, img)
			if lacksTopics(old, img) {
				deleted.add(time.Now())
			}
			seen = img
		}
		if deleted.due(time.Now()) {
			n.leaders.Prune(func(k meta.PartitionKey) bool { return img.TopicsByID[k.Topic] != nil })
		}
		if seen != nil {
			n.replicas.reconcile(seen, current && n.store.votesKnown(seen))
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
			// A thousand replicas that are opened each ask for another pass, which looks at all of them.
			_ = retry.Sleep(ctx, reconcilePause)
		case <-tick.C:
		}
	}
}

// deletions says when the leaders of deleted topics are to be forgotten.
type deletions struct {
	last  time.Time // a topic was deleted
	prune time.Time // next; zero: nothing to forget
}

// add notes that a topic was deleted.
func (d *deletions) add(now time.Time) {
	if d.last = now; d.prune.IsZero() {
		d.prune = now.Add(pruneAfter)
	}
}

// due says whether leaders are to be forgotten now. Topics may have been deleted since the first one, so there may be another time.
func (d *deletions) due(now time.Time) bool {
	if d.prune.IsZero() || !now.After(d.prune) {
		return false
	}
	if d.prune = d.last.Add(pruneAfter); now.After(d.prune) { // else some may resign yet
		d.prune = time.Time{}
	}
	return true
}

// lacksTopics says whether a topic of the old image is not in the next. A topic that was deleted and made again has another ID.
func lacksTopics(old, next *meta.Image) bool {
	for id := range old.TopicsByID {
		if next.TopicsByID[id] == nil {
			return true
		}
	}
	return false
}

// adopt takes over the cluster ID of the metadata, once and durably. It returns false for metadata of another cluster, which
// this broker does not follow.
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
		n.log.Error("Keeping the cluster id", "err", err)
		return false
	}
	n.cluster.Store(&next.ClusterID)
	if err := n.gossip.JoinedCluster(img.ClusterID); err != nil {
		n.log.Warn("Telling the cluster id", "err", err)
	}
	n.log.Info("Member of the cluster", "cluster", img.ClusterID, "node", n.self)
	return true
}

// topicConfig resolves a topic's configuration.
func (n *Node) topicConfig(t *meta.Topic) config.Topic {
	c, err := config.ResolveTopic(n.Image().EffectiveConfigs(t), n.Config())
	if err != nil {
		n.log.Warn("Some settings of a topic are not usable", "topic", t.Name, "err", err)
	}
	return c
}
