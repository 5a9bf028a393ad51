package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/internal/work"
)

// Brokers are the witnesses of each other's disks (safety rule 28, docs/design/cluster.md). Each stores a new mark
// after it has written, and then shows it to the others. A handshake tells a broker which of its marks the peer has
// seen. If the disk lacks that mark, it is an older copy, and has forgotten votes and acknowledged entries.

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

// witness keeps the history of this broker's disk, and its memory of the other disks. It is safe for concurrent use.
type witness struct {
	local
	metadata *metaclient.Client
	peers    *peers.View

	// These are set when peers.IsStarted.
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
	restoredAt time.Time
}

// open reads the history. It fails if the disk belongs to a second cluster that must not serve.
func (w *witness) open() error {
	w.objected, w.trusted = make(chan struct{}, 1), make(chan struct{})
	w.marks.run = rand.Uint64()
	w.marks.wake, w.marks.urgent = make(chan struct{}, 1), make(chan struct{}, 1)
	w.live, w.heard = map[uint64]bool{}, map[int32]testimony{}
	var err error
	w.history, err = datadir.ReadHistory(w.opt.FS, w.opt.DataDir)
	if errors.Is(err, datadir.ErrHistoryDamaged) {
		// Damage is no sign of an older copy. The clock gives a tick above all that the disk can have shown.
		w.log.Warn("The history of this disk starts over", "err", err)
		w.history.StartOver(uint64(w.opt.Now().UnixMicro()))
	} else if err != nil {
		return err
	}
	if !w.history.IsOutdated() {
		close(w.trusted)
	}
	return w.objection(datadir.History{Claim: w.history.Claim})
}

func (w *witness) snapshot() datadir.History {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.history
}

// Testify implements transport.Witness.
func (w *witness) Testify(peer int32) string {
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
func (w *witness) Admit(peer int32, text string) error {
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
	if !testifies {
		delete(w.heard, peer)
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

// Claimed implements transport.Witness. Only a broker that bootstraps a cluster without asking anybody yields to a
// claim, and only while it is alone. Any other may have been given the former address of a stranger.
func (w *witness) Claimed(peer int32, cluster string) {
	if w.metadata.ClusterID() == "" {
		w.expected.Store(true)
		return
	}
	if !w.opt.bootstrapsUnasked() || !w.peers.IsStarted() {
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

var _ transport.Witness = (*witness)(nil)

// run stores and shows this disk's marks. It stops the broker when a witness has contradicted the disk.
func (w *witness) run(ctx context.Context) {
	select {
	case <-w.trusted:
	default:
		if !w.awaitVerdict(ctx) {
			return
		}
	}

	w.tasks.Go(func() { w.markLoop(ctx) })
	for w.objection(w.snapshot()) == nil {
		select {
		case <-ctx.Done():
			return
		case <-w.objected:
		}
	}
	w.stop(w.snapshot())
}

// stop stores a history that has an objection, so that the next start knows of it, and ends this run of the broker.
func (w *witness) stop(h datadir.History) {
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
func (w *witness) objection(h datadir.History) error {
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
func (w *witness) faultOf(id int32) string {
	switch t := w.recent()[id]; {
	case t.Outdated:
		return outdatedFault
	case t.fork() != nil:
		return forkError(w.self, id, *t.fork()).Error()
	}
	return ""
}
