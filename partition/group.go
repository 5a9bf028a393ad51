package partition

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/segment"
)

// The first methods of this file implement transport.Group.

// FirstIndex returns the first index of the local log, or 0 if it never had an entry.
func (p *Partition) FirstIndex() uint64 { return p.log.FirstIndex() }

// LastIndex returns the last index of the local log, or 0 if it never had an entry.
func (p *Partition) LastIndex() uint64 { return p.log.LastIndex() }

// Term returns the term of a local entry, or of FirstIndex-1 if that is known.
func (p *Partition) Term(index uint64) (uint64, bool) { return p.log.Term(index) }

// Committed returns the highest local index that is known to be committed.
func (p *Partition) Committed() uint64 {
	c := p.applied.Load()
	if g := p.group.Load(); g != nil {
		c = max(c, g.raft.AppliedIndex())
	}
	return c
}

// HasConfiguration reports whether this replica may vote. The replica must have a Raft configuration. If its log was
// emptied to install a snapshot, it must also have regained the entries that it had acknowledged (safety rules 1 and
// 6).
func (p *Partition) HasConfiguration() bool { return p.hasConf.Load() && p.mayVote() }

// ConfigurationIndex returns the index of the last committed configuration. To change the members, read this index
// first, then read the configuration, and pass the index to Raft. Raft rejects the change if the configuration has
// changed in between.
func (p *Partition) ConfigurationIndex() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state.confIndex
}

// Voter implements transport.Group.
func (p *Partition) Voter() raft.ServerID {
	if g := p.group.Load(); g != nil {
		if voters, _ := split(g.raft.GetConfiguration().Configuration()); len(voters) > 0 {
			return voters[0].ServerID()
		}
	}
	return ""
}

// Stalled implements transport.Group.
func (p *Partition) Stalled() bool { return p.store.storing.Longer(p.o.Timing.Heartbeat) }

// Verifying implements transport.Group.
func (p *Partition) Verifying() bool {
	p.verify.mu.Lock()
	defer p.verify.mu.Unlock()
	return p.verify.running != nil
}

// Leads implements transport.Group.
func (p *Partition) Leads(term uint64) bool {
	g := p.group.Load()
	return g != nil && leadingTerm(g.raft) == term
}

// ResumeReplication implements transport.Resumer. See fenceWanted.
func (p *Partition) ResumeReplication() {
	p.wakeup.resume.Store(true)
	p.wakeLoop()
}

func (p *Partition) mayVote() bool {
	p.mu.Lock()
	floor := p.identity.voteFloor
	p.mu.Unlock()
	return p.failed() == nil && p.log.LastIndex() >= floor
}

// EncodeEntries appends the stored frames of the first n entries to buf, and returns n. The frames are verified first:
// a corrupt one is not sent, and stops this replica.
func (p *Partition) EncodeEntries(buf []byte, entries []*raft.Log, maxBytes int) ([]byte, int, error) {
	if len(entries) == 0 {
		return buf, 0, nil
	}
	first := entries[0].Index
	at := len(buf)
	buf, n, err := p.log.ReadFrames(buf, first, first+uint64(len(entries))-1, maxBytes)
	if err != nil {
		return buf, 0, fmt.Errorf("encode entry %d: %w", first, p.checkReadError(err))
	}
	// The log may have been truncated meanwhile. An entry with the same index and term is still the same entry.
	for _, e := range entries[:n] {
		if term, ok := p.log.Term(e.Index); !ok || term != e.Term {
			return buf[:at], 0, fmt.Errorf("encode entry %d of term %d: %w", e.Index, e.Term, segment.ErrNotFound)
		}
	}
	return buf, n, nil
}

// Frame reads and verifies the stored bytes of one entry.
func (p *Partition) Frame(index uint64) ([]byte, error) { return p.readFrame(index) }

// DecodeEntries converts the leader's frames to Raft log entries, whose data aliases payload. A gap becomes one entry
// for each requested index in it, each carrying the whole gap frame. Raft compares their terms one by one, and
// StoreLogs stores the gap once.
func (p *Partition) DecodeEntries(first uint64, count int, payload []byte) ([]*raft.Log, error) {
	var out []*raft.Log
	err := segment.ParseFrames(first, payload, func(e segment.Entry, frame []byte) error {
		if e.Type == segment.Gap {
			more, err := gapLogs(e, frame, first+uint64(len(out)), min(count, maxAppendEntries)-len(out))
			out = append(out, more...)
			return err
		}
		if len(out) >= maxAppendEntries {
			return fmt.Errorf("partition: more than %d entries in one request", maxAppendEntries)
		}
		l := &raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogCommand, Data: e.Payload}
		switch e.Type {
		case segment.Batch:
			l.Data, l.Extensions = frame, extBatch
		case segment.Command:
			l.Extensions = extCommand
		case segment.Void:
			l.Data, l.Extensions = nil, extVoid
		case segment.Noop:
			l.Type = raft.LogNoop
		case segment.Barrier:
			l.Type = raft.LogBarrier
		case segment.Configuration:
			l.Type = raft.LogConfiguration
		default:
			return fmt.Errorf("entry %d: %w: type %d", e.Index, segment.ErrCorrupt, e.Type)
		}
		out = append(out, l)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("decode entries: %w", err)
	}
	return out, nil
}

