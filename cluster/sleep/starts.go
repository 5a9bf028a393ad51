package sleep

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/failover"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

// startReason says for whom a replica is woken. Each reason has its own queue.
type startReason uint8

const (
	// startForPeer wakes a voter for another broker's election or leader. That broker has already waited for its turn,
	// so these starts never wait for local elections. Two brokers could otherwise wait for each other.
	startForPeer startReason = iota
	startForClient
	startInBackground // to catch up, to repair a replica, or to change the members
	startReasons
)

const (
	electionsPerCore = 32   // concurrent elections that this broker starts for sleeping partitions
	awakePerCore     = 2000 // running replicas above which the longest idle ones sleep early
	filesPerAwake    = 4    // at most two files for each running replica; the other half is for clients and readers
	minElections     = 4    // concurrent elections, however slow they are
	// backgroundShare guarantees background work one in this many elections. Clients that keep waking partitions would
	// otherwise hold up repairs indefinitely (rule L6).
	backgroundShare = 8
	// slowElection is the duration of a wake above which the brokers are considered overloaded. Other requests wait in
	// the same queues for the CPU and the disk, so it also bounds their latency.
	slowElection = 500 * time.Millisecond
	// maxBackgroundWait is how long a group whose repair or change of members does not end holds up others.
	maxBackgroundWait = 30 * time.Second
	// maxPollWait is how long the answer to a poll waits for the polled replicas to start. It must be below
	// timing.Settings.RoundTimeout.
	maxPollWait = 100 * time.Millisecond
)

// starter wakes replicas at a limited pace, so that a burst of writes to sleeping partitions makes these writes slower
// and nothing else. It also limits the number of replicas that are awake.
type starter struct {
	s            *Sleeper
	maxElections int
	maxAwake     int
	urgentAwake  int // running replicas from which leaders need not be idle for crowdedIdle
	wg           sync.WaitGroup
	yielded      *replica.Notes[time.Time] // when yieldToBacklog last put a replica to sleep

	mu         sync.Mutex // guards the fields below
	queues     [startReasons][]*replica.Local
	wanted     map[*replica.Local]uint8 // a bit for each startReason in whose queue a replica still waits
	running    [startReasons]int
	started    map[*replica.Local]chan struct{} // closed when a polled replica has started
	electing   map[*replica.Local]chan struct{} // closed when the group has a leader
	beginnings map[*time.Time]struct{}          // of the starts that are reading or writing files
	background map[*replica.Local]time.Time     // when each group was woken for background work, until it sleeps again
	finished   replica.Set                      // the groups in background that only wait to fall asleep
	lastStart  [startReasons]time.Time
	window     electionWindow
	stopped    bool
}

func (st *starter) init(s *Sleeper, maxAwake int, maxOpenFiles uint64) {
	cores := runtime.GOMAXPROCS(0)
	st.s, st.maxElections = s, electionsPerCore*cores
	st.window = electionWindow{size: float64(st.maxElections), limit: float64(st.maxElections)}
	st.maxAwake = cmp.Or(maxAwake, awakePerCore*cores)
	st.urgentAwake = 2 * st.maxAwake
	if maxOpenFiles > 0 {
		st.urgentAwake = int(min(uint64(st.urgentAwake), maxOpenFiles/filesPerAwake))
		st.maxAwake = min(st.maxAwake, st.urgentAwake)
	}
	st.beginnings, st.background = map[*time.Time]struct{}{}, map[*replica.Local]time.Time{}
	st.finished, st.wanted = replica.Set{}, map[*replica.Local]uint8{}
	st.started, st.electing = map[*replica.Local]chan struct{}{}, map[*replica.Local]chan struct{}{}
}

// stop waits for the running starts. No replica is started afterwards.
func (st *starter) stop() {
	st.mu.Lock()
	st.stopped = true
	st.mu.Unlock()
	st.wg.Wait()
}

// request queues the start of a sleeping replica. It does not block.
func (st *starter) request(r *replica.Local, why startReason) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.requestLocked(r, why)
}

func (st *starter) requestLocked(r *replica.Local, why startReason) {
	if st.wanted[r]&(1<<why) == 0 {
		st.wanted[r] |= 1 << why
		st.queues[why] = append(st.queues[why], r)
		st.dispatchLocked()
	}
}

// withdraw cancels a queued start.
func (st *starter) withdraw(r *replica.Local, why startReason) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.withdrawLocked(r, why)
}

func (st *starter) withdrawLocked(r *replica.Local, why startReason) {
	st.wanted[r] &^= 1 << why
	if st.wanted[r] == 0 {
		delete(st.wanted, r)
	}
}

