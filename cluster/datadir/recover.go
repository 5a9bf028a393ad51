package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// If a majority of the controller's voters is lost permanently, an operator recovers the cluster from one surviving
// disk, and the other survivors join the recovered cluster. Recover prepares the data directories while their brokers
// are stopped (docs/design/metadata.md).
//
// The cluster gets a new ID, so the lost brokers cannot connect to it if they return (safety rule 3). Each surviving
// disk also gets a new member ID in the controller group (the next generation). That keeps out an old member that never
// learned a cluster ID.

// beforeSuffix marks the controller's directory from before the recovery. It is kept for inspection only.
const beforeSuffix = ".before-recovery"

// Recovery describes what Recover would do, or has done, to a data directory.
type Recovery struct {
	Node      int32  `json:"broker"`
	ClusterID string `json:"cluster_id"` // the old cluster ID
	// Next is the new cluster ID. It is known once the recovery is done, or if the directory joins a recovered cluster.
	Next string `json:"next_cluster_id,omitempty"`
	// LastTerm and LastIndex are the end of this disk's controller log. The survivor with the highest pair is the most
	// up to date.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// Promised is nonzero if the log was being rebuilt. The log may then lack entries up to this index.
	Promised   uint64  `json:"may_lack_up_to,omitempty"`
	Voters     []int32 `json:"voters"` // the controller's voters, according to this disk
	Brokers    int     `json:"brokers"`
	Topics     int     `json:"topics"`
	Partitions int     `json:"partitions"`
	Resumed    bool    `json:"resumed,omitempty"` // an earlier attempt was interrupted
	Done       bool    `json:"done"`
}

// RecoverOptions are the options of Recover.
type RecoverOptions struct {
	DataDir string
	Join    string // ID of the recovered cluster to join; empty to recover from this disk
	Accept  bool   // carry the plan out
	Logger  *slog.Logger

	// BeforeStep is for tests. It is called before each step, and its error ends the recovery there, as a crash would.
	BeforeStep func() error
}

// ErrRecovery means that the data directory cannot be recovered as requested. The wrapping error says why.
var ErrRecovery = errors.New("cluster: not recovered")

// Recover plans the recovery of a cluster whose controller group has lost its majority, and carries out the plan if
// Accept is set. It returns ErrLocked while the broker runs. Each step is durable before the next one begins. After the
// first step, the broker refuses to start until the last step is done. If Recover is interrupted, a call with the same
// options finishes the work.
func Recover(o RecoverOptions) (_ *Recovery, err error) {
	fsys := vfs.OS()
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.BeforeStep == nil {
		o.BeforeStep = func() error { return nil }
	}
	// Check the directory before Lock creates a file in it.
	if _, err := Read(fsys, o.DataDir); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is not the data directory of a broker: %w", ErrRecovery, o.DataDir, err)
	}
	folder, err := Lock(o.DataDir)
	if err != nil {
		return nil, err
	}
	defer folder.Release()
	id, err := Read(fsys, o.DataDir)
	if err != nil {
		return nil, err
	}
	w := &recoverer{o: o, fs: fsys, id: id, dir: filepath.Join(o.DataDir, ControllerDir), format: formatRecovers}
	if o.Join != "" {
		w.format = formatJoins
	}
	plan, err := w.plan()
	if err != nil || !o.Accept {
		return plan, err
	}
	if err := w.run(); err != nil {
		return plan, err
	}
	plan.Next, plan.Done = w.id.ClusterID, true
	return plan, nil
}

type recoverer struct {
	o      RecoverOptions
	fs     vfs.FS
	id     Identity
	dir    string // the controller's directory
	format int    // the directory's format during the recovery
	begun  bool   // an earlier attempt was interrupted
	left   *controller.Survivor
}

// plan reads the directory and checks that the requested recovery is valid.
func (w *recoverer) plan() (*Recovery, error) {
	join := w.o.Join
	doing, _ := w.id.recovery()
	w.begun = doing != 0
	fromTerm, fromIndex, follows := controller.RecoveredFrom(join, w.id.ClusterID)
	switch {
	case w.begun && (doing != w.format || join != "" && join != w.id.ClusterID):
		how := "without --join"
		if doing == formatJoins {
			how = "with --join " + w.id.ClusterID
		}
		return nil, fmt.Errorf("%w: an earlier attempt was interrupted; finish it first, %s", ErrRecovery, how)
	case w.begun || join == "":
	case join == w.id.ClusterID:
		return nil, fmt.Errorf("%w: this broker belongs to cluster %s already: start it", ErrRecovery, join)
	case !follows:
		return nil, fmt.Errorf("%w: cluster %s was not recovered from this disk's cluster, %q. If the ID is right "+
			"(balsa cluster status shows it), this disk was "+
			"recovered by itself or is another cluster's: only with an empty data directory can the broker join",
			ErrRecovery, join, w.id.ClusterID)
	}
	dir := w.dir
	if w.begun && w.moved() {
		dir += beforeSuffix
	}
	p := &Recovery{Node: w.id.NodeID, ClusterID: w.id.ClusterID, Next: join, Resumed: w.begun}
	left, err := controller.ReadSurvivor(dir, w.o.Logger)
	switch {
	case err == nil:
	case join != "": // a joining broker needs only its replicas, not the controller's log
		w.o.Logger.Warn("The controller's log on this disk cannot be read", "err", err)
		return p, nil
	default:
		return nil, fmt.Errorf("%w: this disk has no controller log from which the cluster could be recovered: "+
			"choose another surviving broker (%w)", ErrRecovery, err)
	}
	if join != "" && !w.begun && (left.LastTerm > fromTerm || left.LastTerm == fromTerm && left.LastIndex > fromIndex) {
		return nil, fmt.Errorf("%w: cluster %s was recovered from entry %d of term %d, this disk has entry %d of "+
			"term %d: it has run in the old cluster since, or it has "+
			"more than the one that was chosen. Only with an empty data directory can the broker join",
			ErrRecovery, join, fromIndex, fromTerm, left.LastIndex, left.LastTerm)
	}
	w.left = left
	p.ClusterID, p.LastTerm, p.LastIndex, p.Promised = left.Image.ClusterID, left.LastTerm, left.LastIndex, left.Promised
	p.Brokers, p.Topics, p.Partitions = len(left.Image.Brokers), left.Image.TopicCount(), left.Image.PartitionCount
	self := false
	for _, m := range left.Members {
		if m.Voter {
			p.Voters = append(p.Voters, m.Node)
			self = self || m.Member == w.id.Member()
		}
	}
	if join == "" && !w.begun && self && len(p.Voters) == 1 {
		return nil, fmt.Errorf("%w: this broker is the only voter of the controller group, nothing is lost: start it", ErrRecovery)
	}
	return p, nil
}

