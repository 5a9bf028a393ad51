package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// recheckTime is how often the controller checks whether known damage was repaired.
const recheckTime = 30 * time.Second

// survey finds all backups that a loss affects, because backups share their objects. It reads every table, so it runs
// only after a loss or a repair.
type survey struct {
	env   *env
	known *damageRecord

	listed  map[string]bool // the prefixes whose objects are in found
	found   inventory
	results map[[2]string]damagedBackup // by the names of an image and a table
	damaged int
	records map[meta.ParameterKey]any
}

// watch keeps the record of damage current while this broker is the controller.
func (dt *damageTracker) watch(ctx context.Context) {
	for first := true; retry.Sleep(ctx, recheckTime) == nil; first = false {
		// The previous controller may have failed between finding a corrupt object and its survey.
		if (first && len(dt.known().corrupt) > 0) || dt.mayBeRepaired(ctx) {
			dt.requestSurvey()
		}
		dt.surveyIfDue(ctx)
		if dt.lastBackupVanished(ctx) {
			dt.jobs.newestStale.Store(true)
		}
	}
}

// lastBackupVanished reports whether the store lacks the backup that the status shows, as after it was replaced.
func (dt *damageTracker) lastBackupVanished(ctx context.Context) bool {
	var status api.BackupStatus
	dt.jobs.describe(&status, dt.known(), dt.env.now())
	if status.Last == nil {
		return false
	}
	err := dt.env.store.Get(ctx, remote.BackupsPrefix(status.Last.Cluster)+status.Last.ID, 0, make([]byte, 1))
	return errors.Is(err, remote.ErrNotFound) && dt.env.store.CheckMarker(ctx) == nil
}

// mayBeRepaired reports whether a missing object has returned, or a damaged backup was deleted.
func (dt *damageTracker) mayBeRepaired(ctx context.Context) bool {
	absent, clusters, unseen := map[extent]bool{}, map[string]bool{}, map[string]bool{}
	for name, d := range dt.known().backups {
		absent[d.Absent], clusters[d.Cluster], unseen[name] = true, true, true
	}
	for x := range absent {
		if x.Size > 0 && dt.env.store.Get(ctx, x.Object, x.end()-1, make([]byte, 1)) == nil {
			return true
		}
	}
	manifests, err := dt.env.catalog.listManifests(ctx, slices.Collect(maps.Keys(clusters))...)
	for _, o := range manifests {
		delete(unseen, o.Name)
	}
	return err == nil && len(unseen) > 0
}

// surveyIfDue surveys the backups of this cluster, of those with known damage, and of the suspected ones. A suspected
// cluster makes a survey due, and a survey that fails stays due.
func (dt *damageTracker) surveyIfDue(ctx context.Context, suspected ...string) {
	dt.surveying.Lock()
	defer dt.surveying.Unlock()
	dt.suspected = append(dt.suspected, suspected...)
	if !dt.surveyDue.Swap(false) && len(dt.suspected) == 0 {
		return
	}
	v := &survey{
		env: dt.env, known: dt.known(), listed: map[string]bool{}, found: inventory{},
		results: map[[2]string]damagedBackup{}, records: map[meta.ParameterKey]any{},
	}
	err := v.run(ctx, dt.suspected)
	if err == nil {
		err = dt.env.setParameters(ctx, v.records)
		dt.jobs.newestStale.Store(true)
	}
	if err != nil {
		dt.requestSurvey()
		if ctx.Err() == nil {
			dt.env.log.Warn("The backups could not be checked for lost objects", "err", err)
		}
		return
	}
	dt.suspected = nil
}

// run collects the changes to the record of damage in v.records.
func (v *survey) run(ctx context.Context, suspected []string) error {
	clusters := map[string]bool{v.env.node.ClusterID(): true}
	for _, cluster := range suspected {
		clusters[cluster] = true
	}
	// A record is deleted unless the survey confirms it.
	for name, d := range v.known.backups {
		clusters[d.Cluster], v.records[recordKey(damagedPrefix, name)] = true, nil
	}
	for name, c := range v.known.corrupt {
		clusters[c.Cluster], v.records[recordKey(corruptPrefix, name)] = true, nil
	}
	// All manifests are listed before any object, so that a backup that ends meanwhile does not appear damaged.
	manifests, err := v.env.catalog.listManifests(ctx, slices.Collect(maps.Keys(clusters))...)
	if err != nil {
		return err
	}
	for m, err := range v.env.catalog.readManifests(ctx, manifests) {
		if err == nil && m.err == nil {
			err = v.record(ctx, m)
		}
		if err != nil {
			return err
		}
	}
	if len(manifests) == 0 { // as in a directory that is not mounted
		return v.env.store.CheckMarker(ctx)
	}
	return v.env.catalog.checkPresent(ctx, manifests[0].Name)
}

func (v *survey) record(ctx context.Context, m *manifest) (err error) {
	documents := [2]string{m.Image.Object, m.Table.Object}
	d, done := v.results[documents]
	if !done {
		if d, err = v.examine(ctx, m); err != nil {
			return err
		}
		v.results[documents] = d
	}
	if d.Objects > m.LostObjects && v.damaged < maxDamageRecords {
		d.Backup, d.Cluster = m.ID, m.Cluster
		v.records[recordKey(damagedPrefix, m.name())] = d
		v.damaged++
	}
	return nil
}

// examine compares what a backup needs with the listing of the store, and with the objects known to be corrupt.
func (v *survey) examine(ctx context.Context, m *manifest) (d damagedBackup, err error) {
	t, tableErr := m.readTable(ctx, v.env.store)
	if tableErr != nil && !isLoss(tableErr) {
		return d, tableErr
	}
	uses := t.uses()
	for _, x := range []*extent{&m.Image.extent, &m.Table.extent} {
		uses[x.Object] = &objectUse{extents: []*extent{x}}
	}
	lost := map[string]error{}
	if tableErr != nil {
		lost[m.Table.Object] = tableErr
	}
	for name, use := range uses {
		if err := v.list(ctx, name); err != nil {
			return d, err
		}
		if v.known.corrupt[name].affects(use.extents) {
			delete(v.records, recordKey(corruptPrefix, name))
			lost[name] = fmt.Errorf("%s: %w", name, errDamaged)
		}
		for _, x := range use.extents {
			if err := v.found.check(*x); err != nil {
				lost[name] = err
				if name > d.Absent.Object {
					d.Absent = *x
				}
			}
		}
	}
	if len(lost) == 0 {
		return d, nil
	}
	first := slices.Min(slices.Collect(maps.Keys(lost)))
	img, _ := m.readImage(ctx, v.env.store) // without it, the example names no partition
	d.Objects, d.Example = len(lost), problemsOf(img, uses[first].partitions, lost[first])[0]
	return d, nil
}

// list adds all objects of the same cluster and kind as the named one to v.found.
func (v *survey) list(ctx context.Context, name string) error {
	cluster, rest, _ := strings.Cut(name, "/")
	kind, _, _ := strings.Cut(rest, "/")
	prefix := cluster + "/" + kind + "/"
	if v.listed[prefix] {
		return nil
	}
	v.listed[prefix] = true
	return v.env.store.List(ctx, prefix, func(o remote.Object) error {
		v.found[o.Name] = o.Size
		return nil
	})
}
