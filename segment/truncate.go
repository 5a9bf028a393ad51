package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// TruncateSuffix durably removes the entry with the given index and all later entries (safety rule 9). If the index is
// below FirstIndex, it removes all entries.
//
// The order of its steps makes a crash harmless: it updates the state file, deletes the later segments (newest first),
// truncates the index, and then truncates the log file. Entries may reappear after a crash only if TruncateSuffix had
// not returned. After a truncation, an existing Range may contain different entries. So a reader beyond the high
// watermark must check the epoch, offset and CRC of what it reads.
func (l *Log) TruncateSuffix(first uint64) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if l.nextIndex == 0 || first >= l.nextIndex {
		return nil
	}
	first = max(first, l.firstIndex)
	c, err := l.locateIndex(first)
	if err != nil {
		return fmt.Errorf("segment: truncate at %d: %w", first, err)
	}
	if c.index != first { // a gap is committed, and is never truncated
		return fmt.Errorf("%w: truncate at %d, inside a gap that begins at %d", ErrInvalid, first, c.index)
	}
	journaled := l.name != "" && l.o.Sync.journal.mayContain(l.name)
	if journaled || c.s == l.active() && l.synced < c.pos { // the state file must cover only durable entries
		if err := l.syncActive(); err != nil {
			return err
		}
	}
	if journaled { // a replay must not restore the truncated entries (safety rule 9)
		if err := l.forgetJournaled(); err != nil {
			return l.fail("truncate", err)
		}
	}
	start := l.startOffset
	behind := l.dropTail(c)
	if !l.state.allowsTruncation(first) || l.startOffset != start {
		if err := l.state.save(l.stateAt(c)); err != nil {
			return l.fail("truncate", err)
		}
	}
	l.state.checkTruncation(first)
	if len(behind) > 0 {
		l.closeActive()
		for _, b := range slices.Backward(behind) {
			if err := l.remove(b); err != nil {
				return l.fail("truncate", err)
			}
		}
	}
	if err := l.takeIndex(c.s); err != nil {
		return l.fail("truncate index", err)
	}
	if err := l.openActive(first); err != nil {
		return l.fail("truncate", err)
	}
	if err := l.file.truncate(c.pos); err != nil {
		return err
	}
	l.mu.Lock()
	l.synced = c.pos
	l.mu.Unlock()
	return nil
}

// dropTail removes the entries at and after the cursor c from the in-memory view. It returns the segments that follow
// c's segment, in order.
func (l *Log) dropTail(c cursor) (behind []*seg) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.generation++
	l.hints.clear()
	for i, s := range l.segs {
		if s == c.s {
			behind = append(behind, l.segs[i+1:]...)
			clear(l.segs[i+1:])
			l.segs = l.segs[:i+1]
			break
		}
	}
	if len(behind) > 0 {
		l.recent.clear()
	} else {
		l.recent.cut(c.index)
	}
	s := c.s
	s.size, s.nextIndex, s.nextOffset = c.pos, c.index, c.offset
	if s.maxTS != c.maxTS || s.maxTSOffset >= c.offset {
		s.maxTS, s.maxTSOffset = c.maxTS, -1
	}
	l.nextIndex, l.nextOffset = c.index, c.offset
	l.startOffset = min(l.startOffset, c.offset)
	l.cleaned.Offset, l.cleaned.End = min(l.cleaned.Offset, c.offset), min(l.cleaned.End, c.offset)
	for n := len(l.terms); n > 0 && l.terms[n-1].index >= c.index; n-- {
		l.terms = l.terms[:n-1]
	}
	for n := len(l.runs); n > 0 && l.runs[n-1].first+uint64(l.runs[n-1].n) > c.index; n-- {
		if r := &l.runs[n-1]; r.first < c.index {
			r.n = uint32(c.index - r.first)
			break
		}
		l.runs = l.runs[:n-1]
	}
	for n := len(l.configs); n > 0 && l.configs[n-1].index >= c.index; n-- {
		l.configs = l.configs[:n-1]
	}
	return behind
}

// closeActive releases the files of an active segment that is about to be deleted.
func (l *Log) closeActive() {
	if l.idx.f != nil {
		_ = l.idx.f.Close()
	}
	l.mu.Lock()
	l.idx = indexWriter{}
	l.mu.Unlock()
	l.file.unpin()
}

// remove durably deletes a segment's files.
func (l *Log) remove(s *seg) error {
	s.setGone()
	if err := vfs.Remove(l.o.FS, s.indexPath()); err != nil {
		return err
	}
	if err := vfs.Remove(l.o.FS, s.logPath()); err != nil {
		return err
	}
	return l.o.FS.SyncDir(l.o.Dir)
}