// moved reports whether this recovery has renamed the old controller directory. A renamed directory from an earlier
// recovery is not mistaken for it, because w.begin deletes that directory.
func (w *recoverer) moved() bool {
	_, err := w.fs.Stat(w.dir + beforeSuffix)
	return err == nil
}

func (w *recoverer) run() error {
	steps := []func() error{w.begin, w.make, w.moveOld, w.installNew, w.end}
	if w.format == formatJoins {
		steps = []func() error{w.forgetVotes, w.begin, w.moveOld, w.end}
	}
	for _, step := range steps {
		if err := w.o.BeforeStep(); err != nil {
			return err
		}
		if err := step(); err != nil {
			return fmt.Errorf("%w: run the command again when this is fixed: %w", ErrRecovery, err)
		}
	}
	return nil
}

// begin gives the disk its next generation, the new cluster ID, and a format with which no broker starts.
func (w *recoverer) begin() error {
	if w.begun {
		return nil
	}
	if err := errors.Join(w.fs.RemoveAll(w.dir+beforeSuffix), w.fs.SyncDir(w.o.DataDir)); err != nil {
		return err
	}
	next := w.id
	if next.Generation++; next.Generation == 0 {
		return fmt.Errorf("this disk has used all %d controller generations: use another disk", controller.Generations)
	}
	next.Format, next.ClusterID = w.format, w.o.Join
	switch w.id.Format {
	case QueuesFormat:
		next.Format += withQueues
	case SharesFormat:
		next.Format += withShares
	}
	if next.ClusterID == "" {
		var err error
		if next.ClusterID, err = controller.SuccessorID(w.left.Image.ClusterID, w.left.LastTerm, w.left.LastIndex); err != nil {
			return err
		}
	}
	if err := w.forgetSightings(); err != nil {
		return err
	}
	if err := next.Save(w.fs, w.o.DataDir); err != nil {
		return err
	}
	w.id = next
	return nil
}

// forgetSightings lets the chosen disk be an older copy: the operator has accepted its loss. A disk that joins, and is
// known to be one, is still rebuilt.
func (w *recoverer) forgetSightings() error {
	h, err := ReadHistory(w.fs, w.o.DataDir)
	if errors.Is(err, ErrHistoryDamaged) {
		return nil // the next start begins a new one
	}
	if err != nil {
		return err
	}
	h.Seen = nil
	if w.format == formatRecovers {
		h.StartOver(h.Outdated.Tick)
	}
	return h.Save(w.fs, w.o.DataDir)
}

const newSuffix = ".new"

// make writes the new state of the controller group beside the old one.
func (w *recoverer) make() error {
	if w.moved() {
		return nil
	}
	if err := w.fs.RemoveAll(w.dir + newSuffix); err != nil {
		return err
	}
	return controller.WriteRecovered(w.dir+newSuffix, w.id.Member(), w.left, w.id.ClusterID, w.o.Logger)
}

func (w *recoverer) moveOld() error {
	if w.moved() {
		return nil
	}
	if err := w.fs.Rename(w.dir, w.dir+beforeSuffix); err != nil && !(w.format == formatJoins && errors.Is(err, fs.ErrNotExist)) {
		return err
	}
	return w.fs.SyncDir(w.o.DataDir)
}

func (w *recoverer) installNew() error {
	if _, err := w.fs.Stat(w.dir); errors.Is(err, fs.ErrNotExist) {
		if err := w.fs.Rename(w.dir+newSuffix, w.dir); err != nil {
			return err
		}
	}
	return errors.Join(w.fs.SyncDir(w.o.DataDir), controller.MarkMember(w.dir, w.id.Member()))
}

func (w *recoverer) end() error {
	_, w.id.Format = w.id.recovery()
	return w.id.Save(w.fs, w.o.DataDir)
}

// forgetVotes makes replicas without a log count as lost (safety rule 1). The cluster may have been recovered from old
// metadata that lists a replica whose log and votes this broker has since deleted. If that replica were recreated, it
// could vote twice in a term. Only replica IDs that this disk's own metadata had allocated are affected; newer replicas
// have higher IDs.
func (w *recoverer) forgetVotes() error {
	s, err := votes.Open(filepath.Join(w.o.DataDir, VotesFile), votes.Options{Logger: w.o.Logger, Lost: true})
	if errors.Is(err, votes.ErrDamaged) {
		return nil // the broker detects this at startup, with the same effect
	}
	if err != nil {
		return err
	}
	below := votes.AllForgotten
	if w.left != nil && w.left.Promised == 0 {
		below = w.left.Image.NextReplicaID
	}
	if below > s.ForgottenBelow() {
		err = s.SetForgottenBelow(below)
	}
	return errors.Join(err, s.Close())
}
