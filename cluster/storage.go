package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
)

// What a broker does at its start about damage in the files that all its replicas share: the journal, the votes and the
// controller's log.

// storage holds the files of the data directory that all replicas share.
type storage struct {
	opt       *Options
	log       *slog.Logger
	folder    *datadir.Held
	syncer    *segment.Syncer
	syncTimes prometheus.Histogram
	journal   *segment.Journal
	votes     *votes.Store
	opens     *openSync
}

// quarantine renames a file or folder of the data folder to its name with ".damaged". It replaces an older one. Only people read
// it. The renaming is durable on return.
func (st *storage) quarantine(name string) error {
	from := filepath.Join(st.opt.DataDir, name)
	if err := st.opt.FS.RemoveAll(from + damagedSuffix); err != nil {
		return fmt.Errorf("cluster: putting %s away: %w", from, err)
	}
	if err := st.opt.FS.Rename(from, from+damagedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cluster: putting %s away: %w", from, err)
	}
	return st.opt.FS.SyncDir(st.opt.DataDir)
}

// openJournal writes the entries of the journal into the logs' files, before any log is opened. If the journal is damaged, any
// log may lack entries that counted: see markReplicasUnclean.
func (st *storage) openJournal(bytes int64) (*segment.Journal, error) {
	j, err := segment.OpenJournal(segment.JournalOptions{
		FS: st.opt.FS, Dir: filepath.Join(st.opt.DataDir, datadir.JournalDir), Root: filepath.Join(st.opt.DataDir, datadir.TopicsDir), Bytes: bytes, Logger: st.log,
		OnDamage: func(err error) error {
			st.log.Error("The journal is damaged: the replicas of this broker that were written to since its last clean stop may lack entries", "err", err)
			return st.markReplicasUnclean()
		},
	})
	if err != nil {
		return nil, err
	}
	from := st.opt.JournalFrom
	if bytes == 0 { // what an earlier one left of a log is written when that is opened, as ever
		from = -1
	}
	st.syncer.UseJournal(j, from)
	return j, nil
}

// markReplicasUnclean marks every replica whose log is not as a clean stop left it. Such a replica rests, as after a loss of power
// without sync (safety rule 13). It is rebuilt if a majority is whole. If none is, the partition can go on from the best log.
// If the marks cannot be written, the votes are put away, and every replica here counts as lost (safety rule 1).
func (st *storage) markReplicasUnclean() error {
	topics := filepath.Join(st.opt.DataDir, datadir.TopicsDir)
	entries, err := st.opt.FS.ReadDir(topics)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if name := e.Name(); err == nil && !strings.HasSuffix(name, deletedSuffix) && !strings.HasSuffix(name, damagedSuffix) {
			err = partition.Doubt(st.opt.FS, filepath.Join(topics, name))
		}
	}
	if err != nil {
		st.log.Error("The replicas cannot be marked: all of this broker are rebuilt", "err", err)
		return st.quarantine(datadir.VotesFile)
	}
	return nil
}

// openVotes opens the file of terms and votes. A damaged file is put away, as no replica may vote on what it says. Each replica
// is then a log without votes: it is lost and comes back under another id (safety rule 1), unless it is the only one. If the
// disk belongs to a cluster, it has had the file. If the file is missing then, it was lost.
func (st *storage) openVotes(inCluster bool) (*votes.Store, error) {
	o := votes.Options{Logger: st.log, ReserveBytes: st.opt.ReserveBytes, Lost: inCluster, OnFailure: st.opt.OnFailure}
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

// votesKnown is called with metadata of this run, before replicas are made from it. If the votes were lost, every replica that
// was placed here until now may have voted. votesKnown keeps that. It returns false if it cannot, and then no replica may be
// made.
func (st *storage) votesKnown(img *meta.Image) bool {
	if st.votes.ForgottenBelow() != votes.AllForgotten {
		return true
	}
	st.log.Error("It is not known which replicas of this broker have voted: those that lack their log or their votes are rebuilt", "below", img.NextReplicaID)
	if err := st.votes.SetForgottenBelow(img.NextReplicaID); err != nil {
		st.log.Error("Keeping which replicas may have voted", "err", err)
		return false
	}
	return true
}

// openController starts this broker's member of the controller group. If its log is damaged, the member is lost. The disk then
// becomes the member of the next generation, which is empty and is filled by the others. The leader removes the old member
// first. A broker that knows no other one stops instead, as nobody else has the metadata.
func (n *Node) openController() (*controller.Controller, error) {
	c, err := n.startController()
	if !errors.Is(err, votes.ErrDamaged) && !errors.Is(err, controller.ErrLost) && !errors.Is(err, meta.ErrCorrupt) {
		return c, err
	}
	if n.ClusterID() == "" || n.alone() {
		return nil, fmt.Errorf("%w. No other broker of the cluster is known (--join), which could have the metadata", err)
	}
	next := n.identity
	// An older balsa.meta may have been put back: no member comes twice.
	next.Generation = max(next.Generation, controller.GenerationIn(filepath.Join(n.opt.DataDir, datadir.ControllerDir), next.Incarnation))
	if next.Generation++; next.Generation == 0 {
		return nil, fmt.Errorf("%w. The controller's log on this disk was damaged %d times: use another disk", err, controller.Generations)
	}
	n.log.Error("The controller's log on this disk is damaged: it is filled anew from the other brokers", "err", err)
	if err := next.Save(n.opt.FS, n.opt.DataDir); err != nil { // first: the old member must not come back
		return nil, err
	}
	n.identity = next
	if err := n.store.quarantine(datadir.ControllerDir); err != nil {
		return nil, err
	}
	return n.startController()
}

// alone says that this broker has never seen another one, and that --join names none.
func (n *Node) alone() bool {
	return len(n.opt.Join) == 0 && len(gossip.LoadHints(n.opt.FS, n.opt.DataDir)) == 0
}

// isNew says that this disk never had the replica: there is no folder, and there are no votes, neither known nor lost.
func (st *storage) isNew(r *replica) bool {
	if r.found || st.votes.Has(r.Self.ID) || r.Self.ID < st.votes.ForgottenBelow() {
		return false
	}
	_, err := st.opt.FS.Stat(r.dir)
	return errors.Is(err, fs.ErrNotExist)
}
