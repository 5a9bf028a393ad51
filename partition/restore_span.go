package partition

import (
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/segment"
)

// Span is the range of offsets that a replica would serve after a restore, as far as some parts of the backup tell.
// The parts may be added in any order. If some are left out, Start can be too low.
type Span struct{ Start, End int64 }

// Len returns the number of offsets. Transaction markers and compacted records have offsets too.
func (s Span) Len() int64 { return max(s.End-s.Start, 0) }

// AddCheckpoint adds Source.Checkpoint. Of the records before it, only those in tiered objects are restored. These
// begin at the offset tieredFrom, which is math.MaxInt64 if there are none.
func (s *Span) AddCheckpoint(body []byte, tieredFrom int64) error {
	c, err := decodeCheckpoint(body)
	if err != nil {
		return err
	}
	s.Start = max(s.Start, c.logStart, min(c.next, tieredFrom))
	s.End = max(s.End, c.next)
	return nil
}

// AddFrames adds one part of Source.Frames. As in a restore, deletions after Source.Mark have no effect.
func (s *Span) AddFrames(first uint64, frames []byte, mark uint64) error {
	return segment.ParseFrames(first, frames, func(e segment.Entry, _ []byte) error {
		s.End = max(s.End, e.NextOffset)
		if e.Type != segment.Command || e.Index > mark {
			return nil
		}
		d := binfields.Reader{Rest: e.Payload}
		if command := d.Byte(); command == cmdLogStart || command == cmdUntiered {
			s.Start = max(s.Start, d.Int64())
		}
		return nil
	})
}