// dispatchLocked begins as many of the queued starts as the limits allow.
func (st *starter) dispatchLocked() {
	for why := range startReasons {
		for len(st.queues[why]) > 0 && !st.stopped && st.hasRoomLocked(why) {
			r := st.queues[why][0]
			st.queues[why][0] = nil
			st.queues[why] = st.queues[why][1:]
			if st.wanted[r]&(1<<why) == 0 {
				continue // it was started for another reason
			}
			delete(st.wanted, r)
			st.running[why]++
			st.lastStart[why] = time.Now()
			st.wg.Go(func() { st.start(r, why) })
		}
	}
}

func (st *starter) hasRoomLocked(why startReason) bool {
	elections := st.running[startForClient] + st.running[startInBackground]
	switch {
	case why == startForPeer:
		return st.running[why] < replica.ParallelOpens
	case why == startForClient && st.s.IdleTime() > 0 && st.s.replicas.Awake() >= st.s.memory.AwakeReplicas():
		return time.Since(st.lastStart[why]) >= time.Second // the awake replicas may all be busy for good
	case why == startForClient:
		return elections < int(st.window.size)
	case elections >= int(st.window.size)/2 && st.running[why] >= max(1, int(st.window.size)/backgroundShare):
		return false
	case st.s.IdleTime() <= 0:
		return true
	case st.running[why]+len(st.background)-len(st.finished) >= st.maxElections:
		return false
	}
	// Above the limit, background work continues slowly, because the awake replicas may all be busy for good.
	return st.excess() < 0 || time.Since(st.lastStart[why]) >= time.Second
}

// limits returns maxAwake and urgentAwake, lowered to what the memory budget allows at present.
func (st *starter) limits() (maxAwake, urgentAwake int) {
	fit := st.s.memory.AwakeReplicas()
	return min(st.maxAwake, fit*3/4), min(st.urgentAwake, fit)
}

// excess returns how many more replicas are awake than should be. It is negative while there is room.
func (st *starter) excess() int {
	maxAwake, _ := st.limits()
	return st.s.replicas.Awake() - maxAwake
}

