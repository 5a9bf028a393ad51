package cluster

import (
	"math"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
)

// This file fills replicas from a backup (docs/design/backup.md).

// ErrNotPlaced means that RestoreReplica must be called again later.
var ErrNotPlaced = replica.ErrNotPlaced

// RestoreReplica writes the files of a replica that the running restore fills, and opens the replica. It calls source
// only if the replica has not been restored before and is still wanted. The argument sizeBytes is the size of the log.
func (n *Node) RestoreReplica(
	key meta.PartitionKey, id uint64, sizeBytes int64, source func() (partition.Source, error),
) error {
	img, err := n.Metadata.CurrentImage()
	if err != nil {
		return ErrNotPlaced
	}
	return n.replicas.Restore(img, key, id, func(r *replica.Local, t *meta.Topic, cfg func() config.Topic) error {
		s, err := source()
		if err != nil {
			return err
		}
		return n.opener.WriteRestored(r, t, s, sizeBytes, cfg)
	})
}

// AwaitsRestore reports whether this broker has a replica of a partition that still lacks its log from the backup.
func (n *Node) AwaitsRestore(key meta.PartitionKey) bool {
	r, ok := n.replicas.Find(key)
	return ok && n.replicas.StateOf(r).Rest == replica.RestRestoring
}

// RoomForRestore returns how many bytes a restore may write before the disk nears the threshold at which it rejects
// produce requests. It returns math.MaxInt64 if the free space is unknown.
func (n *Node) RoomForRestore() int64 {
	_, free, err := n.disk.Check()
	if err != nil {
		return math.MaxInt64 // diskLoop reports the error
	}
	mark := max(n.disk.LastChecked().MarkBytes, 0)
	return max(int64(min(free, math.MaxInt64))-mark-mark/4, 0)
}
