// Package storage owns what all replicas of a broker share on its disk: the lock of the data directory, the journal,
// the votes and the free space. It also handles the damage that is found in these files at startup.
package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
)

// Options configures Open.
type Options struct {
	FS      vfs.FS
	DataDir string
	Logger  *slog.Logger

	// OnFailure is called in its own goroutine when terms and votes can no longer be written.
	OnFailure func(error)

	// The remaining fields are for simulations, and are described in cluster.Options.
	ReserveBytes int64
	JournalFrom  int
	JournalGrows bool
	VoteStore    func()
}

// Store holds the files of the data directory that all replicas share. OpenJournal and OpenVotes complete it. It is
// safe for concurrent use afterwards.
type Store struct {
	opt       Options
	log       *slog.Logger
	folder    *datadir.Held
	lastStop  datadir.Stop
	syncer    *segment.Syncer
	scheduler partition.Scheduler
	syncTimes prometheus.Histogram
	journal   *segment.Journal
	votes     *votes.Store
	opens     *OpenSync
}

// Open creates the data directory if necessary, and locks it until Close.
func Open(o Options) (*Store, error) {
	if err := o.FS.MkdirAll(o.DataDir, 0o755); err != nil {
		return nil, fmt.Errorf("cluster: --data-dir %s: %w", o.DataDir, err)
	}
	folder, err := datadir.Lock(o.DataDir)
	if err != nil {
		return nil, err
	}

	st := &Store{
		opt: o, log: o.Logger, folder: folder, syncer: segment.NewSyncer(0), syncTimes: newSyncTimes(),
		opens: &OpenSync{fs: o.FS, dir: filepath.Join(o.DataDir, datadir.TopicsDir)},
	}
	st.syncer.OnSync = func(d time.Duration) { st.syncTimes.Observe(d.Seconds()) }
	st.lastStop = st.beginRun()
	return st, nil
}

// newSyncTimes creates the histogram of log sync durations, with buckets from 0.1 ms to about 6 s.
func newSyncTimes() prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "balsa_disk_sync_duration_seconds", Help: "How long a sync (fdatasync) of a log took.",
		Buckets: prometheus.ExponentialBuckets(0.0001, 3, 11),
	})
}

// Close closes the files and unlocks the data directory. The argument earlier is the result of closing the broker's
// other components, and is part of the returned error. Without any error, the kind of stop is recorded for the next
// start.
func (st *Store) Close(kind datadir.Stop, earlier error) error {
	errs := []error{earlier}
	if st.journal != nil {
		errs = append(errs, st.journal.Close())
	}
	if st.votes != nil {
		errs = append(errs, st.votes.Close())
	}

	err := errors.Join(errs...)
	if err == nil {
		st.recordStop(kind)
	}
	st.folder.Release()
	return err
}

// LastStop returns how the previous process ended.
func (st *Store) LastStop() datadir.Stop { return st.lastStop }

// Dir returns the locked data directory.
func (st *Store) Dir() *datadir.Held { return st.folder }

// Journal returns the journal, or nil before OpenJournal.
func (st *Store) Journal() *segment.Journal { return st.journal }

// Votes returns the terms and votes of all local replicas, or nil before OpenVotes.
func (st *Store) Votes() *votes.Store { return st.votes }

// Syncer returns the syncer that all logs share.
func (st *Store) Syncer() *segment.Syncer { return st.syncer }

// SyncTimes returns the histogram of the syncer's durations.
func (st *Store) SyncTimes() prometheus.Collector { return st.syncTimes }

// Scheduler returns the scheduler that all partitions share.
func (st *Store) Scheduler() *partition.Scheduler { return &st.scheduler }

// Opens returns the batcher of the syncs of replicas that are being opened.
func (st *Store) Opens() *OpenSync { return st.opens }

// beginRun logs and returns how the last process ended. From now on, this process counts as crashed until it records
// another kind of stop.
func (st *Store) beginRun() datadir.Stop {
	last := st.folder.LastStop()
	switch _, err := datadir.Read(st.opt.FS, st.opt.DataDir); {
	case errors.Is(err, fs.ErrNotExist):
		st.log.Info("The data directory is new", "last_stop", "none")
	case last == datadir.CleanStop:
		st.log.Info("The last stop was clean", "last_stop", last)
	case last == datadir.UncleanStop:
		st.log.Warn("The last stop was not clean: the logs are recovered as they are opened", "last_stop", last)
	default:
		st.log.Info("The data directory has no record of the last stop", "last_stop", last)
	}
	st.recordStop(datadir.UncleanStop)
	return last
}

func (st *Store) recordStop(kind datadir.Stop) {
	if err := st.folder.RecordStop(kind); err != nil {
		st.log.Warn("The next start will not know how this process ended", "err", err)
	}
}

// Quarantine durably appends ".damaged" to the name of a file or directory in the data directory. It first deletes
// anything that already has the new name. The renamed file is kept for inspection only.
func (st *Store) Quarantine(name string) error {
	fsys := vfs.OS() // the votes and the controller's log are always real files
	from := filepath.Join(st.opt.DataDir, name)
	if err := fsys.RemoveAll(from + replica.DamagedSuffix); err != nil {
		return fmt.Errorf("cluster: quarantining %s: %w", from, err)
	}
	if err := fsys.Rename(from, from+replica.DamagedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cluster: quarantining %s: %w", from, err)
	}
	return fsys.SyncDir(st.opt.DataDir)
}

