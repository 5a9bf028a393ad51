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

// Partition is one replica of a partition. It is safe for concurrent use. It accepts and answers proposals, and leaves
// every other job to a part. A part has no pointer to the Partition. It sees the env, the parts that are named in its
// fields, and the methods in its field replica.
//
// appendMu and store.mu are never held together. mu is never held during I/O. The locks named mu of checkpoints,
// compactor, group and sleep may be taken under it, and it may be taken under any other lock.
type Partition struct {
	env
	progress
	applier
	reader
	engine engine

	// Published values, which any goroutine may read without a lock.
	leading       atomic.Int32  // the leader epoch while serving, otherwise -1
	firstTerm     atomic.Uint64 // the term in which the current leadership began; see LeadsSince
	transferTried atomic.Bool   // see firstCheckpointLost
	transferredAt atomic.Int64  // in Unix nanoseconds; see JustTransferred

	appendMu  sync.Mutex   // makes proposals reach Raft in ticket order
	compareMu iolock.Mutex // serializes compareWithLog, to limit its memory

	// progress.mu also guards the fields in this block, so that a batch is checked and gets its ticket in one step.
	leadership  leadership
	pipeline    pipeline
	sealedUntil time.Time // see SealIfEmpty

	loop    loopState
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
	p.progress.tier = &p.tier
	p.producers.reset()
	p.applier = applier{
		env: e, progress: &p.progress, checkpoints: &p.checkpoints, compactor: &p.compactor, group: &p.group,
		mirror: &p.mirror,
	}
	p.reader = reader{env: e, progress: &p.progress, search: &p.search, sleep: &p.sleep}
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
