package segment

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"

	"github.com/balsa-broker/balsa/protocol/record"
)

// plan holds the buffers that Append reuses.
type plan struct {
	bufs [][]byte
	own  []byte // the encoded segment header and the frames that are not batches
	part [][]byte
}

var plans = sync.Pool{New: func() any { return new(plan) }}

func (p *plan) release() {
	clear(p.bufs)
	clear(p.part[:cap(p.part)])
	p.bufs, p.part = p.bufs[:0], p.part[:0]
	if cap(p.own) > 1<<20 {
		p.own = nil
	}
	plans.Put(p)
}

// Append sets the base offset and leader epoch of each batch, and writes the entries. With Config.Fsync it returns when
// they are durable. After an error the log is either unchanged or failed (ErrFailed). The indexes must continue from
// LastIndex, except that a new log may begin at any index. Append does not retain the entries' Data.
func (l *Log) Append(entries []NewEntry) error { return l.AppendNotify(entries, nil) }

// AppendNotify is Append, but may pass the entries' frames to beforeSync before it makes them durable. From then on, an
// error fails the log. beforeSync must not block, retain the frames, or change the log. It may be nil.
func (l *Log) AppendNotify(entries []NewEntry, beforeSync func(frames [][]byte)) error {
	if len(entries) == 0 {
		return nil
	}
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	total, err := l.check(entries)
	if err != nil {
		return err
	}
	cfg := l.config()
	if err := l.markUnclean(cfg); err != nil {
		return err
	}
	if l.mustRoll(cfg, total) {
		if err := l.roll(); err != nil {
			return err
		}
	}
	if err := l.openActive(entries[0].Index); err != nil {
		return err
	}
	return l.write(cfg, entries, total, beforeSync)
}

// check validates the entries against the log and each other, and returns their total size.
func (l *Log) check(entries []NewEntry) (total int64, err error) {
	next := l.view.next()
	index, offset, term := next.index, next.offset, l.view.lastTerm()
	if index == 0 {
		index = entries[0].Index
	}
	for i := range entries {
		e := &entries[i]
		size := reservedSize + len(e.Data)
		last := e.Index
		switch {
		case e.Index != index || index == 0:
			return 0, fmt.Errorf("%w: index %d where %d is next", ErrInvalid, e.Index, index)
		case e.Term < term || e.Term > math.MaxInt32:
			return 0, fmt.Errorf("%w: entry %d: term %d after %d", ErrInvalid, e.Index, e.Term, term)
		case e.Type == Batch:
			if e.Term != term && term != 0 {
				return 0, fmt.Errorf("%w: entry %d: a batch begins term %d", ErrInvalid, e.Index, e.Term)
			}
			if len(e.Data) < record.HeaderSize || e.Data[16] != 2 || record.Batch(e.Data).Size() != len(e.Data) {
				return 0, fmt.Errorf("%w: entry %d: not a whole record batch", ErrInvalid, e.Index)
			}
			b := record.Batch(e.Data)
			delta := int64(b.LastOffsetDelta())
			if delta < 0 || offset > math.MaxInt64-delta-1 {
				return 0, fmt.Errorf("%w: entry %d: last offset delta %d", ErrInvalid, e.Index, delta)
			}
			if e.Stamped && (b.BaseOffset() != offset || int64(b.LeaderEpoch()) != int64(e.Term)) {
				return 0, fmt.Errorf("%w: entry %d: stamped with offset %d and epoch %d, not %d and %d", ErrInvalid,
					e.Index, b.BaseOffset(), b.LeaderEpoch(), offset, e.Term)
			}
			offset += delta + 1
			size = len(e.Data)
		case e.Type == Gap:
			g, err := parseGap(e.Index, e.Term, offset, e.Data)
			if err != nil || g.lastTerm() > math.MaxInt32 {
				return 0, fmt.Errorf("%w: entry %d: %w", ErrInvalid, e.Index, errGap)
			}
			offset, last = g.NextOffset, g.Last
		case e.Type < Batch || e.Type > maxType:
			return 0, fmt.Errorf("%w: entry %d: %v", ErrInvalid, e.Index, e.Type)
		}
		if size > MaxFrame {
			return 0, fmt.Errorf("%w: entry %d: %d bytes", ErrInvalid, e.Index, size)
		}
		total += int64(size)
		term = e.Term
		if e.Type == Gap {
			term = binary.BigEndian.Uint64(e.Data[16:])
		}
		index = last + 1
	}
	return total, nil
}

