package meta

import (
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// RestoreState is the progress of a restore. The values are stored, and a restore's state only increases.
type RestoreState uint8

const (
	RestoreImporting RestoreState = iota + 1 // the metadata of a whole cluster is being created
	RestoreLoading                           // the replicas download their logs
	RestoreDone
	RestoreCancelled
)

// RestoreInfo describes a restore. Times are in Unix milliseconds.
type RestoreInfo struct {
	ID                  string
	Cluster, Backup     string // the cluster that made the backup, and the backup's ID
	BackupTime, Started int64
	// Topic is the name of the one topic that is restored, and Queue its name as a queue. Topic is empty if a whole
	// cluster is restored. For a whole virtual host, it is only the qualifier; see Team.
	Topic, Queue string
}

// Restore is the cluster's running restore, or its last one (docs/design/backup.md). It is immutable.
type Restore struct {
	RestoreInfo
	State    RestoreState
	Finished int64 // Unix ms
	// ClusterRestored is set from the first restore of a whole cluster on. Such a restore keeps the backup's topic IDs,
	// and a cluster must never use a topic ID twice.
	ClusterRestored bool

	topics persistent.Map[TopicID, *RestoredTopic] // the topics that it has created; empty once it has ended
}

// RestoredTopic says how the replicas of a topic get their first log. It is immutable.
type RestoredTopic struct {
	From TopicID // the topic's ID in the backup
	// Voters lists, for each partition, the replicas that download its log. They take the place of Partition.Initial,
	// which is empty, so that no replica ever bootstraps an empty log. The list is nil for a partition without a log.
	Voters [][]Replica
}

// Running reports whether r is a restore that has not ended. r may be nil.
func (r *Restore) Running() bool { return r != nil && r.State < RestoreDone }

// Topics yields the topics that a running restore has created, even if they have been deleted since.
func (r *Restore) Topics() iter.Seq2[TopicID, *RestoredTopic] { return r.topics.All() }

// Created reports whether a running restore has created a topic.
func (r *Restore) Created(id TopicID) bool { return r.topics.Get(id) != nil }

// Fills reports whether a replica gets its first log from the running restore. r may be nil.
func (r *Restore) Fills(key PartitionKey, replica uint64) bool {
	if r == nil {
		return false
	}
	t := r.topics.Get(key.Topic)
	return t != nil && int(key.Partition) < len(t.Voters) &&
		slices.ContainsFunc(t.Voters[key.Partition], func(v Replica) bool { return v.ID == replica })
}

// BeginRestore starts a restore. It needs RemoteLevel, and is rejected while another restore is running. If Only is
// nil, it restores a whole cluster, which must have no topics except internal ones. RestoreTopic then creates the
// topics, and no other topic can be created until the state is RestoreLoading. The restore of a virtual host has no
// Only either. It needs TeamsLevel, and holds up only the new topics of that virtual host.
type BeginRestore struct {
	RestoreInfo
	// The counters are raised to at least these values (safety rule T10).
	NextReplicaID  uint64
	NextProducerID int64
	Only           *RestoreTopic
}

// RestoreTopic creates a topic for the restore with the ID Restore. It replaces an internal topic of the same name.
// Stored says for each partition whether the backup has a log for it.
type RestoreTopic struct {
	Restore string
	Topic   CreateTopic
	From    TopicID
	Stored  []bool
}

// AdvanceRestore moves a restore to a later state. RestoreCancelled deletes its topic, and is rejected for the restore
// of a whole cluster. At is the time in Unix milliseconds.
type AdvanceRestore struct {
	ID    string
	State RestoreState
	At    int64
}

// maxRestoredCounter keeps the ID counters far from overflowing, whatever a backup says.
const maxRestoredCounter = 1 << 62

func (c BeginRestore) apply(e *edit) (any, error) {
	img, old := e.img, e.img.Restore
	if old != nil && old.ID == c.ID {
		return nil, nil // a retry after a lost response
	}
	if err := c.check(img); err != nil {
		return nil, err
	}
	next := &Restore{RestoreInfo: c.RestoreInfo, State: RestoreImporting}
	next.ClusterRestored = c.Topic == "" || (old != nil && old.ClusterRestored)
	replicaID := img.NextReplicaID
	img.NextReplicaID = max(replicaID, c.NextReplicaID)
	if c.Only != nil {
		if err := c.Only.create(e, next); err != nil {
			img.NextReplicaID = replicaID
			return nil, err
		}
		next.State = RestoreLoading
	}
	img.Restore, img.NextProducerID = next, max(img.NextProducerID, c.NextProducerID)
	return nil, nil
}

func (c BeginRestore) check(img *Image) error {
	if err := img.NeedsLevel(RemoteLevel, "Restores"); err != nil {
		return err
	}
	longest := max(len(c.ID), len(c.Cluster), len(c.Backup), len(c.Topic), len(c.Queue))
	switch {
	case c.ID == "" || longest > maxStringLength || (c.Topic == "" || c.Team() != "") != (c.Only == nil),
		c.Only != nil && c.Only.Topic.Internal,
		c.NextReplicaID > maxRestoredCounter || c.NextProducerID > maxRestoredCounter:
		return refuse(kerr.InvalidRequest, "the description of the restore is invalid")
	case img.Restore.Running():
		return refuse(kerr.PolicyViolation, "another restore is running, from backup %s", img.Restore.Backup)
	case c.Only != nil:
		return nil
	case c.Team() != "":
		return img.NeedsLevel(TeamsLevel, "Restores of a virtual host")
	case c.Cluster == img.ClusterID, img.Restore != nil && img.Restore.ClusterRestored:
		return refuse(kerr.PolicyViolation, "a whole backup can be restored only into a new cluster: start brokers "+
			"with empty data directories, or restore single topics and queues")
	}
	for t := range img.Topics() {
		if !t.Internal {
			return refuse(kerr.PolicyViolation, "a whole backup can be restored only into a cluster without topics "+
				"and queues, but this cluster has the topic %s", t.Name)
		}
	}
	return nil
}

func (c RestoreTopic) apply(e *edit) (any, error) {
	old := e.img.Restore
	if old == nil || old.ID != c.Restore || old.State != RestoreImporting {
		return nil, refuse(kerr.InvalidRequest, "restore %.100s is not creating topics", c.Restore)
	}
	if old.Created(c.Topic.ID) {
		return nil, nil // a retry, or the next controller repeats the import
	}
	next := *old
	next.topics = old.topics.Fork()
	if err := c.create(e, &next); err != nil {
		return nil, err
	}
	e.img.Restore = &next
	return nil, nil
}

// create creates the topic, and adds it to r, which must be a private copy.
func (c *RestoreTopic) create(e *edit, r *Restore) error {
	if len(c.Stored) != len(c.Topic.Partitions) || e.img.TopicByID(c.Topic.ID) != nil {
		return refuse(kerr.InvalidRequest, "the description of the restored topic %.300s is invalid", c.Topic.Name)
	}
	// A client's first request for a group creates the internal topic, and no user can delete it.
	replaced := e.img.Topic(c.Topic.Name)
	if replaced != nil && replaced.Internal && c.Topic.Internal {
		e.dropTopic(replaced)
	}
	if _, err := c.Topic.create(e); err != nil {
		if replaced != nil && e.img.TopicByID(replaced.ID) == nil {
			e.putTopic(replaced)
		}
		return err
	}
	t := *e.img.TopicByID(c.Topic.ID)
	t.Partitions = slices.Clone(t.Partitions)
	restored := &RestoredTopic{From: c.From, Voters: make([][]Replica, len(t.Partitions))}
	for i, stored := range c.Stored {
		if p := &t.Partitions[i]; stored {
			restored.Voters[i] = p.Initial
			p.Initial, p.Created = nil, false
		}
	}
	e.putTopic(&t)
	r.topics.Set(t.ID, restored)
	return nil
}

func (c AdvanceRestore) apply(e *edit) (any, error) {
	old := e.img.Restore
	switch {
	case old == nil || old.ID != c.ID || c.State < RestoreLoading || c.State > RestoreCancelled:
		return nil, refuse(kerr.InvalidRequest, "there is no restore %.100s", c.ID)
	case c.State == old.State:
		return nil, nil // a retry after a lost response
	case !old.Running():
		return nil, refuse(kerr.InvalidRequest, "the restore has already ended")
	case c.State == RestoreCancelled && old.Topic == "":
		return nil, refuse(kerr.PolicyViolation, "the restore of a whole cluster cannot be cancelled: delete the "+
			"topics that cannot be restored, or start again with empty data directories")
	case c.State == RestoreCancelled && e.img.HasVHost(old.Team()):
		return nil, refuse(kerr.PolicyViolation, "the restore of a virtual host cannot be cancelled: delete the "+
			"topics that cannot be restored, or the virtual host")
	}
	next := *old
	next.State = c.State
	if c.State == RestoreCancelled {
		for id := range old.Topics() { // at most one exists, so the order does not matter
			if t := e.img.TopicByID(id); t != nil {
				e.dropTopic(t)
			}
		}
	}
	if !next.Running() {
		next.Finished, next.topics = c.At, persistent.Map[TopicID, *RestoredTopic]{}
	}
	e.img.Restore = &next
	return nil, nil
}

// checkNotImporting rejects a new topic that could take the name of a topic that is about to be restored.
func (i *Image) checkNotImporting(c CreateTopic) error {
	switch r := i.Restore; {
	case r == nil || r.State != RestoreImporting:
	case r.Team() == "":
		return refuse(kerr.PolicyViolation, "the cluster is being restored from a backup: try again in a moment")
	case r.Team() == c.vhost():
		return refuse(kerr.PolicyViolation, "the vhost is being restored from a backup: try again in a moment")
	}
	return nil
}
