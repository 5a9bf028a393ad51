// Package controller is the Raft group that replicates the cluster's metadata. A few brokers are voters, and all others
// are non-voting members. Every broker keeps its newest image in memory and can propose changes.
package controller

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/votes"
	"github.com/balsa-broker/balsa/internal/goexit"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/raftlog"
)

// Controller is this broker's member of the controller group. All methods may be called concurrently.
type Controller struct {
	o         Options
	self      Member
	logger    *slog.Logger
	store     *store
	snapshots *snapshots
	endpoint  *transport.Endpoint
	raft      atomic.Pointer[raft.Raft]
	leading   atomic.Bool
	voteFloor atomic.Uint64          // index to apply before voting again (see wipe.go); 0 if there is none
	clusterID atomic.Pointer[string] // the ID passed to Bootstrap
	features  atomic.Pointer[meta.FinalizeFeatures]

	closed    chan struct{}
	closeOnce sync.Once
	closeErr  error
	done      sync.WaitGroup

	image atomic.Pointer[meta.Image]
	mu    sync.Mutex    // guards next
	next  chan struct{} // closed when image is replaced

	deleted  deletions
	creating creations
	commits  commits
	election Election

	failure        atomic.Pointer[error]
	failedCh       chan struct{}
	marked         atomic.Bool  // whether the member file has been written for this member
	membersMu      iolock.Mutex // serializes membership changes, and guards absent and transferFailed
	absent         map[raft.ServerID]time.Time
	transferFailed map[Member]time.Time // time of the last failed leadership transfer to each member
}

// Open starts this broker's member. With an empty Dir it waits for Bootstrap, or for a leader to add it. A sole voter
// becomes leader within milliseconds.
func Open(o Options) (*Controller, error) {
	o.Timing = o.Timing.withDefaults()
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	self := Member{Node: o.Node, Incarnation: o.Incarnation}
	if o.Node < 0 || o.Incarnation == 0 || o.Incarnation >= transport.ControllerBit {
		return nil, fmt.Errorf("controller: member %s is not valid", self)
	}
	c := &Controller{
		o: o, self: self, logger: loglevel.For(o.Logger, loglevel.Controller).With("group", "controller"),
		closed: make(chan struct{}), failedCh: make(chan struct{}), next: make(chan struct{}),
		absent: map[raft.ServerID]time.Time{}, transferFailed: map[Member]time.Time{},
	}
	c.election.c = c
	c.image.Store(meta.NewImage())
	c.commits.matched = map[raft.ServerID]raft.AppendEntriesRequest{}
	if err := c.openDir(); err != nil {
		return nil, err
	}
	if err := c.start(); err != nil {
		return nil, errors.Join(err, c.store.close())
	}
	return c, nil
}

// openDir opens the files and checks that they are consistent.
func (c *Controller) openDir() (err error) {
	dir := c.o.Dir
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make the controller's directory: %w", err)
	}
	if c.store, err = openStore(dir, cmp.Or(c.o.ReserveBytes, reserveBytes)); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.store.close())
		}
	}()
	floor, err := finishWipe(c.store, dir)
	if err != nil {
		return err
	}
	c.voteFloor.Store(floor)
	if c.snapshots, err = openSnapshots(dir, c.logger); err != nil {
		return err
	}
	c.store.first, c.snapshots.first = c.mark, c.mark
	c.store.snapshot, c.store.stop, c.store.onStore = c.snapshots.newest, c.fail, c.o.OnStore
	c.store.onVote, c.store.sendEarly = c.o.OnVote, c.sendEarly
	c.store.leads = func() bool { r := c.raft.Load(); return r != nil && r.State() == raft.Leader }
	c.snapshots.leads, c.snapshots.stop = c.store.leads, c.fail

	if first, s := c.store.firstIndex.Load(), c.snapshots.newest().Index; first > s+1 {
		return fmt.Errorf("%w: the log begins at entry %d, the newest snapshot is of %d", votes.ErrDamaged, first, s)
	}
	member, err := wasMember(dir)
	if err != nil {
		return err
	}
	id := string(c.self.ServerID())
	// The log and the member file were both lost. Restore the member file, so that GenerationIn can read it.
	if member == "" && c.o.WasMember && !c.HasState() {
		if err := markMember(dir, id); err != nil {
			return err
		}
		member = id
	}
	c.marked.Store(member == id)
	if member == id && !c.HasState() {
		return fmt.Errorf("%w: %s was written by member %s, but %s is empty; start this broker with an empty data dir", ErrLost, memberFile(dir), c.self, dir)
	}
	if c.HasState() {
		if member != "" && member != id {
			return fmt.Errorf("%w: the log in %s belongs to %q, this is %s", ErrLost, dir, member, c.self)
		}
		if err := c.mark(); err != nil { // in case of a crash between the first entry and the member file
			return err
		}
	} else if member == "" {
		if err := c.store.forgetTerm(); err != nil {
			return err
		}
	}
	return c.dropBelowSnapshot()
}

