package failover

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/partition"
)

// Driver triggers elections without waiting for Raft's slow timers (safety rule 17). A Raft group is called an orphan
// if its local replica knows no leader, or if the leader's broker is down. The driver polls the voters of each orphan
// until the group has a leader. One request per peer covers all groups.
//
// The driver decides only when a replica starts an election, and Raft decides who wins. A wrong guess therefore costs a
// term, never data.
type Driver struct {
	// OnPoll is called with the local replicas that another broker polls, before they are answered for. It may wake
	// them, and may block for a part of the round's timeout. It may be nil, and must be set before the first use.
	OnPoll   func(polls []Poll)
	net      network
	brokers  liveness
	replicas replicaTable
	log      *slog.Logger
	t        timing.Settings
	self     int32

	mu       sync.Mutex // guards orphans, their fields, and promises
	orphans  map[uint64]*orphan
	promises map[uint64]promise

	Elections atomic.Uint64 // elections of partitions that this driver has started

	wake chan struct{}
	wg   sync.WaitGroup
}

// Poll is a voter's question about a local replica.
type Poll struct {
	Replica uint64
	By      partition.Replica
}

// network is the transport: it calls other brokers, and puts requests into the inbox of a local replica.
type network interface {
	Call(ctx context.Context, node int32, k wire.Kind, payload []byte) ([]byte, error)
	TimeoutNow(replica uint64) error
	RaiseTerm(replica, term uint64) error
}

// liveness reports which brokers, including this one, are alive and able to replicate.
type liveness interface{ IsAlive(node int32) bool }

// replicaTable provides the local replicas.
type replicaTable interface {
	Get(id uint64) (*Replica, bool)
	Open() []*Replica
}

type orphan struct {
	r         *Replica
	next      time.Time
	rounds    int       // polls since the group last had a leader; see also NodeUp
	candidate time.Time // when the running election began or last made progress
	suspect   suspicion
	busy      bool
	woken     bool // the group slept, so its election is no failover
	claims    bool // the replica is the stand-in, and wins ties
	voted     bool // the last round found that all live voters had voted

	late      map[int32]lateAnswer // by broker
	roundTrip time.Duration        // of the last late answer
	restarts  int                  // candidacies that were given up since the group last had a leader
}

// leaderGone is called when the broker of the known leader is down. It schedules the first poll of the voters
// immediately. Later polls are scheduled by Driver.conclude.
func (o *orphan) leaderGone(now time.Time) {
	if o.rounds == 0 {
		o.next = now
	}
}

// suspicion marks a known leader that may no longer lead, because its broker has reconnected or announced its
// resignation. The suspicion lasts until the term changes.
type suspicion struct {
	leader partition.Replica
	term   uint64
}

const (
	maxRoundGroups  = 1400 // groups per request, about 64 KB; a larger request would queue behind records
	maxRetry        = 500 * time.Millisecond
	maxDoublings    = 3 // of the time after which a candidate starts over
	campaignTimeout = 30 * time.Second
)

func New(
	net network, alive liveness, replicas replicaTable, self int32, t timing.Settings, logger *slog.Logger,
) *Driver {
	return &Driver{
		net: net, brokers: alive, replicas: replicas, log: logger, t: t, self: self, orphans: make(map[uint64]*orphan),
		promises: make(map[uint64]promise), wake: make(chan struct{}, 1),
	}
}

func (f *Driver) gone(node int32) bool { return !f.brokers.IsAlive(node) }

func (f *Driver) Run(ctx context.Context) {
	defer f.wg.Wait()
	scan := time.NewTicker(f.t.Scan)
	defer scan.Stop()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	f.scan()
	for {
		batch, wait := f.due(time.Now())
		if len(batch) > 0 {
			f.wg.Go(func() { f.round(ctx, batch) })
			continue
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return
		case <-scan.C:
			f.scan()
		case <-f.wake:
		case <-timer.C:
		}
	}
}

func (f *Driver) Kick() {
	work.Signal(f.wake)
}