// start starts one replica. Unless that is for a peer, it also starts an election, and waits for the result.
func (st *starter) start(r *replica.Local, why startReason) {
	began := new(time.Now())
	st.mu.Lock()
	st.beginnings[began] = struct{}{}
	st.mu.Unlock()
	p := st.s.replicas.Load(r)
	started := p != nil && p.Sleep().Start()
	var elected chan struct{}
	st.mu.Lock()
	delete(st.beginnings, began)
	closeAndDelete(st.started, r)
	r.Starting.Store(false)
	if started && p.Sleep().Point() == nil {
		st.withdrawLocked(r, startInBackground) // a request from during the start would wake the group again later
	}
	if started && why != startForPeer {
		closeAndDelete(st.electing, r)
		elected = make(chan struct{})
		st.electing[r] = elected
	}
	st.mu.Unlock()
	if started {
		if _, stands := p.Leading(); stands || why != startForPeer {
			st.s.failover.Woken(&r.Replica, true, stands && why != startForPeer)
		}
	}
	if elected != nil {
		st.awaitElection(r, elected)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if elected != nil {
		st.window.ended(*began, time.Now())
		if st.electing[r] == elected {
			delete(st.electing, r)
		}
	}
	if started && why == startInBackground && st.s.IdleTime() > 0 {
		st.background[r] = *began
		delete(st.finished, r)
	}
	st.running[why]--
	st.dispatchLocked()
}

// awaitElection returns when a woken group has a leader. An election that does not end, for example without a majority,
// holds up others for one leader lease.
func (st *starter) awaitElection(r *replica.Local, elected <-chan struct{}) {
	ticker := time.NewTicker(st.s.timing.Ping)
	defer ticker.Stop()
	for begin := time.Now(); time.Since(begin) < st.s.timing.Lease; {
		select {
		case <-elected:
			return
		case <-st.s.ctx.Done():
			return
		case <-ticker.C:
			if !st.leaderless(r) {
				return
			}
		}
	}
}

// leaderless reports whether a replica runs, and no elected leader of its group has been announced.
func (st *starter) leaderless(r *replica.Local) bool {
	if p := r.Partition(); p == nil || p.Sleep().Point() != nil || p.Err() != nil {
		return false
	}
	entry, ok := st.s.leaders.Get(r.Key)
	return !ok || entry.Asleep != nil || entry.Resigned
}

// electionWindow is the number of elections that may run at a time. Like TCP's congestion window, it is halved when
// elections are slow, and grows again while they are fast. The pace of wakes thus follows what the brokers can do.
type electionWindow struct {
	size, limit float64
	halvedAt    time.Time
}

// ended records the duration of a wake.
func (w *electionWindow) ended(began, now time.Time) {
	switch {
	case now.Sub(began) < slowElection:
		w.size = min(w.size+0.25, w.limit)
	case began.After(w.halvedAt): // the wakes that were slow together count once
		w.size, w.halvedAt = max(w.size/2, minElections), now
	}
}

// reviewBackground is called periodically.
func (st *starter) reviewBackground() {
	st.mu.Lock()
	woken := slices.Collect(maps.Keys(st.background))
	st.dispatchLocked()
	st.mu.Unlock()
	for _, r := range woken {
		st.review(r)
	}
}

// review lets a group that was woken for background work sleep as soon as that work is done, and admits another in its
// place. A replaced disk would otherwise wake groups faster than they are repaired.
func (st *starter) review(r *replica.Local) {
	st.mu.Lock()
	since, woken := st.background[r]
	st.mu.Unlock()
	if !woken {
		return
	}
	p, leads := r.Led()
	recent := time.Since(since) < maxBackgroundWait
	var finished, over bool
	if recent && leads && p.Sleep().Point() == nil {
		p.Sleep().Early() // repeated, because each append cancels it
		finished = st.isComplete(r, p)
	} else {
		over = !recent || !st.leaderless(r)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if !st.background[r].Equal(since) {
		return
	}
	st.finished.Set(r, finished)
	if over {
		delete(st.background, r)
	}
	st.dispatchLocked()
}

// isComplete reports whether an elected leader's group has the members that the metadata asks for, all in sync.
func (st *starter) isComplete(r *replica.Local, p *partition.Partition) bool {
	_, mp, ok := st.s.metadata.Image().Lookup(r.Key.Topic, r.Key.Partition)
	status := p.Status()
	return ok && !status.Asleep && !moves.MembersChanging(mp, status.Voters) && len(status.InSync) == len(status.Voters)
}

// stalled reports whether a start has taken so long that its files are considered hung, although the disk probe may
// succeed. The other replicas then have not been woken, so only a change of the stand-in lets the partition continue.
func (st *starter) stalled() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	for began := range st.beginnings {
		if time.Since(*began) > st.s.timing.Raft().StartLimit() {
			return true
		}
	}
	return false
}

func closeAndDelete(signals map[*replica.Local]chan struct{}, r *replica.Local) {
	if c := signals[r]; c != nil {
		close(c)
		delete(signals, r)
	}
}

// elected is called when a replica's group has a new leader.
func (st *starter) elected(r *replica.Local) {
	st.mu.Lock()
	defer st.mu.Unlock()
	closeAndDelete(st.electing, r)
}

// polled is called before this broker answers a poll of the given replicas (see failover.Driver). It wakes those that
// sleep, and waits a moment for them to start. The poll is repeated for any that are late.
func (st *starter) polled(polls []failover.Poll) {
	var waits []chan struct{}
	for _, poll := range polls {
		r, ok := st.s.replicas.Get(poll.Replica)
		if !ok || !st.sleeps(r, poll.By) {
			continue
		}
		st.mu.Lock()
		if st.started[r] == nil { // repeated polls must not fill all slots with one slow start
			st.started[r] = make(chan struct{})
			r.Starting.Store(true)
			st.requestLocked(r, startForPeer)
		}
		waits = append(waits, st.started[r])
		st.mu.Unlock()
	}
	if len(waits) == 0 {
		return
	}
	timeout := time.NewTimer(min(maxPollWait, st.s.timing.RoundTimeout/2))
	defer timeout.Stop()
	for _, started := range waits {
		select {
		case <-started:
		case <-timeout.C:
			return
		case <-st.s.ctx.Done():
			return
		}
	}
}

// sleeps reports whether a polled replica must be started.
func (st *starter) sleeps(r *replica.Local, polledBy partition.Replica) bool {
	state := st.s.replicas.StateOf(r)
	if p := r.Partition(); p != nil {
		return !p.Sleep().Polled(polledBy)
	}
	return state.Rest.Sleeps()
}

// WakeInTurn wakes a replica's group for background work. It does not block.
func (s *Sleeper) WakeInTurn(r *replica.Local) { s.starts.request(r, startInBackground) }

// WakeNow abandons a change of the members, and wakes a replica's group as for a client. It does not block.
func (s *Sleeper) WakeNow(r *replica.Local) {
	if p := r.Partition(); p != nil {
		p.Sleep().AbandonChange()
	}
	s.starts.request(r, startForClient)
}

// Review lets a group that was woken for background work sleep again if that work is done.
func (s *Sleeper) Review(r *replica.Local) { s.starts.review(r) }

// Polled implements failover.Driver.OnPoll. It wakes the polled replicas, and waits a moment for them to start.
func (s *Sleeper) Polled(polls []failover.Poll) { s.starts.polled(polls) }
