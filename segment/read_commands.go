package segment

import "fmt"

// A log with many commands (Options.ManyCommands) does not track their positions in memory, which would cost 16 bytes
// each without limit. Instead, ReadOffsets walks over the frame headers once and collects the batches between the
// commands.

// ExpectCommands enables Options.ManyCommands on an open log.
func (l *Log) ExpectCommands() {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	l.view.omitCommands()
}

// stretch is a sequence of adjacent batches in one segment.
type stretch struct{ from, to cursor }

// collector selects the batches for a read from the frames that it receives in order.
type collector struct {
	limit  int64 // batches must end at or below this offset
	left   int   // remaining bytes
	minOne bool  // the first batch may exceed the remaining bytes
	room   int   // how many more stretches may be added
	found  []stretch
	inside bool // the previous frame was selected
	full   bool // a limit is reached

	skipEmpty bool    // skip batches without records
	skipped   stretch // the last empty batch that was skipped; zero if a batch below the limit follows it
}

// take examines one frame. It returns false when a limit is reached.
func (g *collector) take(h *head) bool {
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

// collect passes the frames from c on to g, and returns the selected batches. The caller releases them, even after an
// error.
func (l *Log) collect(c cursor, g *collector, gen uint64) (out []Range, err error) {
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
			l.view.hint(last, gen)
			// Verify the commands in between too, so that the verified bytes form a single span.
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

// visit calls f with the frames from c to the end of its segment, until f returns false. It returns the cursor after
// the last frame for which f returned true. Recent entries are served from memory under the view's lock, so f must
// neither block nor keep its argument.
func (l *Log) visit(c cursor, f func(*head) bool) (cursor, error) {
	to, end, recent := l.view.visitRecent(c, f)
	if recent {
		return to, nil
	}
	return l.walkTo(c, end, f)
}

// nextSegment returns the cursor at which to continue after c, which was at the end of its segment. That is c itself if
// the segment has grown since. At the end of the log, the cursor has no segment.
func (l *Log) nextSegment(c cursor) (cursor, error) {
	begin, end, grown := l.view.segmentAt(c)
	s := end.s
	switch {
	case s == nil || c.index >= end.index:
		return cursor{}, nil
	case begin.s != nil:
		return begin, nil
	case grown:
		return c, nil
	case s == c.s:
		return cursor{}, fmt.Errorf("%w: entry %d is not at the end of segment %d", errBadFrame, c.index, s.baseOffset)
	}
	return l.locateIndex(c.index) // compaction has merged this segment with the next
}