// due returns the leaderless groups whose next poll is due, and marks them as busy. If no poll is due, it returns how
// long to wait.
func (f *Driver) due(now time.Time) (batch []*orphan, wait time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	wait = time.Minute
	for _, o := range f.orphans {
		if o.busy {
			continue
		}
		if d := o.next.Sub(now); d > 0 {
			wait = min(wait, d)
			continue
		}
		if len(batch) == maxRoundGroups {
			return batch, 0
		}
		o.busy = true
		batch = append(batch, o)
	}
	return batch, wait
}

// scan checks every local replica, and updates f.orphans, the set of groups without a live leader.
func (f *Driver) scan() {
	now := time.Now()
	for _, r := range f.replicas.Open() {
		if !f.isLed(r) {
			f.inspect(r, now)
		}
	}
	f.mu.Lock()
	for id, p := range f.promises {
		if now.After(p.until.Add(f.t.CandidateStuck)) {
			delete(f.promises, id)
		}
	}
	for id, o := range f.orphans {
		if r, ok := f.replicas.Get(id); !o.busy && (!ok || r != o.r) {
			delete(f.orphans, id)
		}
	}
	f.mu.Unlock()
	f.Kick()
}

// NodeDown is called when a broker is down. The groups that it led are marked as leaderless immediately.
func (f *Driver) NodeDown() {
	now := time.Now()
	f.mu.Lock()
	for _, o := range f.orphans {
		f.hurryLocked(o, now)
	}
	f.mu.Unlock()
	f.scan()
}

// NodeUp is called when a connection to a broker is established. The broker may have restarted, so the driver asks
// whether it still leads its groups. It may also complete a majority, so undecided polls are repeated.
func (f *Driver) NodeUp(node int32) {
	now := time.Now()
	f.mu.Lock()
	for _, o := range f.orphans {
		if o.rounds > 0 {
			o.rounds = 1 // shortens the next pauses, because the broker may still be opening its replicas
			f.advanceLocked(o, now)
		}
	}
	for _, r := range f.replicas.Open() {
		ra := r.Raft()
		if ra == nil {
			continue
		}
		if leader := Leader(ra); leader.Node == node && node != f.self {
			f.suspectLocked(r, suspicion{leader: leader, term: ra.CurrentTerm()}, now)
		}
	}
	f.mu.Unlock()
	f.Kick()
}

// Resigned is called when a live broker announces that it no longer leads r's group. If no new leader appears within
// the time that a leadership transfer takes, the driver polls the voters. Raft itself would notice a stopped leader
// only after seconds.
func (f *Driver) Resigned(r *Replica, node int32) {
	ra := r.Raft()
	if ra == nil {
		return
	}
	leader := Leader(ra)
	if leader.Node != node || node == f.self {
		return
	}
	f.mu.Lock()
	f.suspectLocked(r, suspicion{leader: leader, term: ra.CurrentTerm()}, time.Now().Add(f.t.DeferFor))
	f.mu.Unlock()
	f.Kick()
}

// suspectLocked schedules a poll of the voters, to check whether the leader of a local replica still leads.
func (f *Driver) suspectLocked(r *Replica, s suspicion, at time.Time) {
	o := f.orphans[r.Self.ID]
	if o == nil {
		o = &orphan{r: r}
		f.orphans[r.Self.ID] = o
	}
	r.lastLeader.Store(nil)
	o.next, o.suspect = at, s
}

// isLed is a cheap check that a replica has the same leader as at the last call of inspect, and that the leader's
// broker is alive.
func (f *Driver) isLed(r *Replica) bool {
	ra := r.Raft()
	if ra == nil {
		return true
	}
	_, id := ra.LeaderWithID()
	c := r.lastLeader.Load()
	return c != nil && c.id == id && id != "" && !f.gone(c.node)
}

