package upkeep

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

const (
	// tightPasses is how many passes replace one while the disk is nearly full.
	tightPasses = 10
	// After a failure of the store, uploads pause for between minUploadPause and maxUploadPause. After any other
	// failure, the partition's uploads pause for maxUploadPause.
	minUploadPause = 250 * time.Millisecond
	maxUploadPause = 10 * time.Second
)

// Tierer uploads the closed segments of the tiered partitions that this broker leads, and deletes uploaded segments
// from all local replicas (docs/design/tiered.md). It visits sleeping replicas only when they have work that is due.
type Tierer struct {
	log      *slog.Logger
	timing   timing.Settings
	tasks    *sync.WaitGroup
	metadata *metaclient.Client
	peers    *peers.View
	disk     *storage.Disk
	replicas *replica.Table

	store *remote.Client // nil if the broker has no object store
	cache *tiered.Cache  // nil like store

	throttled remote.Store  // store with the rate limits of tiered topics
	again     chan struct{} // an upload has ended

	searchedAt time.Time // when the sleeping replicas were last searched for disk space; owned by Run

	evicting   atomic.Bool
	evictPause retry.Backoff           // owned by the running evictions
	repairing  chan struct{}           // a lock that repair holds
	damaged    map[*replica.Local]bool // those with damage after the last repair; guarded by repairing

	mu       sync.Mutex // guards the fields below
	uploads  map[*replica.Local]*uploadState
	running  int
	storeErr error // why the last upload failed, if the store was the cause
	resumeAt time.Time
	pause    retry.Backoff
}

// uploadState exists for each replica that has an upload running or due.
type uploadState struct {
	running bool
	endedAt time.Time // of the last attempt
	err     error     // of the last attempt, unless the store was the cause
}

// NewTierer returns a Tierer, which does its work in Run.
func NewTierer(o Options) *Tierer {
	store, metadata := o.Remote, o.Metadata
	t := &Tierer{
		log: o.Logger, timing: o.Timing, tasks: o.Tasks,
		metadata: metadata, peers: o.Peers, replicas: o.Replicas, disk: o.Disk,
		store: store, again: make(chan struct{}, 1), uploads: map[*replica.Local]*uploadState{},
		pause:      retry.Backoff{Min: minUploadPause, Max: maxUploadPause},
		evictPause: retry.Backoff{Min: minUploadPause, Max: maxUploadPause}, repairing: make(chan struct{}, 1),
	}
	if store != nil {
		t.throttled = remote.Throttled{
			Store:     store,
			Uploads:   remote.NewThrottle(func() int64 { return metadata.Config().RemoteUploadRate() }),
			Downloads: remote.NewThrottle(func() int64 { return metadata.Config().RemoteDownloadRate() }),
		}
		t.cache = tiered.NewCache(t.throttled, func() tiered.Limits {
			c := metadata.Config()
			return tiered.Limits{
				Bytes:     min(c.RemoteCacheBytes(), o.Memory.RemoteCache()),
				Downloads: c.RemoteDownloads(),
			}
		})
	}
	return t
}

// Cache returns the cache of downloaded objects, or nil if the broker has no object store.
func (t *Tierer) Cache() *tiered.Cache { return t.cache }

// Run uploads, evicts, audits and repairs until ctx ends.
func (t *Tierer) Run(ctx context.Context) {
	if t.store == nil {
		t.warnOfMissingStore(ctx)
		return
	}
	defer t.cache.Close()
	t.tasks.Go(func() { t.auditLoop(ctx) })
	t.tasks.Go(func() { t.repairLoop(ctx) })
	timer := time.NewTimer(t.timing.Disk)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-t.again:
		}
		wait := t.timing.Disk
		// The settings of a topic may have changed while this broker was down.
		if t.replicas.Current.Load() && t.pass(ctx) && t.disk.IsTight() {
			wait /= tightPasses
		}
		timer.Reset(wait)
	}
}

// warnOfMissingStore logs an error if a broker without an object store has started in a cluster with tiered topics.
func (t *Tierer) warnOfMissingStore(ctx context.Context) {
	for !t.replicas.Current.Load() {
		if retry.Sleep(ctx, time.Second) != nil {
			return
		}
	}
	if t.LacksStore() {
		t.log.Error("Tiered records can be neither read nor uploaded", "err", remote.ErrNotConfigured)
	}
}