// mark writes the member file (see memberFile). The file must be durable before Raft acknowledges the first entry.
func (c *Controller) mark() error {
	if c.marked.Load() {
		return nil
	}
	if err := markMember(c.o.Dir, string(c.self.ServerID())); err != nil {
		return err
	}
	c.marked.Store(true)
	return nil
}

// dropBelowSnapshot deletes a log that an installed snapshot has superseded, in case Raft stopped before doing so.
func (c *Controller) dropBelowSnapshot() error {
	s := c.snapshots.newest()
	first, last := c.store.firstIndex.Load(), c.store.lastIndex.Load()
	if last == 0 || s.Index == 0 {
		return nil
	}
	if t, ok := c.store.termAt(s.Index); s.Index+1 == first || ok && t == s.Term {
		return nil
	}
	c.logger.Info("the controller's snapshot is ahead of its log: the log is dropped", "snapshot", s.Index, "first", first, "last", last)
	return c.store.DeleteRange(first, last)
}

func (c *Controller) start() error {
	id := c.self.ServerID()
	endpoint, err := c.o.Mux.Register(c.self.Node, c.self.ReplicaID(), group{c})
	if err != nil {
		return fmt.Errorf("register the controller group: %w", err)
	}
	c.endpoint = endpoint
	var r *raft.Raft
	trans := &guarded{endpoint, c}
	if !goexit.Contain(func() {
		r, err = raft.NewRaft(c.raftConfig(), fsm{c}, c.store, endpoint.Stable(c.store), c.snapshots, trans)
	}) {
		err = errors.Join(errors.New("the log cannot be read"), c.failed()) // see store.GetLog
	}
	if err != nil {
		return errors.Join(fmt.Errorf("start the controller group: %w", err), endpoint.Close())
	}
	endpoint.AdaptElections(r)
	c.raft.Store(r)
	if f := c.failed(); f != nil {
		return errors.Join(f, c.stopRaft())
	}
	c.o.Mux.Handle(kindPropose, c.handlePropose)
	c.o.Mux.Handle(kindStatus, c.handleStatus)
	c.done.Go(c.watchLeadership)
	if voters := c.voters(); len(voters) == 1 && voters[0] == id {
		c.timeoutNow()
	}
	return nil
}

// timeoutNow makes this member a candidate without waiting for an election timeout.
func (c *Controller) timeoutNow() {
	if err := c.o.Mux.TimeoutNow(c.self.ReplicaID()); err != nil {
		c.logger.Warn("the controller's member could not start an election immediately", "err", err)
	}
}

// stopRaft returns when Raft's goroutines have ended. It closes the endpoint before waiting, because those goroutines
// may be waiting for other brokers.
func (c *Controller) stopRaft() error {
	f := c.raft.Load().Shutdown()
	return errors.Join(c.endpoint.Close(), f.Error())
}

func (c *Controller) raftConfig() *raft.Config {
	t := c.o.Timing
	conf := raft.DefaultConfig()
	conf.LocalID = c.self.ServerID()
	conf.HeartbeatTimeout, conf.ElectionTimeout = t.Heartbeat, t.Heartbeat
	conf.LeaderLeaseTimeout, conf.CommitTimeout = t.Lease, t.Commit
	conf.SnapshotInterval, conf.SnapshotThreshold, conf.TrailingLogs = t.SnapshotInterval, t.SnapshotThreshold, t.TrailingLogs
	// BatchApplyCh stays off, because requests in its buffer are never answered at shutdown.
	conf.MaxAppendEntries = 256
	conf.ShutdownOnRemove = false // a removed member may be added again, and its image stays readable
	conf.NoLegacyTelemetry = true
	conf.Logger = raftlog.New(loglevel.For(c.logger, loglevel.Raft))
	return conf
}