// guardedTransport wraps Raft's transport. It blocks vote requests while this replica's log lacks entries that it has
// acknowledged (safety rule 6). It also records which requests the followers have accepted (rule 16), paces the
// requests to full followers (rule 14), and makes Close idempotent.
type guardedTransport struct {
	raft.Transport
	resender
	p    *Partition
	once sync.Once
}

// guardedPreVote is a guardedTransport over a transport that supports pre-votes.
type guardedPreVote struct {
	*guardedTransport
	pre raft.WithPreVote
}

var errMayNotVote = errors.New("partition: the log does not reach what this replica acknowledged")

// guarded is a guardedTransport or a guardedPreVote.
type guarded interface {
	raft.Transport
	failing(follower Replica) *failingFollower
}

func guardTransport(p *Partition, t raft.Transport) guarded {
	g := &guardedTransport{Transport: t, p: p, resender: resender{closed: make(chan struct{})}}
	if pre, ok := t.(raft.WithPreVote); ok {
		return &guardedPreVote{g, pre}
	}
	return g
}

// AppendEntries records accepted requests, including heartbeats, for VerifyLeader.
func (g *guardedTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	n := g.p.acks.asked.Add(1)
	err := g.Transport.AppendEntries(id, to, args, resp)
	if err == nil && resp.Success {
		g.p.acks.accept(id, args.Term, n)
	}
	if err == nil && !resp.Success {
		err = g.sendShortSnapshot(id, to, args, resp)
	}
	if err == nil {
		err = g.pace(id, args, resp)
	}
	return err
}

func (g *guardedTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse,
) error {
	if !g.p.mayVote() {
		return errMayNotVote
	}
	return g.Transport.RequestVote(id, to, args, resp)
}

func (g *guardedPreVote) RequestPreVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse,
) error {
	if !g.p.mayVote() {
		return errMayNotVote
	}
	if err := g.p.beginPreVote(args.Term); err != nil {
		return err
	}
	return g.pre.RequestPreVote(id, to, args, resp)
}

func (g *guardedTransport) Close() (err error) {
	g.once.Do(func() {
		close(g.closed)
		if c, ok := g.Transport.(raft.WithClose); ok {
			err = c.Close()
		}
	})
	return err
}

// Heartbeats is a transport that delivers heartbeats outside Raft's main goroutine. It wraps the stable store, so that
// it sees each new term before the term is saved.
type Heartbeats interface {
	Stable(s raft.StableStore) raft.StableStore
}

// voteStore is the group's stable store. Raft panics if it cannot save a term, and it saves a heartbeat's term on the
// transport's goroutine. So voteStore hides such a failure from Raft and stops this group instead (safety rule 7). That
// is safe: the replica then stores nothing and grants no vote, and it may forget a term in which it has not voted.
//
// Raft handles heartbeats concurrently with its main goroutine, and that race could lower the term. The transport
// prevents the race (see Heartbeats). If it happens anyway, voteStore keeps the newer term and restarts the group. The
// heartbeat blocks until Raft has stopped, because in the older term Raft would accept entries from a leader that this
// replica has voted out.
type voteStore struct {
	raft.StableStore
	p *Partition

	mu   sync.Mutex
	high uint64 // the highest term that Raft has asked to save
}

func (v *voteStore) SetUint64(key []byte, val uint64) error {
	if string(key) == keyCurrentTerm && v.termBack(val) {
		g := v.p.group.Load()
		v.p.requestRestart(restartRequest{why: "the term was about to be set back"})
		if g != nil {
			<-g.ended
		}
		return nil
	}
	err := v.p.failed()
	if err == nil {
		if err = v.StableStore.SetUint64(key, val); err != nil {
			err = fmt.Errorf("save %s: %w", key, err)
			v.p.failStop(err)
		}
	}
	if string(key) == keyCurrentTerm {
		return nil
	}
	return err
}

func (v *voteStore) termBack(val uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.high == 0 {
		v.high, _ = v.GetUint64([]byte(keyCurrentTerm))
	}
	if val < v.high {
		return true
	}
	v.high = val
	return false
}

func (v *voteStore) Set(key, val []byte) error {
	if err := v.p.failed(); err != nil {
		return err
	}
	if err := v.StableStore.Set(key, val); err != nil {
		err = fmt.Errorf("save %s: %w", key, err)
		v.p.failStop(err)
		return err
	}
	return nil
}