// pass starts the uploads that are due, and evicts segments. It reports whether it has visited a tiered replica.
func (t *Tierer) pass(ctx context.Context) (found bool) {
	short, anyFull := t.disk.Shortage(), t.disk.FoundFull() || t.peers.OtherDiskFull()
	replicas := t.replicas.Maintained()
	if now := time.Now(); (short > 0 || anyFull) && now.Sub(t.searchedAt) >= maxUploadPause {
		replicas, t.searchedAt = t.replicas.All(), now
	}
	var due, local []*replica.Local
	for _, r := range replicas {
		p := r.Partition()
		if p == nil {
			continue
		}
		if p.Config().Tier.Enabled {
			local = append(local, r)
			if anyFull {
				t.closeForSpace(r)
			}
		}
		if p.Tier().UploadDue(t.urgent()) {
			due = append(due, r)
		}
	}
	t.startUploads(ctx, due)
	t.startEvictions(ctx, local, short)
	return len(local) > 0
}

// urgent reports whether uploads ignore the copy lag, because this or another broker needs disk space.
func (t *Tierer) urgent() bool { return t.disk.Shortage() > 0 || t.peers.OtherDiskFull() }

// closeForSpace closes a replica's active segment if this broker's disk is full, or if the replica leads and rejects
// records because the other disks are full.
func (t *Tierer) closeForSpace(r *replica.Local) {
	p, leads := r.Led()
	if p == nil {
		return
	}
	if !t.disk.FoundFull() {
		if _, enough := t.peers.MajorityHasSpace(r); enough || !leads {
			return
		}
	}
	closed, err := p.Tier().CloseForSpace()
	if err != nil {
		t.log.Debug("Cannot close a segment", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
	}
	if closed {
		t.replicas.MaintenanceDone(r, p)
	}
}

// startUploads starts one upload each for the replicas that have waited longest. While the store fails, only one upload
// runs at a time, because every attempt reads a whole segment.
func (t *Tierer) startUploads(ctx context.Context, due []*replica.Local) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, states := time.Now(), make(map[*replica.Local]*uploadState, len(due))
	for r, s := range t.uploads {
		if s.running {
			states[r] = s
		}
	}
	for _, r := range due {
		states[r] = cmp.Or(t.uploads[r], &uploadState{endedAt: now})
	}
	t.uploads = states
	if len(states) == 0 {
		t.storeErr = nil
	}
	limit := t.metadata.Config().RemoteUploads()
	if t.storeErr != nil {
		limit = 1
	}
	slices.SortFunc(due, func(a, b *replica.Local) int {
		return cmp.Or(states[a].endedAt.Compare(states[b].endedAt), replica.ByID(a, b))
	})
	for _, r := range due {
		s := states[r]
		if t.running >= limit || now.Before(t.resumeAt) {
			break
		}
		if !s.running && (s.err == nil || now.Sub(s.endedAt) >= maxUploadPause) {
			s.running = true
			t.running++
			t.tasks.Go(func() { t.upload(ctx, r, s) })
		}
	}
}

// upload uploads one object of a replica.
func (t *Tierer) upload(ctx context.Context, r *replica.Local, s *uploadState) {
	var size int64
	var err error
	if p := r.Partition(); p != nil {
		size, err = p.Tier().Upload(ctx, t.throttled, t.store.ClusterID(), t.urgent())
		t.replicas.MaintenanceDone(r, p)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running--
	was := s.err
	s.running, s.endedAt, s.err = false, time.Now(), nil
	if size > 0 {
		t.storeErr, t.resumeAt = nil, time.Time{}
		t.pause.Reset()
		work.Signal(t.again)
	}
	switch {
	case err == nil || ctx.Err() != nil:
	case errors.Is(err, partition.ErrNotLeader), errors.Is(err, partition.ErrLeaderNotReady),
		errors.Is(err, partition.ErrClosed): // the next leader continues
	case remote.CauseOf(err) != "": // the client has logged it
		t.storeErr, t.resumeAt = err, s.endedAt.Add(t.pause.Next())
	default:
		s.err = err
		if was == nil {
			t.log.Warn("Cannot upload a segment", "topic", r.Topic, "partition", r.Key.Partition, "err", err)
		}
	}
}