func (f *Driver) inspect(r *Replica, now time.Time) {
	ra := r.Raft()
	if ra == nil {
		return
	}
	state, leader := ra.State(), Leader(ra)
	f.mu.Lock()
	defer f.mu.Unlock()
	o := f.orphans[r.Self.ID]
	r.setLastLeader(partition.Replica{})
	switch {
	case state == raft.Leader || state == raft.Shutdown:
		r.HadLeader.Store(true)
		if o != nil && !o.busy {
			delete(f.orphans, r.Self.ID)
			o = nil
		}
		if o == nil && state == raft.Leader {
			r.setLastLeader(leader)
		}
		return
	case leader != (partition.Replica{}) && !f.gone(leader.Node):
		r.HadLeader.Store(true)
		if o != nil && !o.busy && (o.suspect.leader != leader || o.suspect.term != ra.CurrentTerm()) {
			delete(f.orphans, r.Self.ID)
			o = nil
		}
		if o == nil {
			r.setLastLeader(leader)
		}
		return
	case o != nil:
		if leader != (partition.Replica{}) {
			o.leaderGone(now)
		}
		return
	}
	if !IsVoter(ra, r.Self) {
		return // a learner waits for the voters
	}
	o = &orphan{r: r, next: now}
	preferred, ordered := r.PreferredLeader()
	switch {
	case leader != (partition.Replica{}): // the leader's broker is down
	case r.HadLeader.Load():
		o.next = now.Add(f.t.DeferFor) // time for an election in progress to finish
	case ordered && preferred == r.Self:
		o.next = r.Opened.Add(f.t.ColdPreferred)
	default:
		o.next = r.Opened.Add(f.t.ColdOther)
	}
	f.orphans[r.Self.ID] = o
}

// Opened is called when a replica has been opened, so that a new topic does not wait for the next scan.
func (f *Driver) Opened(r *Replica) {
	f.inspect(r, time.Now())
	f.Kick()
}

// Woken is called when a sleeping replica has started Raft. If the argument now is true, it polls the other voters
// immediately, which wakes them. Otherwise it leaves ample time for the replica that woke it: on an overloaded broker,
// an earlier poll would miss that replica's answer and depose it. If the argument claims is true, the replica wins
// ties, so that a stand-in continues as the leader.
func (f *Driver) Woken(r *Replica, now, claims bool) {
	o := &orphan{r: r, next: time.Now(), woken: true, claims: claims}
	if !now {
		o.next = o.next.Add(f.t.CandidateStuck)
	}
	f.mu.Lock()
	r.lastLeader.Store(nil)
	f.orphans[r.Self.ID] = o
	f.mu.Unlock()
	if now {
		f.Kick()
	}
}

// hurryLocked brings the first poll of a woken replica forward, because the replica that woke it may not be elected.
func (f *Driver) hurryLocked(o *orphan, at time.Time) {
	if o != nil && o.woken && o.rounds == 0 {
		f.advanceLocked(o, at)
	}
}

// advanceLocked makes an orphan's next poll due no later than the given time. o may be nil.
func (f *Driver) advanceLocked(o *orphan, at time.Time) {
	if o != nil && at.Before(o.next) {
		o.next = at
		f.Kick()
	}
}

// forgetLocked removes an orphan, unless its replica has slept and been woken since.
func (f *Driver) forgetLocked(o *orphan) {
	if f.orphans[o.r.Self.ID] == o {
		delete(f.orphans, o.r.Self.ID)
	}
}

// forgetIfLed removes a busy orphan whose replica has found a live leader that is not under suspicion. Polling the
// voters would be pointless, and would wake them if they have fallen asleep meanwhile.
func (f *Driver) forgetIfLed(o *orphan, mine answer) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if mine.state != stateFollower || mine.lost || o.suspect == (suspicion{mine.leader, mine.term}) {
		return false
	}
	f.forgetLocked(o)
	return true
}

// Leaderless counts the partitions with a replica here that have no known leader. It omits those that have just been
// woken, until their election is overdue.
func (f *Driver) Leaderless() (count int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range f.orphans {
		if o.r.Controller == nil && (!o.woken || o.rounds > 1) {
			count++
		}
	}
	return count
}
