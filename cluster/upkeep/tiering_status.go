package upkeep

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/segment/remote"
)

// TieringStatus describes a broker's part of the tiered topics. Sizes cover the partitions that the broker leads, so
// they can be added up over all brokers.
type TieringStatus struct {
	Partitions, Objects int
	Bytes               int64 // in the object store
	// PendingBytes is the size of the closed segments that wait for their upload. PendingSince is when the oldest of
	// them became due, or zero.
	PendingBytes int64
	PendingSince time.Time
	UploadError  string          // why uploads fail, or ""
	Damaged      []DamagedObject // what this broker has found, at most maxDamagedObjects
	CacheBytes   int64
}

// DamagedObject names offsets that cannot be read, because their object is damaged or missing.
type DamagedObject struct {
	Topic     string
	Partition int32
	Key       string
	From, To  int64 // To is the offset after the last
	Err       string
}

const maxDamagedObjects = 100

// Tiering reports on the tiered topics. It does no I/O, and neither loads nor wakes a replica.
func (t *Tierer) Tiering() TieringStatus {
	s := TieringStatus{UploadError: t.uploadError()}
	if t.cache != nil {
		s.CacheBytes = t.cache.Bytes()
	}
	for r := range t.tieredReplicas() {
		s.add(r)
	}
	if t.store == nil && s.Partitions > 0 {
		s.UploadError = remote.ErrNotConfigured.Error()
	}
	slices.SortStableFunc(s.Damaged, func(a, b DamagedObject) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	s.Damaged = s.Damaged[:min(len(s.Damaged), maxDamagedObjects)]
	return s
}

// LacksStore reports whether the cluster has tiered topics, and this broker has no object store.
func (t *Tierer) LacksStore() bool {
	if t.store != nil {
		return false
	}
	for topic := range t.metadata.Image().Topics() {
		if config.Tiered(topic.Configs) {
			return true
		}
	}
	return false
}

// add counts a replica of a tiered topic.
func (s *TieringStatus) add(r *replica.Local) {
	p, leads := r.Led()
	if leads || (p == nil && r.Stands.Load()) {
		s.Partitions++
	}
	if p == nil {
		return
	}
	own := p.Tier().Status()
	for _, d := range own.Damaged {
		s.Damaged = append(s.Damaged, DamagedObject{r.Topic, r.Key.Partition, d.Key, d.From, d.To, d.Err.Error()})
	}
	if !leads {
		return
	}
	s.Objects += own.Objects
	s.Bytes += own.Bytes
	s.PendingBytes += own.PendingBytes
	if !own.PendingSince.IsZero() && (s.PendingSince.IsZero() || own.PendingSince.Before(s.PendingSince)) {
		s.PendingSince = own.PendingSince
	}
}

// uploadError returns the store's failure, or else that of the first partition whose upload fails.
func (t *Tierer) uploadError() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.storeErr != nil {
		return t.storeErr.Error()
	}
	var first *replica.Local
	for r, s := range t.uploads {
		if s.err != nil && (first == nil || replica.ByID(r, first) < 0) {
			first = r
		}
	}
	if first == nil {
		return ""
	}
	return fmt.Sprintf("%s-%d: %v", first.Topic, first.Key.Partition, t.uploads[first].err)
}
