package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sort"
)

// A gap frame replaces adjacent entries that compaction has removed (docs/design/compaction.md): batches without
// remaining records, no-ops, barriers and void entries. It keeps the term of each index for Raft, and the range of
// offsets for readers, so indexes stay contiguous and offsets do not change. It is a reserved frame of type Gap, with
// the index and term of its first entry, and this payload:
//
//	offset size field
//	     0    8 index of the last entry
//	     8    8 offset after the last removed record
//	    16    8 term of the last entry
//	    24    4 number of terms after the first, each:
//	              8 term, 8 index of its first entry, 8 offset of the next record at that index
//
// A gap frame is never split. Reading any entry in it returns the whole frame. A follower also receives it whole, and
// drops the entries that it already has (GapInfo.From).
const (
	gapFixed    = 28
	gapHead     = reservedSize + 24 // the bytes that parseHead needs; at most a batch header
	gapTermSize = 24
)

// GapInfo is a gap frame's content.
type GapInfo struct {
	First, Last uint64
	// BaseOffset and NextOffset delimit the offsets of the removed records. NextOffset is exclusive.
	BaseOffset, NextOffset int64
	// Terms lists the terms in the gap in order, beginning with the term of First.
	Terms []TermStart
}

// TermStart is the beginning of a term: its first entry, and the offset of the next record at that entry.
type TermStart struct {
	Term   uint64
	Index  uint64
	Offset int64
}

// TermAt returns the term of an entry in the gap.
func (g *GapInfo) TermAt(index uint64) uint64 {
	i := sort.Search(len(g.Terms), func(i int) bool { return g.Terms[i].Index > index })
	return g.Terms[max(i, 1)-1].Term
}

func (g *GapInfo) lastTerm() uint64 { return g.Terms[len(g.Terms)-1].Term }

// From returns the part of the gap that begins at the given index and offset. Both must lie in the gap.
func (g *GapInfo) From(index uint64, offset int64) (GapInfo, error) {
	if index < g.First || index > g.Last || offset < g.BaseOffset || offset > g.NextOffset {
		return GapInfo{}, fmt.Errorf("%w: entry %d at offset %d is not in the gap %d..%d, offsets %d..%d", ErrInvalid, index,
			offset, g.First, g.Last, g.BaseOffset, g.NextOffset)
	}
	out := GapInfo{First: index, Last: g.Last, BaseOffset: offset, NextOffset: g.NextOffset}
	out.Terms = append(out.Terms, TermStart{Term: g.TermAt(index), Index: index, Offset: offset})
	for _, t := range g.Terms[1:] {
		if t.Index > index {
			if t.Offset < offset {
				return GapInfo{}, fmt.Errorf("%w: term %d begins at offset %d, not %d or later", ErrInvalid, t.Term, t.Offset, offset)
			}
			out.Terms = append(out.Terms, t)
		}
	}
	return out, nil
}

// Last returns the index of a gap's last entry, or Index for other types.
func (e *Entry) Last() uint64 { return max(e.Index, e.gapLast) }

// EndTerm returns the term of the entry at Last.
func (e *Entry) EndTerm() uint64 { return max(e.Term, e.gapTerm) }

// Payload encodes the payload of the gap frame.
func (g *GapInfo) Payload() []byte {
	b := make([]byte, 0, gapFixed+gapTermSize*len(g.Terms))
	b = binary.BigEndian.AppendUint64(b, g.Last)
	b = binary.BigEndian.AppendUint64(b, uint64(g.NextOffset))
	b = binary.BigEndian.AppendUint64(b, g.lastTerm())
	b = binary.BigEndian.AppendUint32(b, uint32(len(g.Terms)-1))
	for _, t := range g.Terms[1:] {
		b = binary.BigEndian.AppendUint64(b, t.Term)
		b = binary.BigEndian.AppendUint64(b, t.Index)
		b = binary.BigEndian.AppendUint64(b, uint64(t.Offset))
	}
	return b
}

