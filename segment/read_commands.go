package segment

import "fmt"

// A log with many commands (Options.ManyCommands) keeps in memory no word of where they stand: 16 bytes for each would grow without end.
// ReadOffsets looks at the heads of the frames on its way instead, each once, and takes the batches between the commands.

// ExpectCommands makes the log one with many commands from now on, as Options.ManyCommands does from its start.
func (l *Log) ExpectCommands() {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	l.noCommands.Store(true)
}

// stretch is a run of batches in one segment, with nothing between them.
type stretch struct{ from, to cursor }

// gather takes the batches that a read wants from the frames that it is shown in order.
type gather struct {
	limit  int64 // no batch that ends behind this offset
	left   int   // bytes that may still be taken
	minOne bool  // the first batch may be larger
	room   int   // stretches that may still begin
	found  []stretch
	inside bool // the frame before was taken
	full   bool // no more is wanted

	skipEmpty bool    // batches without records are not taken
	skipped   stretch // the last batch that was skipped, unless a batch below limit follows it
}

// take is called with each frame and returns false when no more is wanted.
func (g *gather) take(h *head) bool {
	if h.Type != Batch {
		g.inside = false
		return true
	}
	if h.NextOffset > g.limit {
		g.full = true
		return false
	}
	g.skipped = stretch{}
	if (h.Size > g.left && !g.minOne) || (!g.inside && g.room == 0) {
		g.full = true
		return false
	}
	if g.skipEmpty && h.empty() {
		g.inside = false
		g.skipped = stretch{from: h.at, to: h.after()}
		return true
	}
	if !g.inside {
		g.found, g.inside = append(g.found, stretch{from: h.at}), true
		g.room--
	}
	g.found[len(g.found)-1].to = h.after()
	g.left, g.minOne = g.left-h.Size, false
	return true
}

// readAround shows g the frames from c on, and returns the batches that g takes. The caller releases them, also after an error.
func (l *Log) readAround(c cursor, g *gather, gen uint64) (out []Range, err error) {
	for {
		if c, err = l.visit(c, g.take); err != nil {
			return out, err
		}
		if len(g.found) > 0 {
			for _, s := range g.found {
				r, err := s.from.rangeTo(l.o.FS, s.to)
				if err != nil {
					return out, err
				}
				out = append(out, r)
			}
			last := g.found[len(g.found)-1].to
			l.hint(last, gen)
			// With the commands between them: what is checked in one piece is remembered in one.
			if err := l.checkRange(out[len(out)-1].File, g.found[0].from, last); err != nil {
				return out, err
			}
			g.found, g.inside = g.found[:0], false
		}
		if g.full {
			return out, nil
		}
		if c, err = l.nextSegment(c); err != nil || c.s == nil {
			return out, err
		}
	}
}

// visit calls f with the frames from c to the end of its segment until f returns false, and returns the cursor behind the last frame for
// which it returned true. The last entries of the log are in memory; f must not keep a head, nor block.
func (l *Log) visit(c cursor, f func(*head) bool) (cursor, error) {
	l.mu.RLock()
	end, r := c.s.end(), &l.recent
	if c.s != l.active() || r.get(c.index) == nil {
		l.mu.RUnlock()
		return l.walkTo(c, end.pos, f)
	}
	defer l.mu.RUnlock()
	for i := int(c.index - r.first); i < r.n; i++ {
		e := r.at(i)
		h := head{at: e.cursor(c.s, r.first+uint64(i)), Entry: Entry{
			Index: r.first + uint64(i), Term: e.term, Type: e.typ, BaseOffset: e.baseOffset, NextOffset: e.nextOffset, Size: int(e.size),
		}}
		if e.typ == Batch {
			h.Header = e.header[:]
		}
		if !f(&h) {
			return c, nil
		}
		c = h.after()
	}
	return c, nil
}

// nextSegment returns the cursor at the beginning of the segment behind c, which stood at the end of its own. If that has grown since, it
// returns c. A cursor without segment: the log ends.
func (l *Log) nextSegment(c cursor) (cursor, error) {
	l.mu.RLock()
	s, end := l.segmentFor(func(s *seg) bool { return s.firstIndex <= c.index })
	begin := cursor{}
	grown := s != nil && s == c.s && c.pos < s.size
	if s != nil && s.firstIndex == c.index {
		begin = s.begin()
	}
	l.mu.RUnlock()
	switch {
	case s == nil || c.index >= end.index:
		return cursor{}, nil
	case begin.s != nil:
		return begin, nil
	case grown:
		return c, nil
	case s == c.s:
		return cursor{}, fmt.Errorf("%w: entry %d is not behind the end of segment %d", errBadFrame, c.index, s.baseOffset)
	}
	return l.locateIndex(c.index) // compaction made one segment of this and the next
}
