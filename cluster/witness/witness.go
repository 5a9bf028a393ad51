// Package witness detects a data directory that is an older copy of itself.
//
// Brokers are the witnesses of each other's disks (safety rule 28, docs/design/cluster.md). Each stores a new mark
// after it has written, and then shows it to the others. A handshake tells a broker which of its marks the peer has
// seen. If the disk lacks that mark, it is an older copy, and has forgotten votes and acknowledged entries.
package witness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/work"
)

// testimony is what a broker tells a peer in a handshake. The JSON only gains fields.
type testimony struct {
	Seen []datadir.Sighting `json:"seen,omitempty"` // of the peer's disks
	Live []uint64           `json:"live,omitempty"` // those disks of Seen that the running process has seen itself
	// Others has the sender's newest marks of third brokers' disks; see appendMarks.
	Others []byte `json:"others,omitempty"`
	// Fork is set if the sender has refused the peer, because they have worked with two lives of this broker's disk.
	Fork *int32 `json:"fork,omitempty"`
	// Controller is set if the sender follows a controller other than the peer. Member is then the incarnation of the
	// peer's member of the controller group, or 0 if it has none.
	Controller bool   `json:"controller,omitempty"`
	Member     uint64 `json:"member,omitempty"`

	// These describe the sender's own disk. Outdated and Certain are those of datadir.Outdated. Restored is set for a
	// while after the sender has concluded that the whole cluster was restored.
	Outdated bool `json:"outdated,omitempty"`
	Certain  bool `json:"certain,omitempty"`
	Restored bool `json:"restored,omitempty"`

	at    time.Time // when it was received
	found *int32    // the fork that the receiver has found in it
}

// Options connects a Witness to its broker.
type Options struct {
	Logger *slog.Logger
	Timing timing.Settings
	Now    func() time.Time // the wall clock
	Tasks  *sync.WaitGroup  // goroutines that the broker waits for when it stops

	// The history is stored in DataDir, which has the given Identity.
	FS       vfs.FS
	DataDir  string
	Identity datadir.Identity

	// Unasked is set if the broker bootstraps a cluster on an empty disk without contacting any other.
	Unasked bool
	// OnFailure is called in its own goroutine when the broker must stop, because another has contradicted its disk.
	OnFailure func(error)

	Metadata *metaclient.Client
	Peers    *peers.View
}

// Witness keeps the history of this broker's disk, and its memory of the other disks. It is safe for concurrent use.
type Witness struct {
	opt         Options
	self        int32
	incarnation uint64
	log         *slog.Logger
	timing      timing.Settings
	ctx         context.Context // ends when the broker stops
	tasks       *sync.WaitGroup
	metadata    *metaclient.Client
	peers       *peers.View

	// Start sets these. The transport's callbacks read them only if peers.IsStarted.
	lease *lease.Lease
	mux   *transport.Mux
	ctl   *controller.Controller

	generation uint8         // of this disk's member of the controller group
	objected   chan struct{} // signalled when the history gets an objection
	trusted    chan struct{} // closed unless this process has started on an outdated disk, and still waits
	expected   atomic.Bool   // a cluster has contacted this broker as its member before it belonged to any
	marks      markState

	mu         sync.Mutex // guards the fields below
	history    datadir.History
	live       map[uint64]bool     // the disks of which this process has seen a mark
	heard      map[int32]testimony // the last one of each broker; older versions give none
	tooOld     map[int32]bool      // the brokers whose last handshake checkSilentPeer has refused
	restoredAt time.Time
}

// Open reads the history. It fails if the disk belongs to a second cluster that must not serve. The transport may call
// the witness at once.
func Open(ctx context.Context, o Options) (*Witness, error) {
	w := &Witness{
		opt: o, self: o.Identity.NodeID, incarnation: o.Identity.Incarnation, generation: o.Identity.Generation,
		log: o.Logger, timing: o.Timing, ctx: ctx, tasks: o.Tasks, metadata: o.Metadata, peers: o.Peers,
		objected: make(chan struct{}, 1), trusted: make(chan struct{}),
		marks: markState{run: rand.Uint64(), wake: make(chan struct{}, 1), urgent: make(chan struct{}, 1)},
		live:  map[uint64]bool{}, heard: map[int32]testimony{}, tooOld: map[int32]bool{},
	}

	var err error
	w.history, err = datadir.ReadHistory(o.FS, o.DataDir)
	if errors.Is(err, datadir.ErrHistoryDamaged) {
		// Damage is no sign of an older copy. The clock gives a tick above all that the disk can have shown.
		w.log.Warn("The history of this disk starts over", "err", err)
		w.history.StartOver(uint64(o.Now().UnixMicro()))
	} else if err != nil {
		return nil, err
	}

	// An outdated disk may start, and waits for its verdict. A second cluster may not.
	if !w.history.IsOutdated() {
		close(w.trusted)
	}
	if err := w.objection(datadir.History{Claim: w.history.Claim}); err != nil {
		return nil, err
	}
	return w, nil
}