// AdvanceStart durably moves the log start to offset, for retention and DeleteRecords. It deletes the closed segments
// entirely below offset, after Config.FileDeleteDelay, and FirstIndex moves to the first remaining segment. The active
// segment is never deleted, so call Roll first to include it.
//
// The argument first is the expected new FirstIndex, or 0 to accept any. If compaction has merged the segment that
// began there, the error is ErrMoved.
func (l *Log) AdvanceStart(offset int64, first uint64) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if offset > l.nextOffset {
		return fmt.Errorf("%w: log start %d beyond the end %d", ErrNotFound, offset, l.nextOffset)
	}
	if offset <= l.startOffset {
		return nil
	}
	n := 0
	for n < len(l.segs)-1 && l.segs[n].nextOffset <= offset {
		n++
	}
	if first > 0 && (len(l.segs) == 0 || l.segs[n].firstIndex != first) {
		return ErrMoved
	}
	gone := append([]*seg(nil), l.segs[:n]...)
	segs, terms, runs, configs := l.segs, l.terms, l.runs, l.configs
	start, firstIndex, prevTerm := l.startOffset, l.firstIndex, l.prevTerm
	l.mu.Lock()
	l.startOffset = offset
	if n > 0 {
		l.dropHead(n)
	}
	l.mu.Unlock()
	st := l.stateAt(l.durableEnd())
	err := l.state.save(st)
	// Free some space by deleting the indexes of the expiring segments, which could be rebuilt.
	if isFull(err) && !l.state.contentUnknown() {
		for _, s := range gone {
			if rerr := vfs.Remove(l.o.FS, s.indexPath()); rerr != nil {
				l.o.Logger.Warn("index not deleted", "path", s.indexPath(), "error", rerr)
			}
		}
		err = l.state.save(st)
	}
	if err != nil && n > 0 && l.state.contentUnknown() {
		return l.fail("move log start", err)
	}
	if err != nil { // the state file is unchanged, so roll back
		l.mu.Lock()
		l.segs, l.terms, l.runs, l.configs = segs, terms, runs, configs
		l.startOffset, l.firstIndex, l.prevTerm = start, firstIndex, prevTerm
		l.mu.Unlock()
		return err
	}
	delay := l.config().FileDeleteDelay
	for _, s := range gone {
		s.setGone()
		if err := l.retire(s, delay); err != nil { // the next Open deletes any leftovers
			l.o.Logger.Warn("segment not deleted", "path", s.logPath(), "error", err)
		}
	}
	return nil
}

// dropHead removes the first n segments from the in-memory view. mu must be held.
func (l *Log) dropHead(n int) {
	first := l.segs[n]
	l.firstIndex, l.prevTerm = first.firstIndex, first.prevTerm
	l.segs = append([]*seg(nil), l.segs[n:]...)
	k := 0
	for k < len(l.terms)-1 && l.terms[k+1].index <= l.firstIndex {
		k++
	}
	l.terms = append([]termStart(nil), l.terms[k:]...)
	k = 0
	for k < len(l.runs) && l.runs[k].first+uint64(l.runs[k].n) <= l.firstIndex {
		k++
	}
	l.runs = append([]run(nil), l.runs[k:]...)
	k = 0 // the last configuration before the first entry is kept
	for k < len(l.configs)-1 && l.configs[k+1].index < l.firstIndex {
		k++
	}
	l.configs = append([]configEntry(nil), l.configs[k:]...)
}

// retire renames a segment's files, so that a directory listing shows that they are no longer part of the log, and
// removes them after the delay. This need not be durable: Open deletes files before the first segment in the state
// file.
func (l *Log) retire(s *seg, delay time.Duration) error {
	fsys := l.o.FS
	var names []string
	for _, name := range []string{s.indexPath(), s.logPath()} {
		err := fsys.Rename(name, name+deletedSuffix)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		names = append(names, name+deletedSuffix)
	}
	del := func() {
		for _, name := range names {
			_ = fsys.Remove(name) // Open removes it if this fails
		}
	}
	if delay <= 0 {
		del()
	} else {
		time.AfterFunc(delay, del)
	}
	return nil
}

// Reset durably empties the log. The arguments give the index and offset of the next entry, and the term of the entry
// before it. Reset is used to discard a log that differs from the leader's (safety rule 6), and to install a
// checkpoint. It first sets a flag in the state file, so that Open finishes the reset after a crash.
func (l *Log) Reset(next uint64, offset int64, prevTerm uint64) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	if l.closed {
		return ErrClosed
	}
	if next == 0 || offset < 0 {
		return fmt.Errorf("%w: reset to index %d, offset %d", ErrInvalid, next, offset)
	}
	st := &state{
		flags: stateResetting, startOffset: offset, firstIndex: next, prevTerm: prevTerm, nextIndex: next,
		nextOffset: offset, lastTerm: prevTerm, boot: l.o.BootID, noCommands: l.noCommands.Load(),
	}
	if err := l.state.write(st); err != nil {
		return l.fail("reset", err)
	}
	if err := l.forgetJournaled(); err != nil {
		return l.fail("reset", err)
	}
	if l.active() != nil {
		l.closeActive()
	}
	l.mu.Lock()
	for _, s := range l.segs {
		s.setGone()
	}
	l.segs, l.terms, l.runs, l.configs = nil, nil, nil, nil
	l.firstIndex, l.prevTerm, l.nextIndex, l.nextOffset, l.startOffset = next, prevTerm, next, offset, offset
	l.synced, l.idx = 0, indexWriter{}
	l.cleaned = Cleaned{}
	l.generation++
	l.recent.clear()
	l.hints.clear()
	l.mu.Unlock()
	if err := l.finishReset(st); err != nil {
		return l.fail("reset", err)
	}
	l.failed = nil // the files that failed are deleted
	l.broken.Store(false)
	return nil
}

// finishReset deletes all segment files, and then clears the reset flag of st.
func (l *Log) finishReset(st *state) error {
	names, err := l.o.FS.ReadDir(l.o.Dir)
	if err != nil {
		return err
	}
	for _, d := range names {
		if n := d.Name(); strings.HasSuffix(n, logSuffix) || strings.HasSuffix(n, indexSuffix) || strings.HasSuffix(n, cleanedSuffix) {
			if err := vfs.Remove(l.o.FS, filepath.Join(l.o.Dir, n)); err != nil {
				return err
			}
		}
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return err
	}
	st.flags &^= stateResetting
	return l.state.write(st)
}
