package segment

import (
	"errors"
	"os"
	"sort"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// indexWriter appends to the index file of the active segment. It takes the records from the view, where readers find
// them until they are written. Only the recovery and then the log's writer may use it, the writer under Log.wmu.
type indexWriter struct {
	*env
	view *view

	f       vfs.File // nil until the first record is written
	written int      // records in the file
	endPos  int64    // position of the last record in the file
	markPos int64    // position of the last recDurable record in the file
}

// markDue reports whether the index should now record that the segment is durable up to pos.
func (w *indexWriter) markDue(pos int64) bool {
	return len(w.view.pendingRecords()) >= flushRecords || pos-w.markPos >= markBytes
}

// isMarked reports whether the index already records that the segment is durable up to pos.
func (w *indexWriter) isMarked(pos int64) bool { return pos <= w.markPos }

// isCrowded reports whether the pending records should be written even without a mark.
func (w *indexWriter) isCrowded() bool { return len(w.view.pendingRecords()) >= maxPending }

// flushLogged is flush, but only logs an error: an incomplete index slows the next start, but loses no data.
func (w *indexWriter) flushLogged(d *indexRec) {
	if err := w.flush(d); err != nil {
		w.o.Logger.Warn("index not written", "dir", w.o.Dir, "error", err)
	}
}

// flush writes the pending records below d.pos, followed by d, which declares the segment durable up to there. If d is
// nil, it writes only the pending records.
func (w *indexWriter) flush(d *indexRec) error {
	// Choose the records, which must stay in the order of their positions.
	s, pending := w.view.active(), w.view.pendingRecords()
	n := len(pending)
	if d != nil && d.pos < w.endPos {
		d, n = nil, 0 // later records are already written, so wait for a later durable position
	}
	if d != nil {
		for n > 0 && pending[n-1].pos >= d.pos {
			n--
		}
	}
	if n == 0 && d == nil {
		return nil
	}

	// Write them. After an error they stay pending.
	if err := w.openForAppend(s); err != nil {
		return err
	}
	buf := make([]byte, (n+1)*recSize)
	for i, r := range pending[:n] {
		r.put(buf[i*recSize:], s.id)
	}
	k := n
	if d != nil {
		d.kind = recDurable
		d.put(buf[n*recSize:], s.id)
		k++
	}
	if _, err := w.f.WriteAt(buf[:k*recSize], int64(w.written+1)*recSize); err != nil {
		return err
	}

	// Readers find them in the file from now on.
	if n > 0 {
		w.endPos = pending[n-1].pos
	}
	if d != nil {
		w.endPos, w.markPos = d.pos, d.pos
	}
	w.written += k
	w.view.markIndexed(n, w.written)
	return nil
}

// openForAppend opens the index of s, unless it is open. An index without records is replaced by an empty one.
func (w *indexWriter) openForAppend(s *seg) error {
	if w.f != nil {
		return nil
	}
	f, err := w.o.FS.OpenFile(s.indexPath(), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if w.written == 0 {
		if err = f.Truncate(0); err == nil {
			_, err = f.WriteAt(indexHeader(s.id), 0)
		}
		if err != nil {
			f.Close()
			return err
		}
	}
	w.f = f
	return nil
}

// seal completes the index of the active segment, which must be durable, and closes it. The index can be rebuilt, so
// errors are only logged.
func (w *indexWriter) seal() {
	if w.written == 0 && len(w.view.pendingRecords()) == 0 {
		return
	}
	err := w.flush(w.view.mark())
	if err == nil {
		err = w.f.Sync()
	}
	if err != nil {
		w.o.Logger.Warn("index not written", "dir", w.o.Dir, "error", err)
	}
	w.close()
}

// syncAndClose makes the file durable and closes it, if it is open.
func (w *indexWriter) syncAndClose() error {
	if w.f == nil {
		return nil
	}
	err := errors.Join(w.f.Sync(), w.f.Close())
	w.f = nil
	return err
}

// close closes the file, if it is open. The next flush continues it.
func (w *indexWriter) close() {
	if w.f != nil {
		_ = w.f.Close() // the index can be rebuilt
		w.f = nil
	}
}

// forget prepares for an index that has no records yet.
func (w *indexWriter) forget() { *w = indexWriter{env: w.env, view: w.view} }

// take continues the index of s, the active segment. It durably removes the records beyond the end of s.
func (w *indexWriter) take(s *seg) error {
	s.rebuild.Lock() // a reader may have started a rebuild before s became active
	defer s.rebuild.Unlock()
	n, kept, mark, err := w.open(s)
	if err != nil {
		return err
	}
	return w.resume(s, n, kept, mark)
}

// open opens the index of s for resume. It returns n, the number of records in the file, and kept, the number of
// records up to and including the last mark (recDurable record) that lies within s. It also returns that mark's cursor.
func (w *indexWriter) open(s *seg) (n, kept int, mark cursor, err error) {
	// No segment is indexed until resume has succeeded.
	w.close()
	f, n, err := loadIndex(w.o.FS, s, os.O_RDWR)
	w.forget()
	w.f = f
	w.view.setIndexing(nil, nil, 0)
	if err != nil {
		return 0, 0, cursor{}, err
	}

	// Find the end of s among the records, and go back to a mark.
	kept = sort.Search(n, func(i int) bool {
		r, err := readRec(f, s.id, i)
		return err != nil || r.pos > s.size
	})
	for ; kept > 0; kept-- {
		if r, err := readRec(f, s.id, kept-1); err == nil && r.kind == recDurable && r.pos <= s.size {
			return n, kept, r.cursor(s), nil
		}
	}
	return n, 0, s.begin(), nil
}

// readRecords fills buf with the records from number i on, between open and resume.
func (w *indexWriter) readRecords(buf []byte, i int) (n int, err error) {
	return w.f.ReadAt(buf, int64(i+1)*recSize)
}

// resume continues the file that open has opened after the given mark (recDurable record).
func (w *indexWriter) resume(s *seg, n, kept int, mark cursor) error {
	// Durably remove what follows the mark, which may describe frames that are about to be replaced (safety rule 9).
	f := w.f
	w.view.setIndexRecords(s, kept)
	if f != nil && (kept < n || n == 0) {
		if kept == 0 {
			if _, err := f.WriteAt(indexHeader(s.id), 0); err != nil {
				return err
			}
		}
		if err := f.Truncate(int64(kept+1) * recSize); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}

	// Regenerate the records from there to the end of s, because the next mark will promise that no record is missing.
	recs, err := w.records(mark, s.size)
	if err != nil {
		return err
	}
	lastRec := mark.pos
	if len(recs) > 0 {
		lastRec = recs[len(recs)-1].pos
	}
	w.written = kept
	w.endPos, w.markPos = mark.pos, mark.pos
	w.view.setIndexing(s, recs, lastRec)
	return nil
}
