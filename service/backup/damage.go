package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
)

// Manifests never change, so damage that is found later is recorded in the metadata. Each record is a runtime parameter
// of storeComponent with a JSON value:
//
//	damaged-backup/MANIFEST   a damagedBackup
//	corrupt-object/OBJECT     a corruptObject
const (
	damagedPrefix = "damaged-backup/"
	corruptPrefix = "corrupt-object/"
	// maxDamageRecords limits the records of each kind.
	maxDamageRecords = 5000
)

// damagedBackup is what the last survey has found out about a backup.
type damagedBackup struct {
	api.BackupDamage
	// Absent is one of the objects that are missing or too short, if there is any. Its return starts a new survey.
	Absent extent `json:"absent,omitzero"`
}

// corruptObject is an object that exists with the wrong content, or that is archived.
type corruptObject struct {
	Cluster string  `json:"cluster"` // whose backup needs it
	Offsets []int64 `json:"offsets"` // of the first few extents with a wrong checksum
}

// affects reports whether one of some extents of the object is corrupt. The receiver may be nil.
func (c *corruptObject) affects(extents []*extent) bool {
	return c != nil && slices.ContainsFunc(extents, func(x *extent) bool { return slices.Contains(c.Offsets, x.Offset) })
}

// damageRecord is the known damage in one version of the metadata. It is immutable.
type damageRecord struct {
	source  *meta.Parameters
	backups map[string]*damagedBackup // by the name of the manifest
	corrupt map[string]*corruptObject
}

// damageTracker checks the content of objects, and keeps the record of damage in the metadata.
type damageTracker struct {
	env  *env
	jobs *jobList // its newest backups depend on the damage

	cache     atomic.Pointer[damageRecord] // the last result of known
	surveyDue atomic.Bool
	surveying iolock.Mutex // serializes the surveys, and guards suspected
	suspected []string     // the clusters that the next survey must include
}

// requestSurvey notes that an object was lost or repaired since the last survey.
func (dt *damageTracker) requestSurvey() { dt.surveyDue.Store(true) }

func (dt *damageTracker) known() *damageRecord {
	source := dt.env.node.Image().Parameters
	if r := dt.cache.Load(); r != nil && r.source == source {
		return r
	}
	all := source.Of(storeComponent)
	r := &damageRecord{
		source, decodeRecords[damagedBackup](all, damagedPrefix), decodeRecords[corruptObject](all, corruptPrefix),
	}
	dt.cache.Store(r)
	return r
}

// intact reports whether a backup is complete, and has no known damage.
func (dt *damageTracker) intact(m *manifest) bool { return m.complete() && dt.known().of(m) == nil }

func decodeRecords[T any](all []meta.Parameter, prefix string) map[string]*T {
	records := map[string]*T{}
	for _, p := range all {
		if name, ok := strings.CutPrefix(p.Name, prefix); ok {
			records[name] = new(T)
			_ = json.Unmarshal([]byte(p.Value), records[name]) // the name alone says that there is damage
		}
	}
	return records
}

func recordKey(prefix, name string) meta.ParameterKey {
	return meta.ParameterKey{Component: storeComponent, Name: prefix + name}
}

func (r *damageRecord) full() bool { return len(r.corrupt) >= maxDamageRecords }

// of returns the damage of a backup, or nil.
func (r *damageRecord) of(m *manifest) *api.BackupDamage {
	if d := r.backups[m.name()]; d != nil {
		return &d.BackupDamage
	}
	return nil
}

// describe is manifest.describe with the backup's damage.
func (r *damageRecord) describe(m *manifest) *api.Backup {
	b := m.describe()
	if b != nil {
		b.Damage = r.of(m)
	}
	return b
}

// list returns the first few damaged backups, newest first.
func (r *damageRecord) list() (list []api.BackupDamage) {
	for _, d := range r.backups {
		list = append(list, d.BackupDamage)
	}
	slices.SortFunc(list, func(a, b api.BackupDamage) int { return cmp.Compare(b.Backup, a.Backup) })
	return list[:min(len(list), maxListed)]
}

// recordContent records the result of reading some extents of an object, of which those in bad are corrupt.
func (dt *damageTracker) recordContent(ctx context.Context, cluster, name string, read, bad []*extent) error {
	known := dt.known()
	was := known.corrupt[name]
	var record any // nil if the object was repaired
	if isCorrupt := len(bad) > 0; isCorrupt == was.affects(read) {
		return nil
	} else if isCorrupt {
		if was == nil && known.full() {
			return nil
		}
		now := corruptObject{Cluster: cluster}
		for _, x := range bad {
			now.Offsets = append(now.Offsets, x.Offset)
		}
		if was != nil {
			now.Offsets = append(now.Offsets, was.Offsets...)
		}
		now.Offsets = now.Offsets[:min(len(now.Offsets), maxListed)]
		record = now
	}
	defer dt.requestSurvey()
	return dt.env.setParameters(ctx, map[meta.ParameterKey]any{recordKey(corruptPrefix, name): record})
}
