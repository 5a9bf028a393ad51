package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// A shared object is copied when the backup needs less than a quarter of it, unless it is smaller than minRepackBytes.
const minRepackBytes = 64 << 10

// finish writes the image, the table and, last, the manifest.
func (a *attempt) finish(ctx context.Context, began time.Time) (*manifest, error) {
	partitions := len(a.entries)
	a.report(api.BackupProgress{Step: "writing the manifest", Partitions: partitions, PartitionsDone: partitions})
	slices.Sort(a.committing)
	m := &manifest{
		ID: newID(a.time), Cluster: a.image.ClusterID, Time: a.time, Version: a.version,
		Committing: slices.Compact(a.committing), PauseMillis: a.pause.Milliseconds(),
		Excluded: a.excluded, VHost: a.vhost,
	}
	a.noteMissing(m)
	m.Settings = settingsOf(a.env.node.Config())
	img, err := m.omitSecrets(m.countTopics(a.image))
	if err != nil {
		return nil, err
	}

	k := a.writer.newPacker(ctx)
	defer k.fail(nil) // releases its context
	if err := a.omitOtherGroups(ctx, k); err != nil {
		return nil, err
	}
	maps.DeleteFunc(a.entries, func(_ meta.PartitionKey, e *entry) bool { return e.Last == 0 && e.Missing == "" })
	for _, e := range a.entries {
		m.Bytes += e.size()
	}

	err = a.repack(ctx, k)
	if err == nil {
		m.Image, err = a.storeDocument(ctx, k, meta.EncodeImage(img), a.before.Image)
	}
	if err == nil {
		m.Table, err = a.storeDocument(ctx, k, a.entries.encode(), a.before.Table)
	}
	if err := cmp.Or(k.flush(), err); err != nil {
		return nil, err
	}
	m.Uploaded, m.TookMillis = a.uploaded+k.uploaded.Load(), time.Since(began).Milliseconds()
	encoded, err := m.encode()
	if err != nil {
		return nil, err
	}
	// Only this broker's own sweep is known to have spared the new objects.
	if !a.env.node.Metadata.IsController() {
		return nil, errNotController
	}
	return m, a.writer.put(ctx, m.name(), encoded)
}

// storeDocument stores content, unless the document before has the same content and is intact.
func (a *attempt) storeDocument(ctx context.Context, k *packer, content []byte, before document) (document, error) {
	if before.SHA256 == digest(content) {
		_, err := a.damage.readExtents(ctx, a.env.store, a.image.ClusterID, before.Object, []*extent{&before.extent})
		if err == nil {
			return before, nil
		}
		if isLoss(err) {
			a.damage.requestSurvey()
		}
	}
	return k.addDocument(content)
}

// countTopics counts the topics that the backup includes, and returns the image to store. That image has no version,
// so that it stays the same while nothing changes.
func (m *manifest) countTopics(img *meta.Image) *meta.Image {
	var temporary []meta.TopicID
	for t := range img.Topics() {
		switch {
		case t.Temporary():
			temporary = append(temporary, t.ID)
		case t.HasLedger():
			m.Queues++
		case !t.Internal:
			m.Topics++
		}
		if included(t) {
			m.Partitions += len(t.Partitions)
		}
	}
	stored := img.WithoutTopics(temporary...).WithoutOwnSecrets() // a private copy
	stored.Version = 0
	return stored
}

// repack copies the extents of mostly obsolete objects to new objects. Otherwise one idle partition would keep the
// deleted records of all partitions with which it once shared an object.
func (a *attempt) repack(ctx context.Context, k *packer) error {
	for name, use := range a.entries.uses() {
		used, extents := use.size(), use.extents
		if a.sizes[name] < minRepackBytes || 4*used >= a.sizes[name] { // a.sizes has no tiered objects
			continue
		}
		object, err := a.damage.readExtents(ctx, a.env.store, a.image.ClusterID, name, extents)
		if err == nil {
			err = a.writer.throttle.Wait(ctx, used)
		}
		if err != nil {
			return err
		}
		for _, x := range extents {
			*x = k.add(object[x.Offset:x.end()])
		}
	}
	return nil
}
