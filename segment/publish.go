package segment

import (
	"math"

	"github.com/balsa-broker/balsa/protocol/record"
)

// publish makes the written entries visible to readers and indexes them.
func (l *Log) publish(cfg Config, s *seg, entries []NewEntry, end int64) {
	l.mu.Lock()
	pos, now := s.size, l.o.Now()
	l.recent.now = uint32(now.Unix())
	if !cfg.Fsync && l.synced >= pos {
		l.flushed = now
	}
	if pos == 0 {
		pos = s.headerSize
	}
	if l.firstIndex == 0 {
		l.firstIndex = entries[0].Index
	}
	begin := pos
	for i := range entries {
		e := &entries[i]
		f := Entry{Index: e.Index, Term: e.Term, Type: e.Type, BaseOffset: s.nextOffset, NextOffset: s.nextOffset}
		if e.Type == Batch {
			f.Header = e.Data[:record.HeaderSize]
			f.NextOffset += int64(record.Batch(e.Data).LastOffsetDelta()) + 1
			f.Size = len(e.Data)
			if s.firstAppend.IsZero() && s.nextOffset == s.baseOffset {
				s.firstAppend = now
			}
		} else {
			f.Payload = e.Data
			f.Size = reservedSize + len(e.Data)
			if e.Type == Gap { // l.check has already validated the gap
				_ = parseGapHead(&f, appendReserved(nil, Gap, e.Index, e.Term, f.BaseOffset, e.Data))
			}
		}
		l.noteEmpty(&f)
		l.note(s, f, pos, cfg.IndexIntervalBytes)
		pos += int64(f.Size)
	}
	if cfg.Fsync {
		l.synced = end
	}
	s.checked.add(begin, s.size, now)
	unsynced := end - l.synced
	pending := len(l.idx.pending)
	l.mu.Unlock()
	switch {
	case unsynced == 0 && l.markDue(end):
		l.flushIndexLogged(l.mark())
	case pending >= maxPending:
		l.flushIndexLogged(nil)
	}
	if unsynced >= flushBytes && !l.flushing {
		l.flushing = true
		go l.flushBackground()
	} else if unsynced > 0 {
		l.o.Sync.scheduleFlush(l)
	}
}

// note adds the entry at position pos to the in-memory view. mu must be held, except during recovery.
func (l *Log) note(s *seg, e Entry, pos int64, interval int) {
	if e.Type == Gap {
		l.noteGap(s, &e, pos)
		return
	}
	r := l.recent.push(e.Index)
	r.pos, r.baseOffset, r.nextOffset, r.maxTS = pos, e.BaseOffset, e.NextOffset, s.maxTS
	r.term, r.size, r.typ = e.Term, int32(e.Size), e.Type
	if e.Type == Batch {
		copy(r.header[:], e.Header)
		if pos-l.idx.lastPos >= int64(interval) {
			l.addRec(indexRec{pos: pos, index: e.Index, offset: e.BaseOffset, maxTS: s.maxTS, term: e.Term, kind: recSparse})
		}
		if ts := batchTime(&e); ts > s.maxTS {
			s.maxTS, s.maxTSOffset = ts, e.BaseOffset
		}
	} else {
		l.addRec(indexRec{
			pos: pos, index: e.Index, offset: e.BaseOffset, maxTS: s.maxTS, term: e.Term, kind: recReserved, typ: e.Type,
		})
		l.noteReserved(e.Index, e.Type, e.Payload)
	}
	l.noteTerm(e.Term, e.Index, e.BaseOffset)
	s.size = pos + int64(e.Size)
	s.nextIndex, s.nextOffset = e.Index+1, e.NextOffset
	l.nextIndex, l.nextOffset = s.nextIndex, s.nextOffset
}

// noteGap adds a gap to the in-memory view. It clears l.recent, which cannot hold a frame that covers several entries.
func (l *Log) noteGap(s *seg, e *Entry, pos int64) {
	l.recent.clear()
	l.addRec(indexRec{
		pos: pos, index: e.Index, offset: e.BaseOffset, maxTS: s.maxTS, term: e.Term, kind: recReserved, typ: Gap,
	})
	l.noteGapRun(e)
	s.size = pos + int64(e.Size)
	s.nextIndex, s.nextOffset = e.Last()+1, e.NextOffset
	l.nextIndex, l.nextOffset = s.nextIndex, s.nextOffset
}

// noteGapRun adds the indexes and terms of a gap. e must include its validated payload.
func (l *Log) noteGapRun(e *Entry) {
	for first, last := e.Index, e.Last(); first <= last; {
		n := min(last-first+1, math.MaxUint32)
		l.runs = append(l.runs, run{first: first, n: uint32(n), typ: Gap})
		first += n
	}
	if g, err := ParseGap(*e); err == nil {
		for _, t := range g.Terms {
			l.noteTerm(t.Term, t.Index, t.Offset)
		}
	}
}

func (l *Log) addRec(r indexRec) {
	l.idx.pending = append(l.idx.pending, r)
	l.idx.lastPos = r.pos
}

func (l *Log) noteTerm(term, index uint64, offset int64) {
	if n := len(l.terms); n == 0 || l.terms[n-1].term != term {
		l.terms = append(l.terms, termStart{term: term, index: index, offset: offset})
	}
}

func (l *Log) noteReserved(index uint64, t Type, payload []byte) {
	if t == Command && l.noCommands.Load() {
		return
	}
	if n := len(l.runs); n > 0 && l.runs[n-1].typ == t && l.runs[n-1].first+uint64(l.runs[n-1].n) == index &&
		l.runs[n-1].n < math.MaxUint32 {
		l.runs[n-1].n++
	} else {
		l.runs = append(l.runs, run{first: index, n: 1, typ: t})
	}
	if t == Configuration {
		l.configs = append(l.configs, configEntry{index: index, payload: append([]byte{}, payload...)})
	}
}

// mark returns the index record that declares the active segment durable up to its end.
func (l *Log) mark() *indexRec {
	e := l.active().end()
	return &indexRec{pos: e.pos, index: e.index, offset: e.offset, maxTS: e.maxTS, term: l.lastTerm(), kind: recDurable}
}

// flushIndexLogged only logs an error: an incomplete index slows the next start, but loses no data.
func (l *Log) flushIndexLogged(d *indexRec) {
	if err := l.flushIndex(d); err != nil {
		l.o.Logger.Warn("index not written", "dir", l.o.Dir, "error", err)
	}
}
