package partition

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/loglevel"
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

func newPartition(o Options) *Partition {
	o.setDefaults()
	logger := loglevel.For(o.Logger, loglevel.Partition)
	p := &Partition{
		o: o, logger: logger.With("topic", o.Topic, "partition", o.ID, "replica", o.Self.String()),
	}
	p.assemble(raftEngine{p})
	p.checkpoints.reset()
	p.life.closed = make(chan struct{})
	p.wakeup.now, p.verify.acks.news = make(chan struct{}, 1), make(chan struct{}, 1)
	if l, ok := o.Machine.(Ledger); ok && l.HeadersOnly() {
		p.ledger = l
	}
	p.wakeup.timer = time.AfterFunc(time.Hour, func() {
		p.wakeup.scheduled.Store(false)
		p.wakeup.signal()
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
		p.sleep.beginAsleep()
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
	if err := p.integrity.openLog(voted, p.sleep.point.Load()); err != nil {
		return err
	}
	if !p.endsAt(p.sleep.point.Load()) {
		p.sleep.point.Store(nil)
	}
	if err := p.integrity.checkLoss(voted, termOne); err != nil {
		return err
	}
	if err := p.integrity.checkChosen(); err != nil {
		return err
	}
	if p.log.LastIndex() == 0 && len(o.Bootstrap) > 0 && !voted {
		if err := p.integrity.bootstrap(); err != nil {
			return err
		}
	}
	if err := p.recoverState(); err != nil {
		return err
	}
	p.log.OnRoll(p.checkpoints.rolled)
	return nil
}

const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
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

// recoverState loads the newest checkpoint and replays the log from there to the persisted high watermark, or to
// the point at which the replica sleeps.
func (p *Partition) recoverState() error {
	first, last := p.log.FirstIndex(), p.log.LastIndex()
	files, err := p.o.FS.ReadDir(p.o.Dir)
	if err != nil {
		return fmt.Errorf("list checkpoints: %w", err)
	}
	p.checkpoints.removeLeftovers(files, first)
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
		if err := p.applier.load(base); err != nil {
			return err
		}
	case first > 1:
		return fmt.Errorf("%w: the log begins at entry %d and has no checkpoint", ErrCorrupt, first)
	}
	p.fileStart.Store(p.log.StartOffset())
	for _, s := range p.log.Segments() {
		if s.FirstIndex > max(1, p.applied.Load()+1) {
			p.checkpoints.rolled(s.FirstIndex)
		}
	}
	to := min(p.marks.file.last.index, last)
	if at := p.sleep.point.Load(); at != nil {
		to = at.Index
	}
	if to > p.applied.Load() {
		if err := p.applier.replay(to); err != nil {
			return err
		}
	}
	p.group.findConfiguration()
	if p.integrity.LacksFirstCheckpoint() {
		p.logger.Error("a checkpoint is missing: new replicas cannot catch up from this one", "index", first-1)
	}
	return p.dropCompactedAborts()
}

// OpenUnwritten returns a sleeping replica of a new partition, without touching the disk. The replica creates its
// directory when it first wakes. o.Host must be set, and o.Bootstrap must be a list for which UnwrittenPoint is not
// nil. The caller must know that the replica has never had a directory or votes (rule L4).
func OpenUnwritten(o Options) *Partition {
	p := openAsleep(o, UnwrittenPoint(o.Bootstrap))
	p.integrity.unwritten.Store(true)
	return p
}

// openAsleep returns a replica that sleeps at a point, and has no files yet.
func openAsleep(o Options, at *SleepPoint) *Partition {
	p := newPartition(o)
	p.integrity.identity = identity{topicID: o.TopicID, partition: o.ID, self: o.Self}
	p.marks.file = &hwFile{fsys: o.FS, dir: o.Dir}
	p.log = segment.New(p.integrity.segmentOptions(nil))
	p.records = p.log
	p.log.OnRoll(p.checkpoints.rolled)
	p.quorum.Store(int32(len(at.Voters)/2 + 1))
	p.sleep.point.Store(at)
	p.sleep.beginAsleep()
	return p
}

// dropCompactedAborts removes aborted transactions from the index if compaction has removed their markers. Normally
// readers do not see them, because they lie below the compacted offset. But if the log's state file is lost, the
// compacted offset is unknown while the checkpoint still lists them. A removed marker always leaves a gap frame, so a
// log without gaps is not scanned.
func (p *Partition) dropCompactedAborts() error {
	from := p.log.Cleaned().Offset
	segments := p.log.Segments()
	i := slices.IndexFunc(segments, func(s segment.Segment) bool { return s.NextOffset > from })
	firstAbort, hasAborts := p.producers.firstAbort()
	if !hasAborts || i < 0 || !p.log.HasGapFrom(segments[i].FirstIndex) {
		return nil
	}
	if !p.log.HasGapFromOffset(max(from, firstAbort)) {
		return nil // the log of a mirror often begins with a gap
	}
	there := map[int64]bool{}
	err := p.log.Scan(segments[i].FirstIndex, func(e segment.Entry) bool {
		if e.Type == segment.Batch && record.Batch(e.Header).Control() {
			there[e.BaseOffset] = true
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("look for markers: %w", err)
	}
	p.producers.dropAborts(func(marker int64) bool { return marker >= from && !there[marker] })
	return nil
}