// Bootstrap creates a cluster with the given voters. Every voter must call it with the same members, and with the
// feature levels that all of them support. If features is nil, the levels are finalized later. Bootstrap returns
// ErrHasState if this member has any state.
//
// On return the configuration is on disk. The first leader then logs the cluster ID that was passed to its own
// Bootstrap call, or a new ID if it has none. The cluster may therefore get a different ID from the argument clusterID.
// If a member stops before the ID is logged, it continues the bootstrap at its next start.
func (c *Controller) Bootstrap(ctx context.Context, members []Member, clusterID string, features map[string]int16) error {
	if c.HasState() {
		return ErrHasState
	}
	if clusterID == "" {
		clusterID = NewClusterID()
	}
	c.clusterID.Store(&clusterID)
	if features != nil {
		c.features.Store(&meta.FinalizeFeatures{Levels: features})
	}
	members = slices.Clone(members)
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	var conf raft.Configuration
	for _, m := range members {
		conf.Servers = append(conf.Servers, raft.Server{Suffrage: raft.Voter, ID: m.ServerID(), Address: raft.ServerAddress(m.ServerID())})
	}
	if !slices.Contains(members, c.self) {
		return fmt.Errorf("controller: member %s is not an initial member of the cluster", c.self)
	}
	if err := c.wait(ctx, c.raft.Load().BootstrapCluster(conf)); err != nil {
		return fmt.Errorf("bootstrap the controller group: %w", err)
	}
	if len(members) == 1 {
		c.timeoutNow()
	}
	return nil
}

// HasState reports whether this member has, or once had, log entries or a snapshot. Such a member never bootstraps.
func (c *Controller) HasState() bool {
	return c.store.lastIndex.Load() > 0 || c.snapshots.newest().Index > 0 || c.voteFloor.Load() > 0
}

// Image is the newest metadata that this broker has. Never nil.
func (c *Controller) Image() *meta.Image { return c.image.Load() }

// Changed returns a channel that is closed when a newer image may be available. Call it before Image, so that no change
// is missed.
func (c *Controller) Changed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.next
}

func (c *Controller) publish(img *meta.Image) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.image.Store(img)
	close(c.next)
	c.next = make(chan struct{})
}

// WaitVersion waits until this broker's image includes everything up to a version.
func (c *Controller) WaitVersion(ctx context.Context, version uint64) error {
	for {
		changed := c.Changed()
		if c.Image().Version >= version {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-c.closed:
			return ErrClosed
		case <-c.failedCh:
			return c.failed()
		}
	}
}

// Leader is the broker that leads the controller group, as far as this one knows.
func (c *Controller) Leader() (node int32, ok bool) {
	_, id := c.raft.Load().LeaderWithID()
	if id == "" {
		return -1, false
	}
	m, err := parseMember(id)
	return m.Node, err == nil
}

// RaftStatus is the Raft state of this broker's member.
type RaftStatus struct {
	State                                         string // leader, follower, candidate or shutdown
	Term, FirstIndex, LastIndex, Commit, Snapshot uint64
	Members                                       []MemberStatus
}

// Raft returns the current status. The fields are not read atomically.
func (c *Controller) Raft() RaftStatus {
	r := c.raft.Load()
	return RaftStatus{
		State: strings.ToLower(r.State().String()), Term: r.CurrentTerm(), FirstIndex: c.store.firstIndex.Load(), Commit: r.CommitIndex(),
		LastIndex: r.LastIndex(), Snapshot: c.snapshots.newest().Index, Members: c.Members(),
	}
}

// IsLeader reports whether this broker is the controller and has applied all entries of earlier leaders.
func (c *Controller) IsLeader() bool { return c.leading.Load() }

// Failed returns a channel that is closed if this member had to stop. The broker should then restart.
func (c *Controller) Failed() <-chan struct{} { return c.failedCh }

// Err returns the reason why the member stopped, or nil.
func (c *Controller) Err() error { return c.failed() }

