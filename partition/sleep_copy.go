package partition

import (
	"errors"
	"fmt"
	"math"

	"github.com/balsa-broker/balsa/segment"
)

// This file copies the log of a sleeping replica to a new replica, which then takes part in a VoterChange.

// LogCopy is a whole log, as a leader would send it to a new replica.
type LogCopy struct {
	Checkpoint []byte `json:",omitempty"` // nil if the log begins at entry 1
	Parts      []LogPart
}

// LogPart holds consecutive frames.
type LogPart struct {
	First  uint64 // the index of the first entry
	Frames []byte
}

// Size returns the size of the copy in bytes.
func (c *LogCopy) Size() int {
	size := len(c.Checkpoint)
	for _, part := range c.Parts {
		size += len(part.Frames)
	}
	return size
}

// ErrLongLog means that a log is too long for CopyLog.
var ErrLongLog = errors.New("partition: the log is too long to be copied at once")

// CopyLog returns the verified log of a replica that sleeps at a point. It fails with ErrLongLog above maxBytes.
func (p *Partition) CopyLog(at *SleepPoint, maxBytes int) (*LogCopy, error) {
	if p.sleep.Unwritten() {
		return &LogCopy{}, nil
	}
	if p.integrity.LacksFirstCheckpoint() {
		return nil, errFirstCheckpoint
	}

	// Begin where Raft's snapshot would.
	base, body, err := (&snapshotStore{p: p}).baseCheckpoint(p.o.ShortMoves())
	if err != nil {
		return nil, err
	}
	c, next := &LogCopy{Checkpoint: body}, uint64(1)
	if base != nil {
		next = base.index + 1
	}

	for next <= at.Index && c.Size() <= maxBytes {
		frames, n, err := p.log.ReadFrames(nil, next, at.Index, maxBytes)
		if err != nil {
			return nil, fmt.Errorf("read entry %d: %w", next, p.life.checkReadError(err))
		}
		c.Parts = append(c.Parts, LogPart{First: next, Frames: frames})
		next += uint64(n)
	}
	if c.Size() > maxBytes {
		return nil, ErrLongLog
	}
	return c, nil
}

// OpenCopy creates a replica that sleeps at a point, with a copy of its group's log. The replica is not a member of the
// group yet. o.Host must be set, and the replica must never have had a directory or votes.
func OpenCopy(o Options, at *SleepPoint, c *LogCopy) (*Partition, error) {
	p := openAsleep(o, at)

	// With a term but without a vote, the replica counts as lost neither before nor after its directory appears.
	err := o.Votes.SetUint64([]byte(keyCurrentTerm), UnwrittenEpoch)
	if err == nil {
		err = o.Host.Create(func() error { return p.writeCopy(at, c) })
	}
	if err != nil {
		p.log.Abandon()
		return nil, fmt.Errorf("copy %s-%d to %s: %w", o.Topic, o.ID, o.Dir, err)
	}
	p.group.hasConf.Store(true)
	return p, nil
}

// writeCopy writes the files of a new replica, and applies its log.
func (p *Partition) writeCopy(at *SleepPoint, c *LogCopy) error {
	if err := p.integrity.createDirectory(); err != nil {
		return err
	}
	w := &restorer{p: p, source: Source{Mark: math.MaxUint64, Last: at.Index, Term: at.Term}}
	if err := w.installCheckpoint(c.Checkpoint); err != nil {
		return err
	}
	if at.Term == UnwrittenEpoch && len(c.Parts) == 0 {
		w.add(at.Term, segment.Configuration, encodeVoters(at.Voters))
	}
	for _, part := range c.Parts {
		if err := errors.Join(segment.ParseFrames(part.First, part.Frames, w.copyEntry), w.flush()); err != nil {
			return err
		}
	}

	// Nothing is published before the log is known to end at the point.
	if err := errors.Join(w.replayAll(), w.checkEnd()); err != nil {
		return err
	}
	return p.log.Sync()
}
