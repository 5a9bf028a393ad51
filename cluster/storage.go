package cluster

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

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
)

// This file handles damage, found at startup, in the files that all replicas share: the journal, the votes and the
// controller's log.

// storage holds the files of the data directory that all replicas share.
type storage struct {
	opt       *Options
	log       *slog.Logger
	folder    *datadir.Held
	syncer    *segment.Syncer
	scheduler partition.Scheduler
	syncTimes prometheus.Histogram
	journal   *segment.Journal
	votes     *votes.Store
	opens     *openSync
}

// beginRun logs and returns how the last process ended. From now on, this process counts as crashed until it records
// another kind of stop.
func (st *storage) beginRun() datadir.Stop {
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

func (st *storage) recordStop(kind datadir.Stop) {
	if err := st.folder.RecordStop(kind); err != nil {
		st.log.Warn("The next start will not know how this process ended", "err", err)
	}
}

// quarantine durably appends ".damaged" to the name of a file or directory in the data directory. It first deletes
// anything that already has the new name. The renamed file is kept for inspection only.
func (st *storage) quarantine(name string) error {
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

// openJournal replays the journal into the log files. It must be called before any log is opened. If the journal is
// damaged, any log may lack acknowledged entries; see markReplicasUnclean.
func (st *storage) openJournal(cfg *config.Broker, diskTight func() bool) (*segment.Journal, error) {
	bytes := cfg.JournalBytes()
	j, err := segment.OpenJournal(segment.JournalOptions{
		FS: st.opt.FS, Dir: filepath.Join(st.opt.DataDir, datadir.JournalDir),
		Root: filepath.Join(st.opt.DataDir, datadir.TopicsDir), Bytes: bytes, Logger: st.log,
		MayGrow: func() bool { return (cfg.JournalMayGrow() || st.opt.JournalGrows) && !diskTight() },
		OnDamage: func(err error) error {
			st.log.Error("The journal is damaged: the replicas of this broker that were written to since its last clean stop may lack entries", "err", err)
			return st.markReplicasUnclean()
		},
	})
	if err != nil {
		return nil, err
	}
	from := st.opt.JournalFrom
	// The journal is disabled. Entries from an earlier run are still replayed when their log is opened.
	if bytes == 0 {
		from = -1
	}
	st.syncer.UseJournal(j, from)
	return j, nil
}

// markReplicasUnclean marks every replica that was not shut down cleanly, so that it waits for recovery as after a
// power loss (safety rule 13). If the marks cannot be written, the votes file is quarantined instead, which makes all
// local replicas count as lost (safety rule 1).
func (st *storage) markReplicasUnclean() error {
	err := st.eachReplicaDir(func(dir string) error { return partition.MarkSuspect(st.opt.FS, dir) })
	if err != nil {
		st.log.Error("The replicas cannot be marked unclean: all replicas of this broker are rebuilt", "err", err)
		return st.quarantine(datadir.VotesFile)
	}
	return nil
}

// distrustReplicas marks every replica as unclean, even if it was shut down cleanly.
func (st *storage) distrustReplicas() error {
	votesOf := func(id uint64) raft.StableStore { return st.votes.Replica(id) }
	return st.eachReplicaDir(func(dir string) error { return partition.MarkUnclean(st.opt.FS, dir, votesOf) })
}

// eachReplicaDir calls f concurrently for the directories of the replicas, and returns the first error.
func (st *storage) eachReplicaDir(f func(dir string) error) error {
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

// openVotes opens the file of terms and votes. A damaged file is quarantined, because no replica may vote based on it.
// Each local replica then has a log but no votes. Unless it is its partition's only replica, it counts as lost and is
// rebuilt under a new ID (safety rule 1). A missing file has the same effect if the disk already belongs to a cluster.
func (st *storage) openVotes(inCluster bool) (*votes.Store, error) {
	o := votes.Options{Logger: st.log, ReserveBytes: st.opt.ReserveBytes, Lost: inCluster, OnFailure: st.opt.OnFailure}
	o.OnStore = st.opt.VoteStore
	s, err := votes.Open(filepath.Join(st.opt.DataDir, datadir.VotesFile), o)
	if !errors.Is(err, votes.ErrDamaged) {
		return s, err
	}
	st.log.Error("The file of terms and votes is damaged: the replicas of this broker are rebuilt", "err", err)
	if err := st.quarantine(datadir.VotesFile); err != nil {
		return nil, err
	}
	return votes.Open(filepath.Join(st.opt.DataDir, datadir.VotesFile), o)
}

// votesKnown must be called with current metadata before replicas are created from that metadata. If the votes file was
// lost, any replica with an ID below img.NextReplicaID may have voted, and votesKnown stores that ID. If it cannot
// store the ID, it returns false, and no replica may be created.
func (st *storage) votesKnown(img *meta.Image) bool {
	if st.votes.ForgottenBelow() != votes.AllForgotten {
		return true
	}
	st.log.Error("It is not known which replicas of this broker have voted: those that lack their log or their votes are rebuilt", "below", img.NextReplicaID)
	if err := st.votes.SetForgottenBelow(img.NextReplicaID); err != nil {
		st.log.Error("Storing which replicas may have voted", "err", err)
		return false
	}
	return true
}

// openController starts this broker's member of the controller group. If the member's log is damaged, the broker
// rejoins under a new member ID (the next generation) and copies the log from the leader. The leader removes the old
// member first. If no other broker is known, openController fails instead, because this broker has the only copy of the
// metadata.
func (n *Node) openController() (*controller.Controller, error) {
	c, err := n.startController()
	if !errors.Is(err, votes.ErrDamaged) && !errors.Is(err, controller.ErrLost) && !errors.Is(err, meta.ErrCorrupt) {
		return c, err
	}
	if n.ClusterID() == "" || n.alone() {
		return nil, fmt.Errorf("%w. No other broker is known (--join) from which the metadata could be copied", err)
	}
	n.log.Error("The controller's log on this disk is damaged: it is rebuilt from the other brokers", "err", err)
	if replaceErr := n.replaceControllerMember(0); replaceErr != nil {
		return nil, fmt.Errorf("%w. %w", err, replaceErr)
	}
	return n.startController()
}

// replaceControllerMember quarantines the controller's log, and gives this disk a generation above its own and above
// the given one.
func (n *Node) replaceControllerMember(used uint8) error {
	// An older balsa.meta may have been restored from a backup, and a generation must never be reused.
	next := n.identity
	inLog := controller.GenerationIn(filepath.Join(n.opt.DataDir, datadir.ControllerDir), next.Incarnation)
	next.Generation = max(next.Generation, inLog, used) + 1
	if next.Generation == 0 {
		return fmt.Errorf("the controller's log on this disk was replaced %d times: use another disk",
			controller.Generations)
	}

	// The identity is saved first, so that the old member cannot return.
	if err := next.Save(n.opt.FS, n.opt.DataDir); err != nil {
		return err
	}
	n.identity = next
	return n.store.quarantine(datadir.ControllerDir)
}

func (n *Node) startController() (*controller.Controller, error) {
	return controller.Open(controller.Options{
		Dir: filepath.Join(n.opt.DataDir, datadir.ControllerDir), Node: n.self,
		Incarnation: n.identity.Member().Incarnation, Mux: n.mux,
		WasMember: n.ClusterID() != "", ReserveBytes: n.opt.ReserveBytes, OnStore: n.opt.ControllerStore,
		OnVote: n.opt.VoteStore, Timing: n.timing.Controller, Logger: n.log, Admit: n.peers.admit,
		Voters:       func() int { return n.Config().ControllerVoters() },
		VoterTimeout: func() time.Duration { return n.Config().ControllerVoterTimeout() },
		Limits: func() meta.Policy {
			return meta.Policy{MaxTopics: n.Config().MaxTopics(), MaxPartitions: n.Config().MaxPartitions()}
		},
		Peers: func() []int32 {
			if !n.peers.isStarted() {
				return nil
			}
			return n.peers.alive.Peers()
		},
	})
}

// alone reports whether this broker has never seen another broker and was started without --join.
func (n *Node) alone() bool {
	return len(n.opt.Join) == 0 && len(gossip.LoadHints(n.opt.FS, n.opt.DataDir)) == 0
}

// isNew reports whether this disk never had the replica. That is the case if the replica has no directory and no votes,
// and its votes cannot have been lost.
func (st *storage) isNew(r *replica.Local) bool {
	if st.mayHaveVoted(r) {
		return false
	}
	_, err := st.opt.FS.Stat(r.Dir)
	return errors.Is(err, fs.ErrNotExist)
}

// mayHaveVoted reports whether the replica has votes, or may have had some in a vote file that was lost.
func (st *storage) mayHaveVoted(r *replica.Local) bool {
	return st.votes.Has(r.Self.ID) || r.Self.ID < st.votes.ForgottenBelow()
}