func (c *Controller) failed() error {
	if p := c.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// fail stops the member, because continuing would be unsafe.
func (c *Controller) fail(err error) {
	if !c.failure.CompareAndSwap(nil, &err) {
		return
	}
	c.logger.Error("the controller's member stops", "err", err)
	close(c.failedCh)
	if r := c.raft.Load(); r != nil {
		// Do not wait for the shutdown. This may be one of Raft's own goroutines, and a Raft goroutine that found
		// damage never finishes.
		r.Shutdown()
	}
}

// watchLeadership keeps c.leading up to date as Raft gains and loses leadership.
func (c *Controller) watchLeadership() {
	r := c.raft.Load()
	told := false
	tell := func(leader bool) {
		c.leading.Store(leader)
		if told != leader {
			c.logger.Info("leadership of the controller group", "leading", leader, "term", r.CurrentTerm())
		}
		told = leader
	}
	defer tell(false)
	for {
		var leader bool
		select {
		case leader = <-r.LeaderCh():
		case <-c.closed:
			return
		case <-c.failedCh:
			return
		}
		if leader && !c.becomeLeader(r) {
			continue // leadership was lost again, which the next event reports
		}
		tell(leader)
	}
}

// becomeLeader retries c.lead for as long as this member is the Raft leader, because Raft reports an election only
// once.
func (c *Controller) becomeLeader(r *raft.Raft) bool {
	if c.o.elected != nil {
		c.o.elected()
	}
	for {
		err := c.lead(r)
		if c.o.firstCommand != nil {
			err = c.o.firstCommand(err)
		}
		if err == nil {
			return true
		}
		if r.State() != raft.Leader {
			c.logger.Info("the controller's leadership was lost before it was ready", "err", err)
			return false
		}
		c.logger.Warn("the new controller is not ready yet", "err", err)
		if c.pause(context.Background(), retryMax) != nil {
			return false
		}
	}
}

// lead prepares a new leader: it waits until all earlier entries are applied, and logs the cluster ID if there is none.
func (c *Controller) lead(r *raft.Raft) error {
	if err := c.wait(context.Background(), r.Barrier(0)); err != nil {
		return err
	}
	c.membersMu.Lock()
	clear(c.absent)
	c.membersMu.Unlock()
	if c.Image().ClusterID != "" {
		return nil
	}
	id := c.clusterID.Load()
	if id == nil {
		made := NewClusterID()
		id = &made
	}
	// Log the feature levels first, so that a broker that knows the cluster ID also knows the levels.
	if f := c.features.Load(); f != nil {
		if _, err := c.apply(context.Background(), encodeEntry(*f), func() {}); err != nil {
			return err
		}
	}
	_, err := c.apply(context.Background(), encodeEntry(meta.SetClusterID{ClusterID: *id}), func() {})
	return err
}

// NewClusterID returns a random cluster ID in Kafka's format: a UUID as 22 base64 characters.
func NewClusterID() string {
	u := uuid.New()
	return base64.RawURLEncoding.EncodeToString(u[:])
}

// wait waits for a Raft future. If Raft shuts down after an entry is committed but before it is applied, the entry's
// future never completes, and the waiting goroutine leaks.
func (c *Controller) wait(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-c.closed:
		return ErrClosed
	case <-c.failedCh:
		return c.failed()
	}
}

// Campaign starts an election immediately. Call it only when the leader is known to be down, because it would depose a
// healthy leader (safety rule 17).
func (c *Controller) Campaign() error {
	r := c.raft.Load()
	if r.State() != raft.Follower || !c.mayVote() {
		return fmt.Errorf("controller: a %s cannot stand for election", r.State())
	}
	if slices.Contains(c.voters(), c.self.ServerID()) {
		return c.o.Mux.TimeoutNow(c.self.ReplicaID())
	}
	return errors.New("controller: this member does not vote")
}

// Close stops the member. Unfinished proposals end with ErrClosed.
func (c *Controller) Close() error {
	c.closeOnce.Do(func() {
		close(c.closed)
		c.closeErr = c.stopRaft()
		c.done.Wait()
		c.closeErr = errors.Join(c.closeErr, c.store.close())
	})
	return c.closeErr
}