// Start supplies the parts that need the witness to be created. It must be called before peers.View.Start.
func (w *Witness) Start(mux *transport.Mux, ctl *controller.Controller, l *lease.Lease) {
	w.mux = mux
	w.ctl = ctl
	w.lease = l
}

// Trusted returns a channel that is closed unless this process has started on an outdated disk, and still waits.
func (w *Witness) Trusted() <-chan struct{} { return w.trusted }

// Contacted reports whether a cluster has contacted this broker as its member before it belonged to any.
func (w *Witness) Contacted() bool { return w.expected.Load() }

// Objection returns why this broker must not serve, or nil.
func (w *Witness) Objection() error { return w.objection(w.History()) }

// History returns the current history.
func (w *Witness) History() datadir.History {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.history
}

// Testify implements transport.Witness.
func (w *Witness) Testify(peer int32) string {
	var t testimony
	if w.peers.IsStarted() {
		controller := w.peers.Controller()
		t.Controller = controller >= 0 && controller != peer && w.lease.Leased()
		for _, m := range w.ctl.Members() {
			if m.Node == peer {
				t.Member = m.Incarnation
			}
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	t.Seen = w.history.Of(peer)
	for i, s := range t.Seen {
		if w.live[s.Disk] {
			t.Live = append(t.Live, s.Disk)
		}
		if i < len(t.Seen)-1 { // a handshake has room for only one past
			t.Seen[i].Past = datadir.Past{}
		}
	}
	t.Others, t.Fork = appendMarks(nil, w.history.Seen, peer), w.heard[peer].found
	t.Outdated, t.Certain = w.history.IsOutdated(), w.history.Outdated.Certain
	t.Restored = !w.restoredAt.IsZero() && time.Since(w.restoredAt) < restoredFor
	text, _ := json.Marshal(t) // a testimony always encodes
	return string(text)
}

const outdatedFault = "its disk is an older copy, so it does not vote"

// Admit implements transport.Witness. A broker with an outdated disk has no connection to any other, and the two sides
// of a fork have none to each other.
func (w *Witness) Admit(peer int32, text string) error {
	t := testimony{at: time.Now()}
	testifies := json.Unmarshal([]byte(text), &t) == nil

	w.mu.Lock()
	defer w.mu.Unlock()
	t.found = findFork(w.history.Seen, t.Others)
	for _, s := range t.Seen {
		if s.Disk != w.incarnation || !w.history.Lacks(s.Mark) {
			continue
		}

		// A copy that has worked with others has acknowledged entries too. It yields only to a cluster that works.
		hasWorked := w.history.Contradicts(s.Mark) || (len(w.history.Runs) > 0 && s.Past.Contradicts(w.history.Last()))
		if hasWorked && !t.Controller && !w.history.IsOutdated() {
			t.found = new(w.self)
			continue
		}
		o := &w.history.Outdated
		o.Witness = peer
		o.Tick = max(o.Tick, s.Tick)
		o.Certain = o.Certain || slices.Contains(t.Live, s.Disk)
	}
	delete(w.tooOld, peer)
	if !testifies {
		delete(w.heard, peer)
		if err := w.checkSilentPeer(peer); err != nil {
			return err
		}
	} else if _, known := w.heard[peer]; known || len(w.heard) < maxTestimonies {
		w.heard[peer] = t
	}

	switch {
	case w.history.IsOutdated():
		work.Signal(w.objected)
		return fmt.Errorf("broker %d: %s", w.self, outdatedFault)
	case t.Outdated:
		return fmt.Errorf("broker %d: %s", peer, outdatedFault)
	case t.found != nil:
		return forkError(w.self, peer, *t.found)
	}
	return nil
}

const tooOldFault = "its version does not support the cluster's balsa.version, so upgrade it again"

// checkSilentPeer refuses a broker that gives no testimony, once the cluster's level is beyond that release. Such a
// broker cannot register, but it would replicate with its earlier registration, and take new entries for damage. The
// caller holds w.mu.
func (w *Witness) checkSilentPeer(peer int32) error {
	if !w.peers.IsStarted() || w.metadata.Image().Feature(meta.FeatureBalsa) <= meta.OldestLevel {
		return nil
	}
	if len(w.tooOld) < maxTestimonies {
		w.tooOld[peer] = true
	}
	return fmt.Errorf("broker %d: %s", peer, tooOldFault)
}

// Claimed implements transport.Witness. Only a broker that bootstraps a cluster without asking anybody yields to a
// claim, and only while it is alone. Any other may have been given the former address of a stranger.
func (w *Witness) Claimed(peer int32, cluster string) {
	if w.metadata.ClusterID() == "" {
		w.expected.Store(true)
		return
	}
	if !w.opt.Unasked || !w.peers.IsStarted() {
		return
	}
	img := w.metadata.Image()
	recovered := w.generation > 0
	if recovered || len(w.ctl.Members()) > 1 || len(img.Brokers) > 1 || len(img.Retired) > 0 {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.history.Claim = datadir.Claim{Broker: peer, Cluster: cluster}
	work.Signal(w.objected)
}

var _ transport.Witness = (*Witness)(nil)

// Run stores and shows this disk's marks. It stops the broker when a witness has contradicted the disk.
func (w *Witness) Run(ctx context.Context) {
	select {
	case <-w.trusted:
	default:
		if !w.awaitVerdict(ctx) {
			return
		}
	}

	w.tasks.Go(func() { w.markLoop(ctx) })
	for w.Objection() == nil {
		select {
		case <-ctx.Done():
			return
		case <-w.objected:
		}
	}
	w.stop(w.History())
}

// stop stores a history that has an objection, so that the next start knows of it, and ends this run of the broker.
func (w *Witness) stop(h datadir.History) {
	err := w.objection(h)
	w.log.Error("The broker stops serving", "err", err)
	w.marks.saving.Lock()
	defer w.marks.saving.Unlock()
	if saveErr := h.Save(w.opt.FS, w.opt.DataDir); saveErr != nil {
		err = errors.Join(err, saveErr)
	} else if h.IsOutdated() {
		err = fmt.Errorf("%w: %w", datadir.ErrRestart, err)
	}
	go w.opt.OnFailure(err) // OnFailure may call Close, which waits for this goroutine
}

// objection returns why a broker with this history must not serve, or nil.
func (w *Witness) objection(h datadir.History) error {
	switch {
	case h.Claim != datadir.Claim{}:
		return fmt.Errorf("this broker has bootstrapped a second cluster: broker %d knows it as a member of cluster "+
			"%s, so it has probably lost its disk. Start it with an empty data directory and with --join; whatever "+
			"it has stored since is only in %s. If it is meant to be a separate cluster, stop the brokers of the "+
			"other one and delete %s",
			h.Claim.Broker, h.Claim.Cluster, w.opt.DataDir, filepath.Join(w.opt.DataDir, datadir.HistoryFile))
	case h.Outdated.Rebuild:
		return errors.New("the data directory is an older copy, so its replicas are rebuilt from the other brokers")
	case h.IsOutdated():
		return fmt.Errorf("the data directory is an older copy: broker %d has worked with a later state of it. This "+
			"broker does not vote, and waits until the others have a controller; start those that are down",
			h.Outdated.Witness)
	}
	return nil
}

// FaultOf returns why another broker takes no part although it runs, or "".
func (w *Witness) FaultOf(id int32) string {
	w.mu.Lock()
	tooOld := w.tooOld[id]
	w.mu.Unlock()

	switch t := w.recent()[id]; {
	case tooOld:
		return tooOldFault
	case t.Outdated:
		return outdatedFault
	case t.fork() != nil:
		return forkError(w.self, id, *t.fork()).Error()
	}
	return ""
}
