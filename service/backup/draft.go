package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// draft has the uploads of backups that have not reached their manifest. The runtime parameter draftKey stores it as
// JSON, so that another controller can continue. Nothing is ever restored from a draft.
type draft struct {
	Cluster string   `json:"cluster"`
	After   string   `json:"after"` // the ID of the newest backup at that time; a later backup supersedes the draft
	Table   document `json:"table"`

	unsaved []byte // the encoded table, if it could not be stored
}

var draftKey = meta.ParameterKey{Component: storeComponent, Name: "backup-draft"}

// draftStore reads and writes the cluster's draft, on the controller.
type draftStore struct {
	env     *env
	writer  *writer
	unsaved atomic.Pointer[draft] // the newest draft, until it is stored
}

// read returns the draft's table, which is empty if it is lost or if there is no draft.
func (ds *draftStore) read(ctx context.Context) (t table, after string, err error) {
	d := ds.unsaved.Load()
	if d == nil {
		d = &draft{}
		_ = json.Unmarshal([]byte(ds.env.node.Image().Parameters.Get(draftKey)), d) // an invalid draft counts as none
	}
	switch {
	case d.unsaved != nil:
		t, err = decodeTable(d.unsaved)
	case d.Cluster == ds.env.node.ClusterID() && d.Table.valid():
		t, err = (&manifest{Table: d.Table}).readTable(ctx, ds.env.store)
	}
	if isLoss(err) {
		err = nil
	}
	return t, d.After, err
}

// keep calls keep with the objects of the draft, because a first backup may take longer than the sweep's grace.
func (ds *draftStore) keep(ctx context.Context, keep func(string)) error {
	var saved draft
	if json.Unmarshal([]byte(ds.env.node.Image().Parameters.Get(draftKey)), &saved) == nil {
		keep(saved.Table.Object)
	}
	t, _, err := ds.read(ctx)
	for name := range t.objects(false) {
		keep(name)
	}
	return err
}

// save replaces the draft. If that fails, only this controller can continue the uploads.
func (ds *draftStore) save(ctx context.Context, after string, drafted table) {
	d := draft{Cluster: ds.env.node.ClusterID(), After: after, unsaved: drafted.encode()}
	ds.unsaved.Store(new(d))
	ctx, cancel := context.WithTimeout(ctx, silenceLimit)
	defer cancel()
	k := ds.writer.newPacker(ctx)
	var err error
	d.Table, err = k.addDocument(d.unsaved)
	if err = cmp.Or(k.flush(), err); err == nil {
		err = ds.env.setParameters(ctx, map[meta.ParameterKey]any{draftKey: d})
	}
	if err != nil {
		ds.env.log.Debug("The progress of a backup was not saved", "err", err)
		return
	}
	ds.forgetUnsaved()
}

func (ds *draftStore) drop(ctx context.Context) {
	ds.forgetUnsaved()
	// After a failure, the next backup ignores the draft, and tries again.
	_ = ds.env.setParameters(ctx, map[meta.ParameterKey]any{draftKey: nil})
}

func (ds *draftStore) forgetUnsaved() { ds.unsaved.Store(nil) }

// The rest of this file finds what a backup need not upload: the logs of earlier backups, and those of the draft.

// minSaveInterval is the shortest time between two saves of a running backup's draft.
const minSaveInterval = 10 * time.Second

// logOnly returns a copy with only what an upload needs to continue the log.
func (e *entry) logOnly() *entry {
	c := *e
	c.Mark, c.Tiered, c.Pieces = 0, nil, slices.Clone(e.Pieces)
	return &c
}

// saveDraft saves c.drafted if it has changed.
func (c *creation) saveDraft(ctx context.Context) {
	c.mu.Lock()
	changed, drafted := c.draftChanged, maps.Clone(c.drafted)
	c.draftChanged = false
	c.mu.Unlock()
	if changed {
		c.drafts.save(ctx, c.after, drafted)
	}
}

// saveDraftsUntil saves the draft regularly. Each save stores the whole table, so the pauses grow with the time spent.
func (c *creation) saveDraftsUntil(ctx context.Context, done <-chan struct{}) {
	for began := time.Now(); ; {
		select {
		case <-done:
			return
		case <-time.After(max(minSaveInterval, time.Since(began)/50)):
			c.saveDraft(ctx)
		}
	}
}

// loadEarlier fills c.reusable from the newest backups and the draft. It leaves out every entry with a missing or
// damaged object, so that such a loss does not spread to later backups.
func (c *creation) loadEarlier(ctx context.Context) error {
	tables, err := c.readEarlier(ctx)
	if err != nil {
		return err
	}
	drafted, after, err := c.drafts.read(ctx)
	if err != nil {
		return err
	}
	if after == c.after {
		maps.Copy(c.drafted, drafted)
	}
	tables = append(tables, c.drafted)
	names := map[string]bool{}
	for _, t := range tables {
		maps.Copy(names, t.objects(false))
	}
	if c.sizes, err = inventoryOf(ctx, c.env.store, names); err != nil {
		return err
	}
	var loss error
	known := c.damage.known()
	for _, t := range tables {
		for key, e := range t {
			if err := e.checkExtents(c.sizes, known); err != nil {
				loss = err
			} else if e.Missing == "" {
				c.reusable[key] = e
			}
		}
	}
	if loss != nil {
		c.env.log.Error("Earlier backups have lost objects, so their partitions are uploaded again", "err", loss)
		c.damage.requestSurvey()
	}
	return nil
}

// readEarlier returns the tables of the newest complete backup and of the newest backup.
func (c *creation) readEarlier(ctx context.Context) (tables []table, err error) {
	last, complete, err := c.env.catalog.newestOwn(ctx)
	if err != nil || last == nil {
		return nil, err
	}
	c.after = last.ID
	known := c.damage.known()
	for _, m := range slices.Compact([]*manifest{complete, last}) {
		// With a full list of corrupt objects, any object of a damaged backup may be corrupt.
		if m == nil || m.err != nil || (known.full() && known.of(m) != nil) {
			continue
		}
		t, err := m.readTable(ctx, c.env.store)
		if isLoss(err) {
			c.env.log.Error("An earlier backup is damaged, and is not continued", "backup", m.ID, "err", err)
			c.damage.requestSurvey()
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("backup %s: %w", m.ID, err)
		}
		tables, c.before = append(tables, t), m
	}
	return tables, nil
}
