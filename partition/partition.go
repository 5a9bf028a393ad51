package partition

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/iolock"
)

// Replica identifies a replica permanently, by its broker and an ID that the controller never reuses.
type Replica struct {
	Node int32
	ID   uint64
}

// Partition is one replica of a partition. It is safe for concurrent use. It appends, applies and reads entries, and
// leaves every other job to a part. A part has no pointer to the Partition. It sees the env, the parts that are named
// in its fields, and the methods in its field replica.
//
// appendMu and store.mu are never held together. mu is never held during I/O. The locks named mu of checkpoints,
// compactor, group and sleep may be taken under it, and it may be taken under any other lock.
type Partition struct {
	env
	engine engine

	// Published values, which any goroutine may read without a lock.
	quorum        atomic.Int32 // the size of a majority in the latest applied configuration
	hw            atomic.Int64 // the high watermark; never decreases
	stable        atomic.Int64 // the last stable offset
	logStart      atomic.Int64 // set by replicated commands; the files may begin lower
	fileStart     atomic.Int64 // the offset at which the files begin
	applied       atomic.Uint64
	leading       atomic.Int32  // the leader epoch while serving, otherwise -1
	firstTerm     atomic.Uint64 // the term in which the current leadership began; see LeadsSince
	transferTried atomic.Bool   // see firstCheckpointLost
	transferredAt atomic.Int64  // in Unix nanoseconds; see JustTransferred

	appendMu  sync.Mutex   // makes proposals reach Raft in ticket order
	compareMu iolock.Mutex // serializes compareWithLog, to limit its memory
	applyMu   iolock.Mutex // serializes applying entries and capturing checkpoints, and guards captured
	captured  captured

	mu          sync.Mutex // guards the fields in this block
	state       appliedState
	leadership  leadership
	pipeline    pipeline
	producers   producerTable
	changed     chan struct{} // see Changed
	sealedUntil time.Time     // see SealIfEmpty

	loop    loopState
	watches watchList // see Watcher
	traffic Traffic

	// The parts that keep the files.
	store       logStore
	checkpoints checkpointSet
	marks       markWriter
	integrity   Integrity

	// The parts that replicate.
	group     Group
	followers Followers
	verify    verifier
	reserve   Reserve

	// The features.
	sleep     Sleep
	mirror    Mirror
	tier      Tier
	compactor Compactor
	retention retention
	holds     holdSet
	search    logSearch
}

// assemble connects the parts.
func (p *Partition) assemble(kind engine) {
	e := &p.env
	p.engine = kind
	p.producers.reset()
	p.life = lifecycle{logger: p.logger, onFailure: p.stopAfterFailure, closing: make(chan struct{})}
	p.store = logStore{env: e, replica: p, checkpoints: &p.checkpoints, group: &p.group, reserve: &p.reserve}
	p.checkpoints = checkpointSet{env: e}
	p.marks = markWriter{env: e, replica: p}
	p.integrity = Integrity{env: e, replica: p, checkpoints: &p.checkpoints, marks: &p.marks}
	p.group = Group{
		env: e, replica: p, integrity: &p.integrity, reserve: &p.reserve, store: &p.store, verify: &p.verify,
	}
	p.followers = Followers{env: e, replica: p, group: &p.group}
	p.verify = verifier{env: e, replica: p, instance: &p.group.running, standsIn: p.sleep.standsIn}
	p.reserve = Reserve{env: e, group: &p.group}
	p.sleep = Sleep{
		env: e, replica: p, followers: &p.followers, group: &p.group, integrity: &p.integrity, reserve: &p.reserve,
	}
	p.mirror = Mirror{env: e, replica: p, mu: &p.mu, applied: &p.state, producers: &p.producers}
	p.tier = Tier{env: e, replica: p, checkpoints: &p.checkpoints, store: &p.store}
	p.compactor = Compactor{
		env: e, replica: p, checkpoints: &p.checkpoints, holds: &p.holds, store: &p.store, tier: &p.tier,
	}
	p.retention = retention{
		env: e, replica: p, checkpoints: &p.checkpoints, followers: &p.followers, holds: &p.holds, mirror: &p.mirror,
		store: &p.store, tier: &p.tier,
	}
	p.holds = holdSet{env: e}
	p.search = logSearch{env: e, replica: p, tier: &p.tier}
}

// These methods return the parts that other packages use.

func (p *Partition) Integrity() *Integrity { return &p.integrity }
func (p *Partition) Group() *Group         { return &p.group }
func (p *Partition) Reserve() *Reserve     { return &p.reserve }
func (p *Partition) Followers() *Followers { return &p.followers }
func (p *Partition) Mirror() *Mirror       { return &p.mirror }
func (p *Partition) Compactor() *Compactor { return &p.compactor }
func (p *Partition) Tier() *Tier           { return &p.tier }
func (p *Partition) Sleep() *Sleep         { return &p.sleep }

// Machine returns Options.Machine.
func (p *Partition) Machine() StateMachine { return p.o.Machine }

// appliedState is the result of applying the log, apart from the producerTable. Only the FSM changes it. It is guarded
// by Partition.mu.
type appliedState struct {
	next      int64 // the offset after the last applied record
	confIndex uint64
	conf      []byte
	resets    uint64 // how often this process has replaced the state
}