// markUnclean updates the state file, if necessary, before the log is changed. It clears the flag that says that the
// log was closed cleanly. It records the boot ID, unless the last segment's header has it. It also records whether
// appends are acknowledged before they are synced.
func (l *Log) markUnclean(cfg Config) error {
	if l.state.allowsAppend(cfg.Fsync, l.view.active() != nil) {
		return nil
	}

	// After a switch to Fsync, the warning about unsynced entries must stay until they are durable.
	if l.state.saysUnsynced() && cfg.Fsync && l.view.hasUnsynced() {
		if err := l.syncActive(); err != nil {
			return err
		}
	}
	return l.state.markUnclean(l.view.stateAt(l.view.durableEnd()), cfg.Fsync)
}

// ApplyPolicy completes a switch to Config.Fsync, as the next append would. On return the existing entries are durable,
// and Open no longer reports Recovery.Unsynced after a power loss.
func (l *Log) ApplyPolicy() error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	cfg := l.config()
	if err := l.usable(); err != nil || !cfg.Fsync || !l.state.saysUnsynced() {
		return err
	}
	return l.markUnclean(cfg)
}

func (l *Log) mustRoll(cfg Config, total int64) bool {
	s := l.view.active()
	if s == nil || s.nextOffset == s.baseOffset {
		return false
	}
	if s.size+total > cfg.SegmentBytes {
		return true
	}
	first := s.firstAppend
	if first.IsZero() {
		return l.o.Now().UnixMilli()-s.created >= cfg.SegmentAge.Milliseconds()
	}
	return l.o.Now().Sub(first) >= cfg.SegmentAge
}

// openActive opens the active segment and its index for writing. It creates the first segment if there is none.
func (l *Log) openActive(firstIndex uint64) error {
	s := l.view.active()
	if s == nil {
		return l.create(firstIndex)
	}
	if err := l.file.open(s); err != nil {
		return err
	}
	if !l.view.isIndexing(s) {
		return l.index.take(s)
	}
	return nil
}

// create durably creates the empty file of a new active segment. The header is written with the first entry.
func (l *Log) create(firstIndex uint64) error {
	now, offset := l.o.Now().UnixMilli(), l.view.next().offset
	s := &seg{
		dir:        l.o.Dir,
		baseOffset: offset, firstIndex: firstIndex, prevTerm: l.view.lastTerm(), id: rand.Uint64(), created: now,
		nextOffset: offset, nextIndex: firstIndex, maxTS: -1, maxTSOffset: -1,
	}
	s.headerSize = int64(len(l.header(s, firstIndex)))
	if err := l.file.create(s); err != nil {
		return err
	}

	l.index.forget()
	l.view.addSegment(s)
	l.state.createdSegment()
	return nil
}

// write appends the validated entries to the active segment and publishes them.
func (l *Log) write(cfg Config, entries []NewEntry, total int64, beforeSync func([][]byte)) error {
	l.state.checkAppend(cfg.Fsync)
	s := l.view.active()
	at := s.size
	p := plans.Get().(*plan)
	defer p.release()
	p.own = p.own[:0]

	// A segment gets its header with its first entries.
	if at == 0 {
		h := l.header(s, entries[0].Index)
		l.view.beginSegment(entries[0].Index, int64(len(h)))
		p.own = append(p.own, h...)
		p.bufs = append(p.bufs, p.own)
		total += int64(len(h))
	}

	// A batch is written from the caller's buffer. Any other entry is encoded as a reserved frame.
	offset := s.nextOffset
	for i := range entries {
		e := &entries[i]
		if e.Type == Batch {
			if !e.Stamped {
				stamp(e.Data, e.Term, offset)
			}
			offset += int64(record.Batch(e.Data).LastOffsetDelta()) + 1
			p.bufs = append(p.bufs, e.Data)
			continue
		}
		n := len(p.own)
		p.own = appendReserved(p.own, e.Type, e.Index, e.Term, offset, e.Data)
		if e.Type == Gap {
			offset = int64(binary.BigEndian.Uint64(e.Data[8:]))
		}
		p.bufs = append(p.bufs, p.own[n:]) // the slice stays valid if p.own is reallocated
	}

	// Readers see the entries only after the write, and with Config.Fsync only after the sync.
	if err := l.file.write(cfg, p, total, len(entries), beforeSync); err != nil {
		return err
	}
	l.view.publish(cfg, entries, at+total)
	l.afterAppend(at + total)
	return nil
}

// afterAppend starts the work that an append up to the position end may leave: writing the index, and syncing.
func (l *Log) afterAppend(end int64) {
	// Only a durable position gets a mark. Without one, the records are written just to limit their memory.
	unsynced := end - l.view.syncedPos()
	switch {
	case unsynced == 0 && l.index.markDue(end):
		l.index.flushLogged(l.view.mark())
	case l.index.isCrowded():
		l.index.flushLogged(nil)
	}

	// Many unsynced bytes are synced at once, and few within flushInterval.
	if unsynced >= flushBytes && !l.flushing {
		l.flushing = true
		go l.flushBackground()
	} else if unsynced > 0 {
		l.o.Sync.scheduleFlush(l)
	}
}