// Entry returns the gap as an entry for Append.
func (g *GapInfo) Entry() NewEntry {
	return NewEntry{Index: g.First, Term: g.Terms[0].Term, Type: Gap, Data: g.Payload()}
}

// parseGapHead parses the fixed part of a gap's payload. b must have the first gapHead bytes of the frame.
func parseGapHead(e *Entry, b []byte) error {
	e.gapLast = binary.BigEndian.Uint64(b[reservedSize:])
	e.NextOffset = int64(binary.BigEndian.Uint64(b[reservedSize+8:]))
	e.gapTerm = binary.BigEndian.Uint64(b[reservedSize+16:])
	if e.gapLast < e.Index || e.NextOffset < e.BaseOffset || e.gapTerm < e.Term || e.Size < reservedSize+gapFixed {
		return fmt.Errorf("gap of entries %d..%d, offsets %d..%d, terms %d..%d in %d bytes", e.Index, e.gapLast, e.BaseOffset,
			e.NextOffset, e.Term, e.gapTerm, e.Size)
	}
	return nil
}

// ParseGap parses a gap entry, which must include its payload.
func ParseGap(e Entry) (GapInfo, error) {
	g, err := parseGap(e.Index, e.Term, e.BaseOffset, e.Payload)
	if err != nil {
		return g, fmt.Errorf("%w: entry %d: %w", ErrCorrupt, e.Index, err)
	}
	return g, nil
}

var errGap = errors.New("a gap whose payload does not add up")

func parseGap(index, term uint64, offset int64, p []byte) (GapInfo, error) {
	if len(p) < gapFixed {
		return GapInfo{}, errGap
	}
	g := GapInfo{
		First: index, Last: binary.BigEndian.Uint64(p), BaseOffset: offset, NextOffset: int64(binary.BigEndian.Uint64(p[8:])),
		Terms: []TermStart{{Term: term, Index: index, Offset: offset}},
	}
	last, n := binary.BigEndian.Uint64(p[16:]), int(binary.BigEndian.Uint32(p[24:]))
	p = p[gapFixed:]
	if n != len(p)/gapTermSize || len(p)%gapTermSize != 0 {
		return GapInfo{}, errGap
	}
	for prev := g.Terms[0]; len(p) > 0; p = p[gapTermSize:] {
		t := TermStart{
			Term: binary.BigEndian.Uint64(p), Index: binary.BigEndian.Uint64(p[8:]), Offset: int64(binary.BigEndian.Uint64(p[16:])),
		}
		if t.Term <= prev.Term || t.Index <= prev.Index || t.Offset < prev.Offset {
			return GapInfo{}, errGap
		}
		g.Terms = append(g.Terms, t)
		prev = t
	}
	end := g.Terms[len(g.Terms)-1]
	if end.Term != last || end.Index > g.Last || end.Offset > g.NextOffset || g.Last < g.First || g.NextOffset < g.BaseOffset {
		return GapInfo{}, errGap
	}
	return g, nil
}

// HasGapFromOffset reports whether the given offset or a later one may lie in a gap.
func (l *Log) HasGapFromOffset(offset int64) bool {
	c, err := l.locateOffset(offset)
	return err != nil || l.HasGapFrom(c.index)
}

// join extends g by the gap e, which must directly follow g.
func (g *GapInfo) join(e *GapInfo) {
	if len(g.Terms) == 0 {
		*g = *e
		g.Terms = append([]TermStart(nil), e.Terms...)
		return
	}
	g.Last, g.NextOffset = e.Last, e.NextOffset
	for _, t := range e.Terms {
		if t.Term != g.lastTerm() {
			g.Terms = append(g.Terms, t)
		}
	}
}

// gapOf returns the gap that replaces e, or e's own content if it is a gap. e must include its payload.
func gapOf(e *Entry) (GapInfo, error) {
	if e.Type == Gap {
		return ParseGap(*e)
	}
	return GapInfo{
		First: e.Index, Last: e.Index, BaseOffset: e.BaseOffset, NextOffset: e.NextOffset,
		Terms: []TermStart{{Term: e.Term, Index: e.Index, Offset: e.BaseOffset}},
	}, nil
}
