package meta

import (
	"bytes"
	"maps"
	"slices"
)

// The commands of a restore need balsa.version 11.
const (
	kindBeginRestore   kind = 70
	kindRestoreTopic   kind = 71
	kindAdvanceRestore kind = 72
)

func (BeginRestore) kind() kind   { return kindBeginRestore }
func (RestoreTopic) kind() kind   { return kindRestoreTopic }
func (AdvanceRestore) kind() kind { return kindAdvanceRestore }

func (c BeginRestore) encode(w *writer) {
	w.restoreInfo(&c.RestoreInfo)
	w.uvarint(c.NextReplicaID)
	w.varint(c.NextProducerID)
	w.bool(c.Only != nil)
	if c.Only != nil {
		c.Only.encode(w)
	}
}

// encode writes the restore's ID, the version and the fields of the CreateTopic, the topic's former ID, and a flag for
// each partition.
func (c RestoreTopic) encode(w *writer) {
	w.string(c.Restore)
	w.byte(versionOf(c.Topic))
	c.Topic.encode(w)
	w.topicID(c.From)
	writeList(w, c.Stored, w.bool)
}

func (c AdvanceRestore) encode(w *writer) {
	w.string(c.ID)
	w.byte(byte(c.State))
	w.varint(c.At)
}

func (r *reader) restoreCommand(k kind) Command {
	switch k {
	case kindBeginRestore:
		c := BeginRestore{RestoreInfo: r.restoreInfo(), NextReplicaID: r.uvarint(), NextProducerID: r.varint()}
		if r.bool() {
			c.Only = new(r.restoreTopic())
		}
		return c
	case kindRestoreTopic:
		return r.restoreTopic()
	}
	return AdvanceRestore{ID: r.string(), State: RestoreState(r.Byte()), At: r.varint()}
}

func (r *reader) restoreTopic() RestoreTopic {
	c := RestoreTopic{Restore: r.string()}
	version := r.Byte()
	if version < commandVersion || version > createQueueVersion {
		r.fail("topic version")
	}
	c.Topic, c.From = r.createTopic(version), r.topicID()
	c.Stored = readList(r, 1, r.bool)
	return c
}

func (w *writer) restoreInfo(i *RestoreInfo) {
	for _, s := range []string{i.ID, i.Cluster, i.Backup, i.Topic, i.Queue} {
		w.string(s)
	}
	w.varint(i.BackupTime)
	w.varint(i.Started)
}

func (r *reader) restoreInfo() RestoreInfo {
	return RestoreInfo{
		ID: r.string(), Cluster: r.string(), Backup: r.string(), Topic: r.string(), Queue: r.string(),
		BackupTime: r.varint(), Started: r.varint(),
	}
}

func compareTopicIDs(a, b TopicID) int { return bytes.Compare(a[:], b[:]) }

// writeRestore writes the image's section for the restore: its description, state, end time and ClusterRestored, and
// then its topics in the order of their IDs. Each has its ID, its former ID, and the voters of each partition.
func writeRestore(w *writer, img *Image) {
	r := img.Restore
	if r == nil {
		return
	}
	w.restoreInfo(&r.RestoreInfo)
	w.byte(byte(r.State))
	w.varint(r.Finished)
	w.bool(r.ClusterRestored)
	topics := maps.Collect(r.Topics())
	w.uvarint(uint64(len(topics)))
	for _, id := range slices.SortedFunc(maps.Keys(topics), compareTopicIDs) {
		t := topics[id]
		w.b = append(append(w.b, id[:]...), t.From[:]...)
		writeList(w, t.Voters, w.replicas)
	}
}

func readRestore(r *reader, img *Image) {
	restore := &Restore{
		RestoreInfo: r.restoreInfo(), State: RestoreState(r.Byte()), Finished: r.varint(), ClusterRestored: r.bool(),
	}
	if restore.State < RestoreImporting || restore.State > RestoreCancelled {
		r.fail("restore")
	}
	var last TopicID
	for n := r.count(33); n > 0 && !r.Bad; n-- {
		id := r.topicID()
		if compareTopicIDs(last, id) >= 0 {
			r.fail("restored topics")
		}
		restore.topics.Set(id, &RestoredTopic{From: r.topicID(), Voters: readList(r, 1, r.replicas)})
		last = id
	}
	img.Restore = restore
}
