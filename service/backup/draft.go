package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"sync/atomic"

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
