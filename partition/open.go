package partition

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/goexit"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/raftlog"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// MaxCommand limits the payload of ProposeIn, in bytes.
const MaxCommand = 1 << 20

// Limits and defaults of a replica. maxInflight must stay below maxAppendEntries, or the end of a burst waits for
// Raft's CommitTimeout.
const (
	maxAppendEntries  = 256
	maxInflight       = 128
	commandSlots      = 16 // additional in-flight slots for ProposeIn
	defInflightBytes  = 64 << 20
	defReplicaLagMax  = 30 * time.Second
	defMaxProducers   = 10_000
	defProducerExpiry = 24 * time.Hour
)

func (o *Options) setDefaults() {
	set := func(d *time.Duration, v time.Duration) {
		if *d <= 0 {
			*d = v
		}
	}
	set(&o.Timing.Heartbeat, 10*time.Second)
	set(&o.Timing.Election, o.Timing.Heartbeat)
	set(&o.Timing.Lease, o.Timing.Heartbeat/2)
	set(&o.Timing.Commit, time.Second)
	set(&o.ReplicaLagMax, defReplicaLagMax)
	if o.ProducerExpiry == nil {
		o.ProducerExpiry = func() time.Duration { return defProducerExpiry }
	}
	if o.Memory == nil {
		o.Memory = memory.NewBudget(memory.Unlimited)
	}
	if o.MaxInflightBytes <= 0 {
		o.MaxInflightBytes = defInflightBytes
	}
	if o.MaxProducers <= 0 {
		o.MaxProducers = defMaxProducers
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.DiskFull == nil {
		o.DiskFull = func() error { return nil }
	}
	o.DiskReserved = cmp.Or(o.DiskReserved, new(atomic.Bool))
	o.DiskExhausted = cmp.Or(o.DiskExhausted, &notExhausted)
	o.Overruled = cmp.Or(o.Overruled, new(atomic.Bool))
	if o.DiskTight == nil {
		o.DiskTight = func() bool { return false }
	}
	if o.ClockTrusted == nil {
		o.ClockTrusted = func(time.Time) error { return nil }
	}
	if o.BeforeShares == nil {
		o.BeforeShares = func() error { return nil }
	}
	if o.ShortMoves == nil {
		o.ShortMoves = func() bool { return true }
	}
	if o.OnSettled == nil {
		o.OnSettled = func() {}
	}
	if o.OnLeader == nil {
		o.OnLeader = func(*Partition, bool, int32) {}
	}
}

func newPartition(o Options) *Partition {
	o.setDefaults()
	logger := loglevel.For(o.Logger, loglevel.Partition)
	p := &Partition{
		o:           o,
		logger:      logger.With("topic", o.Topic, "partition", o.ID, "replica", o.Self.String()),
		state:       appliedState{producers: map[int64]*producer{}},
		checkpoints: checkpointSet{durable: map[uint64]bool{}},
		wakeup:      wakeupSignal{now: make(chan struct{}, 1)},
		life:        lifecycle{closing: make(chan struct{}), closed: make(chan struct{})},
		acks:        ackTracker{news: make(chan struct{}, 1)},
	}
	if l, ok := o.Machine.(Ledger); ok && l.HeadersOnly() {
		p.ledger = l
	}
	p.wakeup.timer = time.AfterFunc(time.Hour, func() {
		p.wakeup.scheduled.Store(false)
		p.wakeLoop()
	})
	p.wakeup.timer.Stop()
	p.leading.Store(-1)
	return p
}

// Open recovers or creates the replica in o.Dir and starts its Raft group. It fails with ErrCorrupt if the replica is
// corrupt and must not vote, and with ErrLost if its log or its saved votes are missing. It fails with *Unclean if the
// log may lack acknowledged entries (safety rule 13). See also ErrChosen.
func Open(o Options) (*Partition, error) {
	p := newPartition(o)
	if err := p.open(); err != nil {
		if p.log != nil {
			err = errors.Join(err, p.log.Close())
		}
		return nil, fmt.Errorf("open %s-%d in %s: %w", o.Topic, o.ID, o.Dir, err)
	}
	if o.Asleep && p.sleep.point.Load() != nil {
		p.sleep.phase.Store(phaseAsleep)
		if err := p.releaseFiles(); err != nil {
			p.log.Abandon()
			return nil, fmt.Errorf("open %s-%d in %s: %w", o.Topic, o.ID, o.Dir, err)
		}
		p.shrink()
		return p, nil
	}
	if err := p.startRaft(); err != nil {
		return nil, fmt.Errorf("start %s-%d: %w", o.Topic, o.ID, errors.Join(err, p.log.Close()))
	}
	p.life.loop.Go(p.run)
	return p, nil
}

// open prepares the directory, the log and the state for starting Raft.
func (p *Partition) open() error {
	o := p.o
	voted, termOne, err := participation(o)
	if err != nil {
		return err
	}
	if o.Host != nil {
		p.sleep.point.Store(SavedSleepPoint(o.Votes))
	}
	if err := p.openLog(voted); err != nil {
		return err
	}
	if !p.endsAt(p.sleep.point.Load()) {
		p.sleep.point.Store(nil)
	}
	if err := p.checkLoss(voted, termOne); err != nil {
		return err
	}
	if err := p.checkChosen(); err != nil {
		return err
	}
	if p.log.LastIndex() == 0 && len(o.Bootstrap) > 0 && !voted {
		if err := p.bootstrap(); err != nil {
			return err
		}
	}
	if err := p.recoverState(); err != nil {
		return err
	}
	p.log.OnRoll(p.rolled)
	return nil
}

// openLog opens the identity file, the high watermark file and the log. It finishes any deletion of the log or
// installation of a checkpoint that a crash has interrupted.
func (p *Partition) openLog(voted bool) error {
	o := p.o
	if err := vfs.MakeDir(o.FS, o.Dir); err != nil {
		return err
	}
	if err := p.checkDamageNote(); err != nil {
		return err
	}
	id, known, err := readIdentity(o.FS, o.Dir)
	if err != nil {
		return err
	}
	switch {
	case known && (id.self != o.Self || id.topicID != o.TopicID || id.partition != o.ID):
		return fmt.Errorf("%w: the directory belongs to replica %s of partition %d", ErrLost, id.self, id.partition)
	case !known && voted:
		return fmt.Errorf("%w: votes without a log", ErrLost)
	case !known:
		id = identity{topicID: o.TopicID, partition: o.ID, self: o.Self, emptyOK: o.Bootstrap == nil}
		if err := writeIdentity(o.FS, o.Dir, id); err != nil {
			return err
		}
	}
	p.identity = id
	if p.loop.mark, err = openMark(o.FS, o.Dir); err != nil {
		return err
	}
	if p.log, err = segment.Open(p.segmentOptions()); err != nil {
		if errors.Is(err, segment.ErrCorrupt) {
			err = fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		return err
	}
	// This check must come first. Any other error closes the log, and the next start would then see a clean shutdown.
	if err := p.checkClean(voted); err != nil {
		p.log.Abandon()
		return err
	}
	if err := p.finishWipe(); err != nil {
		return err
	}
	return p.finishInstall()
}

func (p *Partition) segmentOptions() segment.Options {
	jitter := rand.Float64()
	durable := uint64(0)
	if p.loop.mark.last.durable {
		durable = p.loop.mark.last.index
	}
	// The log was durable when the replica fell asleep (rule L3), but perhaps only in a journal that is now damaged.
	if at := p.sleep.point.Load(); at != nil && !p.identity.suspect && !p.identity.unclean {
		durable = max(durable, at.Index)
	}
	return segment.Options{
		DurableIndex: durable, BootID: p.o.BootID, ManyCommands: p.ledger != nil,
		FS: p.o.FS, Dir: p.o.Dir, Sync: p.o.Sync, Logger: p.logger, Now: p.o.Now,
		Config: func() segment.Config {
			c := p.o.Config()
			// A busy queue would fill the disk with files that await deletion. One second is still enough to keep
			// appends from waiting for the deletion.
			if p.deletesSettled() {
				c.FileDeleteDelay = min(c.FileDeleteDelay, time.Second)
			}
			// A tiered topic deletes segments to make room for new ones. The delay only keeps appends from waiting.
			if c.Tier.Enabled {
				c.FileDeleteDelay = min(c.FileDeleteDelay, time.Millisecond)
			}
			return segment.Config{
				SegmentBytes: c.SegmentBytes, SegmentAge: segmentAge(c) - time.Duration(jitter*float64(min(c.SegmentJitter, segmentAge(c)))),
				IndexIntervalBytes: c.IndexIntervalBytes, Fsync: c.Fsync, FileDeleteDelay: c.FileDeleteDelay,
				DiskTight: p.o.DiskTight(),
			}
		},
	}
}

const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
)

// participation reports whether the replica has ever voted or followed a leader, and whether it has reached term 1. The
// bootstrap configuration has term 1, so elections have terms from 2 on. A replica whose votes were lost counts as
// having voted.
func participation(o Options) (voted, termOne bool, err error) {
	get := func(key string) (uint64, error) {
		v, err := o.Votes.GetUint64([]byte(key))
		if err != nil && err.Error() != "not found" {
			return 0, fmt.Errorf("read %s: %w", key, err)
		}
		return v, nil
	}
	term, err := get(keyCurrentTerm)
	if err != nil {
		return false, false, err
	}
	vote, err := get(keyLastVoteTerm)
	if err != nil {
		return false, false, err
	}
	return term > 1 || vote > 0 || o.VotesLost, term > 0, nil
}

// checkLoss checks the log against the persisted high watermark, the votes and the identity (safety rules 1, 12 and
// 13).
func (p *Partition) checkLoss(voted, termOne bool) error {
	last, kept := p.log.LastIndex(), p.loop.mark.last
	rec := p.log.Recovery()
	lost := ""
	switch term, ok := p.log.Term(kept.index); {
	case kept.index == 0:
	case kept.index > last:
		lost = fmt.Sprintf("the kept high watermark is entry %d, the log ends at %d", kept.index, last)
	case ok && term != kept.term:
		lost = fmt.Sprintf("entry %d was committed in term %d, the log has term %d", kept.index, kept.term, term)
	}
	if lost != "" && (kept.durable || !p.identity.unclean && (rec.Clean || rec.SameBoot)) {
		return fmt.Errorf("%w: %s", ErrCorrupt, lost)
	}
	if last > 0 && !termOne && p.soleVoter() {
		// No other replica can have voted or led, so the log's last term is the group's term.
		term, _ := p.log.Term(last)
		if err := p.o.Votes.SetUint64([]byte(keyCurrentTerm), term); err != nil {
			return fmt.Errorf("restore the term of a single replica: %w", err)
		}
		p.logger.Warn("the votes of this only replica were lost; restored its term from the log", "term", term)
		termOne = true
	}
	if last > 0 && !termOne {
		return fmt.Errorf("%w: a log to entry %d without votes", ErrLost, last)
	}
	if last == 0 && voted && (!p.identity.emptyOK || p.o.VotesLost) {
		return fmt.Errorf("%w: votes without a log", ErrLost)
	}
	if p.identity.unclean {
		return &Unclean{LogPosition: p.storedPosition()}
	}
	return nil
}

// bootstrap stores the initial configuration as entry 1 of term 1, identically on every voter. A crash between saving
// the term and storing the entry is harmless: a replica with term 1 and no log has not taken part in an election.
func (p *Partition) bootstrap() error {
	var conf raft.Configuration
	self := false
	for _, r := range p.o.Bootstrap {
		conf.Servers = append(conf.Servers, raft.Server{
			Suffrage: raft.Voter, ID: r.ServerID(), Address: raft.ServerAddress(r.String()),
		})
		self = self || r == p.o.Self
	}
	if !self {
		return fmt.Errorf("bootstrap: %s is not among the voters", p.o.Self)
	}
	if err := p.o.Votes.SetUint64([]byte(keyCurrentTerm), 1); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	entry := segment.NewEntry{Index: 1, Term: 1, Type: segment.Configuration, Data: raft.EncodeConfiguration(conf)}
	if err := p.log.Append([]segment.NewEntry{entry}); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

// recoverState loads the newest checkpoint and replays the log from there to the persisted high watermark, or to
// the point at which the replica sleeps.
func (p *Partition) recoverState() error {
	first, last := p.log.FirstIndex(), p.log.LastIndex()
	files, err := p.o.FS.ReadDir(p.o.Dir)
	if err != nil {
		return fmt.Errorf("list checkpoints: %w", err)
	}
	p.removeLeftovers(files, first)
	var base *checkpoint
	for _, index := range slices.Backward(checkpointsAmong(files, checkpointSuffix)) {
		if index > last && p.o.Config().Fsync {
			return fmt.Errorf("%w: there is a checkpoint of entry %d, the log ends at %d", ErrCorrupt, index, last)
		}
		if index > last || index+1 < first {
			continue // the checkpoint covers lost entries, or is a leftover that could not be removed
		}
		p.checkpoints.durable[index] = true
		if base != nil {
			continue
		}
		c, _, err := readCheckpoint(p.o.FS, p.o.Dir, index, checkpointSuffix)
		if err != nil {
			if !errors.Is(err, errBadCheckpoint) {
				return err
			}
			p.logger.Error("checkpoint is damaged, an older one is used", "error", err)
			delete(p.checkpoints.durable, index)
			continue
		}
		if term, ok := p.log.Term(index); !ok || term != c.term {
			return fmt.Errorf("%w: the checkpoint of entry %d is of term %d, the entry of %d", ErrCorrupt, index, c.term, term)
		}
		base = c
	}
	switch {
	case base != nil:
		if err := p.load(base); err != nil {
			return err
		}
	case first > 1:
		return fmt.Errorf("%w: the log begins at entry %d and has no checkpoint", ErrCorrupt, first)
	}
	p.fileStart.Store(p.log.StartOffset())
	for _, s := range p.log.Segments() {
		if s.FirstIndex > max(1, p.applied.Load()+1) {
			p.checkpoints.rolls = append(p.checkpoints.rolls, s.FirstIndex)
		}
	}
	to := min(p.loop.mark.last.index, last)
	if at := p.sleep.point.Load(); at != nil {
		to = at.Index
	}
	if to > p.applied.Load() {
		if err := p.replay(to); err != nil {
			return err
		}
	}
	p.findConfiguration()
	if p.LacksFirstCheckpoint() {
		p.logger.Error("a checkpoint is missing: new replicas cannot catch up from this one", "index", first-1)
	}
	return p.dropCompactedAborts()
}

// removeLeftovers removes partly written checkpoints, and checkpoints of an index lower than first-1.
func (p *Partition) removeLeftovers(files []fs.DirEntry, first uint64) {
	for _, left := range []struct {
		suffix string
		below  uint64
	}{{checkpointSuffix, first}, {checkpointSuffix + ".tmp", math.MaxUint64}, {installSuffix + ".tmp", math.MaxUint64}} {
		for _, i := range checkpointsAmong(files, left.suffix) {
			if i+1 >= left.below {
				break
			}
			p.removeOldCheckpoint(i, left.suffix)
		}
	}
}

// load replaces the state with a checkpoint. No entry may be applied concurrently.
func (p *Partition) load(c *checkpoint) error {
	mirror, err := decodeMirrorState(c.sections[sectionMirror])
	if err != nil {
		return err
	}
	if p.o.Machine != nil {
		state := c.machine
		if len(state) == 0 {
			state = nil // written by a replica without a state machine
		}
		if err := p.o.Machine.Restore(state); err != nil {
			return fmt.Errorf("restore the state machine at entry %d: %w", c.index, err)
		}
	}
	if err := p.restoreShares(c.shares); err != nil {
		return fmt.Errorf("restore the share groups at entry %d: %w", c.index, err)
	}
	p.mu.Lock()
	p.tier.reset(c.tier)
	p.state = appliedState{
		next: c.next, confIndex: c.confIndex, conf: c.conf, producers: c.producers, txns: c.txns, purge: c.purge,
		resets: p.state.resets + 1,
	}
	p.state.mirror = mirror
	p.mu.Unlock()
	p.logStart.Store(c.logStart)
	p.fileStart.Store(p.log.StartOffset())
	p.applied.Store(c.index)
	p.captured = captured{c.index, int64(len(c.machine))}
	p.raiseHighWatermark(c.next)
	p.setQuorum(c.conf)
	return nil
}

func (p *Partition) replay(to uint64) error {
	var fail error
	err := p.log.Scan(p.applied.Load()+1, func(e segment.Entry) bool {
		if e.Index > to {
			return false
		}
		var data []byte
		if p.wantsData(e) {
			if data, fail = p.readFrame(e.Index); fail != nil {
				return false
			}
		}
		p.captureBefore(e.Index, false)
		_, fail = p.apply(e, data)
		return fail == nil
	})
	if err := errors.Join(err, fail); err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	// The last replayed index may be a no-op entry, or lie inside a gap.
	p.applied.Store(max(p.applied.Load(), to))
	p.raiseHighWatermark(p.state.next)
	return nil
}

// findConfiguration sets hasConf from the applied state and the unapplied part of the log.
func (p *Partition) findConfiguration() {
	p.mu.Lock()
	has := p.state.confIndex > 0
	p.mu.Unlock()
	for i, last := p.applied.Load()+1, p.log.LastIndex(); !has && i <= last; i++ {
		t, _, ok := p.log.Type(i)
		has = ok && t == segment.Configuration
	}
	p.hasConf.Store(has)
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
	inner, err := p.o.NewTransport(p)
	if err != nil {
		return err
	}
	trans := guardTransport(p, inner)
	var stable raft.StableStore = &voteStore{StableStore: p.o.Votes, p: p}
	if t, ok := inner.(Heartbeats); ok {
		stable = t.Stable(stable)
	}
	var r *raft.Raft
	if !goexit.Contain(func() {
		r, err = raft.NewRaft(c, (*fsm)(p), (*logStore)(p), stable, &snapshotStore{p: p, starting: true}, trans)
	}) {
		err = errors.Join(fmt.Errorf("%w: the log cannot be read", ErrCorrupt), p.failed()) // see logStore.missing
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
			p.wakeLoop()
		case raft.LeaderObservation:
			if p.sleep.held.Load() {
				p.wakeLoop()
			}
		}
		return false
	}))
	elections, ok := inner.(Elections)
	if ok {
		elections.AdaptElections(r)
	}
	early, _ := inner.(EarlySender)
	p.group.Store(&group{raft: r, trans: trans, elections: elections, early: early, ended: make(chan struct{})})
	p.wakeLoop()
	return nil
}

// readFrame reads the frame of one entry. The frame of a batch is the batch itself.
func (p *Partition) readFrame(index uint64) (record.Batch, error) {
	b, _, err := p.records().ReadFrames(nil, index, index, 1)
	return b, err
}
