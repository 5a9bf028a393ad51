package cluster

import (
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
)

// ReplicaSize describes the log of a local replica.
type ReplicaSize struct {
	Bytes   int64
	Leading bool
}

// ReplicaSize returns the size of a local replica without waking or loading it. It returns false if the broker has no
// such replica, or cannot tell at the moment.
func (n *Node) ReplicaSize(key meta.PartitionKey) (ReplicaSize, bool) {
	r, stored := n.replicas.Find(key)
	if !stored {
		p, ok := n.temporary.Find(key.Topic, key.Partition)
		if !ok {
			return ReplicaSize{}, false
		}
		return ReplicaSize{Bytes: p.Summary().Size, Leading: true}, true
	}

	if p := r.Partition(); p != nil {
		summary := p.Summary()
		return ReplicaSize{Bytes: summary.Size, Leading: summary.Leading}, true
	}
	if n.replicas.StateOf(r).Rest != replica.RestStored {
		return ReplicaSize{}, false
	}

	// The replica has slept since the broker started, so its files do not change.
	if bytes := r.RestingBytes.Load(); bytes > 0 {
		return ReplicaSize{Bytes: bytes}, true
	}
	files, err := n.opt.FS.ReadDir(r.Dir)
	var bytes int64
	for _, f := range files {
		if info, err := f.Info(); err == nil && strings.HasSuffix(f.Name(), ".log") {
			bytes += info.Size()
		}
	}
	r.RestingBytes.Store(bytes)
	return ReplicaSize{Bytes: bytes}, err == nil
}
