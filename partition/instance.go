package partition

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/goexit"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/raftlog"
)

// instance is one run of the partition's Raft. A restart creates a new one.
type instance struct {
	raft      *raft.Raft
	trans     guarded
	elections Elections   // nil if the transport does not implement it
	early     EarlySender // the same
	// yielded is when the replica last learned of an election that waits for a disk, or nil.
	yielded     atomic.Pointer[time.Time]
	preVoteTerm atomic.Uint64 // of the last pre-vote request
	stopping    atomic.Bool
	ended       chan struct{}
}

// stop shuts down Raft and waits for its goroutines. It closes the transport before waiting, so that none of them is
// blocked on a peer.
func (g *instance) stop() {
	if g.stopping.Swap(true) {
		<-g.ended
		return
	}
	f := g.raft.Shutdown()
	if c, ok := g.trans.(raft.WithClose); ok {
		_ = c.Close()
	}
	_ = f.Error()
	close(g.ended)
}

// await returns the result of a future, or raft.ErrRaftShutdown when the group has stopped.
//
// Raft does not answer the futures that are queued when it shuts down, so their goroutines would wait forever. A future
// has an exported field that ends the wait, but Raft rarely sets it, and does not export the future's type.
func (g *instance) await(f raft.Future) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if ended := v.Elem().FieldByName("ShutdownCh"); ended.CanSet() {
			ended.Set(reflect.ValueOf(g.ended))
		}
	}
	return f.Error()
}

// leadingTerm returns the term in which r leads, or 0. It reads the term both before and after reading r.State(). Terms
// never decrease, so equal terms prove that the state belongs to that term.
func leadingTerm(r *raft.Raft) uint64 {
	before := r.CurrentTerm()
	if r.State() != raft.Leader || r.CurrentTerm() != before {
		return 0
	}
	return before
}

// raftConfig returns the settings of a replica's Raft instance.
func raftConfig(id raft.ServerID, t Timing) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = id
	c.HeartbeatTimeout, c.ElectionTimeout = t.Heartbeat, t.Election
	c.LeaderLeaseTimeout, c.CommitTimeout = t.Lease, t.Commit
	c.MaxAppendEntries, c.BatchApplyCh = maxAppendEntries, true
	c.ShutdownOnRemove = false
	c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = 1<<62, 1000*time.Hour, 1<<64-1
	c.NoSnapshotRestoreOnStart, c.NoLegacyTelemetry = true, true
	return c
}

// startRaft starts Raft on the current log and state. The snapshot store tells Raft how much is already applied.
func (p *Partition) startRaft() error {
	// Raft acknowledges existing entries without storing them again, so they must be durable (safety rule 8).
	if err := p.log.Sync(); err != nil {
		return err
	}
	c := raftConfig(p.o.Self.ServerID(), p.o.Timing)
	c.Logger = raftlog.New(slog.New(demotedHandler{loglevel.For(p.logger, loglevel.Raft).Handler()}))
	inner, err := p.o.NewTransport(&p.group)
	if err != nil {
		return err
	}
	trans := guardTransport(p, inner)
	var stable raft.StableStore = &voteStore{StableStore: p.o.Votes, group: &p.group, life: &p.life}
	if t, ok := inner.(Heartbeats); ok {
		stable = t.Stable(stable)
	}
	var r *raft.Raft
	if !goexit.Contain(func() {
		r, err = raft.NewRaft(c, fsm{p}, &p.store, stable, &snapshotStore{p: p, starting: true}, trans)
	}) {
		err = errors.Join(fmt.Errorf("%w: the log cannot be read", ErrCorrupt), p.life.failed()) // see logStore.missing
	}
	if err != nil {
		if t, ok := trans.(raft.WithClose); ok {
			err = errors.Join(err, t.Close())
		}
		return err
	}
	// The filter runs on Raft's goroutines. It only wakes the loop, which reads the state itself.
	r.RegisterObserver(raft.NewObserver(nil, false, func(ob *raft.Observation) bool {
		switch ob.Data.(type) {
		case raft.RaftState:
			p.wakeup.signal()
		case raft.LeaderObservation:
			if p.sleep.standsIn() {
				p.wakeup.signal()
			}
		}
		return false
	}))
	elections, ok := inner.(Elections)
	if ok {
		elections.AdaptElections(r)
	}
	early, _ := inner.(EarlySender)
	p.group.running.Store(&instance{raft: r, trans: trans, elections: elections, early: early, ended: make(chan struct{})})
	p.wakeup.signal()
	return nil
}