// OpenJournal replays the journal into the log files. It must be called before any log is opened. If the journal is
// damaged, any log may lack acknowledged entries; see markReplicasUnclean.
func (st *Store) OpenJournal(cfg *config.Broker, diskTight func() bool) error {
	bytes := cfg.JournalBytes()
	j, err := segment.OpenJournal(segment.JournalOptions{
		FS: st.opt.FS, Dir: filepath.Join(st.opt.DataDir, datadir.JournalDir),
		Root: filepath.Join(st.opt.DataDir, datadir.TopicsDir), Bytes: bytes, Logger: st.log,
		MayGrow: func() bool { return (cfg.JournalMayGrow() || st.opt.JournalGrows) && !diskTight() },
		OnDamage: func(err error) error {
			st.log.Error("The journal is damaged: the replicas of this broker that were written to since its last "+
				"clean stop may lack entries", "err", err)
			return st.markReplicasUnclean()
		},
	})
	if err != nil {
		return err
	}
	from := st.opt.JournalFrom
	// The journal is disabled. Entries from an earlier run are still replayed when their log is opened.
	if bytes == 0 {
		from = -1
	}
	st.syncer.UseJournal(j, from)
	st.journal = j
	return nil
}

// markReplicasUnclean marks every replica that was not shut down cleanly, so that it waits for recovery as after a
// power loss (safety rule 13). If the marks cannot be written, the votes file is quarantined instead, which makes all
// local replicas count as lost (safety rule 1).
func (st *Store) markReplicasUnclean() error {
	err := st.eachReplicaDir(func(dir string) error { return partition.MarkSuspect(st.opt.FS, dir) })
	if err != nil {
		st.log.Error("The replicas cannot be marked unclean: all replicas of this broker are rebuilt", "err", err)
		return st.Quarantine(datadir.VotesFile)
	}
	return nil
}

// DistrustReplicas marks every replica as unclean, even if it was shut down cleanly.
func (st *Store) DistrustReplicas() error {
	votesOf := func(id uint64) raft.StableStore { return st.votes.Replica(id) }
	return st.eachReplicaDir(func(dir string) error { return partition.MarkUnclean(st.opt.FS, dir, votesOf) })
}

// eachReplicaDir calls f concurrently for the directories of the replicas, and returns the first error.
func (st *Store) eachReplicaDir(f func(dir string) error) error {
	const concurrentSyncs = 32
	topics := filepath.Join(st.opt.DataDir, datadir.TopicsDir)
	entries, err := st.opt.FS.ReadDir(topics)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var calls errgroup.Group
	calls.SetLimit(concurrentSyncs)
	for _, e := range entries {
		name := e.Name()
		if !strings.HasSuffix(name, replica.DeletedSuffix) && !strings.HasSuffix(name, replica.DamagedSuffix) {
			calls.Go(func() error { return f(filepath.Join(topics, name)) })
		}
	}
	return errors.Join(err, calls.Wait())
}

// OpenVotes opens the file of terms and votes. A damaged file is quarantined, because no replica may vote based on it.
// Each local replica then has a log but no votes. Unless it is its partition's only replica, it counts as lost and is
// rebuilt under a new ID (safety rule 1). A missing file has the same effect if the disk already belongs to a cluster.
func (st *Store) OpenVotes(inCluster bool) (err error) {
	o := votes.Options{Logger: st.log, ReserveBytes: st.opt.ReserveBytes, Lost: inCluster, OnFailure: st.opt.OnFailure}
	o.OnStore = st.opt.VoteStore
	st.votes, err = votes.Open(filepath.Join(st.opt.DataDir, datadir.VotesFile), o)
	if !errors.Is(err, votes.ErrDamaged) {
		return err
	}
	st.log.Error("The file of terms and votes is damaged: the replicas of this broker are rebuilt", "err", err)
	if err := st.Quarantine(datadir.VotesFile); err != nil {
		return err
	}
	st.votes, err = votes.Open(filepath.Join(st.opt.DataDir, datadir.VotesFile), o)
	return err
}

// VotesKnown must be called with current metadata before replicas are created from that metadata. If the votes file was
// lost, any replica with an ID below img.NextReplicaID may have voted, and VotesKnown stores that ID. If it cannot
// store the ID, it returns false, and no replica may be created.
func (st *Store) VotesKnown(img *meta.Image) bool {
	if st.votes.ForgottenBelow() != votes.AllForgotten {
		return true
	}
	st.log.Error("It is not known which replicas of this broker have voted: those that lack their log or their "+
		"votes are rebuilt", "below", img.NextReplicaID)
	if err := st.votes.SetForgottenBelow(img.NextReplicaID); err != nil {
		st.log.Error("Storing which replicas may have voted", "err", err)
		return false
	}
	return true
}

// IsNew reports whether this disk never had the replica. That is the case if the replica has no directory and no votes,
// and its votes cannot have been lost.
func (st *Store) IsNew(r *replica.Local) bool {
	if st.MayHaveVoted(r) {
		return false
	}
	_, err := st.opt.FS.Stat(r.Dir)
	return errors.Is(err, fs.ErrNotExist)
}

// MayHaveVoted reports whether the replica has votes, or may have had some in a vote file that was lost.
func (st *Store) MayHaveVoted(r *replica.Local) bool {
	return st.votes.Has(r.Self.ID) || r.Self.ID < st.votes.ForgottenBelow()
}
