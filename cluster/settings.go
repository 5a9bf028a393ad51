package cluster

import (
	"maps"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// followedSettings is the image from which the broker's dynamic settings were last taken.
type followedSettings struct {
	mu  sync.Mutex // guards img, and orders the writes of Node.config
	img *meta.Image
}

// settingsDiffer reports whether two images give this broker different dynamic settings.
func (n *Node) settingsDiffer(a, b *meta.Image) bool {
	return !maps.Equal(a.ClusterConfig, b.ClusterConfig) || !maps.Equal(a.BrokerConfig[n.self], b.BrokerConfig[n.self])
}

// followSettings applies the dynamic settings of the newest image. Some settings control access, so they must be
// applied before the metadata lease is extended or a change is confirmed.
func (n *Node) followSettings() {
	f := &n.settings
	f.mu.Lock()
	defer f.mu.Unlock()
	img := n.Image()
	if img == f.img || img.ClusterID == "" || img.ClusterID != n.ClusterID() {
		return
	}
	if f.img == nil {
		f.img = meta.NewImage()
	}
	if n.settingsDiffer(f.img, img) {
		c, err := n.opt.Config.With(img.ClusterConfig, img.BrokerConfig[n.self])
		if err != nil {
			n.log.Warn("Some dynamic settings are not usable", "err", err)
		}
		n.config.Store(c)
	}
	f.img = img
}
