package segment

import (
	"errors"
	"fmt"
	"os"

	"github.com/balsa-broker/balsa/internal/invariants"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const (
	minChunk = 64 << 10 // the first preallocation; later ones double
	maxChunk = 16 << 20
	// maxUnsynced limits how many bytes a write leaves unsynced under Config.Fsync. A torn write is therefore never
	// longer. After a power loss, a valid frame at a greater distance after an invalid frame proves corruption.
	maxUnsynced = 16 << 20
)

// activeFile is the file of the active segment. Once a log is open, no other type writes, resizes or syncs that file.
// It knows bytes and positions, but no entries. Only the log's writer may use it, under Log.wmu, except for syncPinned.
//
// While the file is open, synced <= written <= allocated. The view has the synced position, because readers need it.
// An error that leaves the file's content in doubt fails the log, and nothing is written or synced after that (safety
// rule 8).
type activeFile struct {
	*env
	log journaled // what the journal flushes before it overwrites this file's appends

	seg       *seg     // the segment whose file is pinned; nil while the file is closed
	f         vfs.File // shared with the segment's readers
	written   int64    // the end of the last complete append
	allocated int64    // the size of the file, including preallocated space
}

func (a *activeFile) isOpen() bool { return a.seg != nil }

// open opens the file of s, the active segment, unless it is open already.
func (a *activeFile) open(s *seg) error {
	if a.isOpen() {
		return nil
	}
	f, err := s.pin(a.o.FS)
	if err != nil {
		return err
	}

	// A write to a file that has lost its end would hide the loss behind zeros (safety rule 12).
	size, err := f.Size()
	if err == nil {
		err = s.checkSize(size)
	}
	if err != nil {
		s.unpin()
		return err
	}

	a.seg, a.f = s, f
	a.written, a.allocated = s.size, size
	return nil
}

// create durably creates the empty file of s, which no reader knows yet, and continues in that file. The previous file
// must be durable. After an error it is still open.
func (a *activeFile) create(s *seg) error {
	f, err := a.o.FS.OpenFile(s.logPath(), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if err := a.o.FS.SyncDir(a.o.Dir); err != nil {
		f.Close()
		// Do not retry: a second sync could succeed although the directory entry is lost.
		return a.fail("sync the directory", err)
	}

	a.unpin()
	s.file, s.refs = f, 1
	a.seg, a.f = s, f
	a.written, a.allocated = 0, 0
	return nil
}

// write appends the size bytes in p.bufs, and with Config.Fsync makes them durable. After an error either the file has
// its previous content, or the log has failed.
//
// If the append is written in one piece, beforeSync is called before the sync, and the append is then never rolled back
// (safety rule 26). It receives the given number of frames, without a header that precedes them. It may be nil.
func (a *activeFile) write(cfg Config, p *plan, size int64, frames int, beforeSync func([][]byte)) error {
	a.check(0)
	if err := a.reserve(cfg, size); err != nil {
		return err
	}

	for pos, bufs := a.written, p.bufs; len(bufs) > 0; {
		// Write a copy of the piece's slice headers, because WriteBuffers modifies them.
		n, pieceSize := nextPiece(cfg, bufs)
		p.part = append(p.part[:0], bufs[:n]...)
		if _, err := vfs.WriteBuffers(a.f, p.part, pos); err != nil {
			return a.undo(err)
		}

		// Each piece is durable before the next is written.
		whole := pieceSize == size
		if beforeSync != nil && whole {
			beforeSync(bufs[len(bufs)-frames:])
		}
		if cfg.Fsync {
			if err := a.o.Sync.syncAppend(a, pos, bufs[:n], int(pieceSize), whole); err != nil {
				return a.fail("sync", err)
			}
		}
		pos += pieceSize
		bufs = bufs[n:]
	}

	a.written += size
	return nil
}

// The next three methods are the ways in which Syncer.syncAppend can make a piece of an append durable.

// deferSync reports whether the file is in a staged directory, which is synced as a whole later.
func (a *activeFile) deferSync() bool { return vfs.DeferSync(a.f) }

// syncPiece syncs the file itself.
func (a *activeFile) syncPiece(pos int64, size int) error {
	return a.syncPinned(a.seg, a.f, pos, pos+int64(size))
}

// journalRecord describes the piece for the journal.
func (a *activeFile) journalRecord(pos int64, data [][]byte, size int) *journalAppend {
	return &journalAppend{
		name: a.name, base: a.seg.baseOffset, id: a.seg.id, pos: pos, data: data, size: size, log: a.log,
	}
}

// nextPiece returns how many of the buffers may be written before a sync, and their size. It takes at least one.
func nextPiece(cfg Config, bufs [][]byte) (n int, size int64) {
	n, size = 1, int64(len(bufs[0]))
	for n < len(bufs) && (!cfg.Fsync || size+int64(len(bufs[n])) <= maxUnsynced) {
		size += int64(len(bufs[n]))
		n++
	}
	return n, size
}

// reserve preallocates space for n more bytes.
func (a *activeFile) reserve(cfg Config, n int64) error {
	need := a.written + n
	if need <= a.allocated {
		return nil
	}

	// The chunks grow with the segment. They extend past Config.SegmentBytes only as far as the append requires.
	chunk := min(max(a.allocated, minChunk), maxChunk)
	if cfg.DiskTight {
		chunk = minChunk
	}
	if cfg.Idle {
		chunk = 0
	}
	to := max(min(a.allocated+chunk, cfg.SegmentBytes), need)

	// A nearly full disk may still have room for the append alone.
	err := a.f.Allocate(a.allocated, to-a.allocated)
	if err != nil && to > need {
		to = need
		err = a.f.Allocate(a.allocated, to-a.allocated)
	}
	if err != nil {
		return a.undo(err)
	}
	a.allocated = to
	return nil
}

// undo rolls back an append that has failed with err. The log stays usable only if the disk was full and the rollback
// succeeds.
func (a *activeFile) undo(err error) error {
	if !isFull(err) {
		return a.fail("write", err)
	}

	// The rollback must be durable, or a crash could bring back frames that were reported as not stored.
	if terr := a.f.Truncate(a.written); terr != nil {
		return a.fail("write", errors.Join(err, terr))
	}
	if serr := a.o.Sync.Sync(Append{File: a.f, Pos: a.written}); serr != nil {
		return a.fail("write", errors.Join(err, serr))
	}
	a.allocated = a.written
	return fmt.Errorf("segment: append: %w", err)
}

// sync makes the file durable. It is known to be durable up to the position synced.
func (a *activeFile) sync(synced int64) error {
	a.check(synced)
	if err := a.o.Sync.Sync(Append{File: a.f, Pos: synced, Len: int(a.written - synced)}); err != nil {
		return a.fail("sync", err)
	}
	return nil
}

// syncPinned syncs the bytes [from, to) of s, which is or was the active segment. The caller has pinned its file f, and
// need not hold Log.wmu, so appends continue meanwhile. The caller must fail the log after an error.
func (a *activeFile) syncPinned(s *seg, f vfs.File, from, to int64) error {
	return a.o.Sync.syncSegment(s, Append{File: f, Pos: from, Len: int(to - from)})
}

// truncate durably cuts the file at pos (safety rule 9). The view must already end there.
func (a *activeFile) truncate(pos int64) error {
	a.written = pos
	if err := a.f.Truncate(pos); err != nil {
		return a.fail("truncate", err)
	}
	a.allocated = pos
	a.check(0)

	if err := a.o.Sync.Sync(Append{File: a.f, Pos: pos}); err != nil {
		return a.fail("truncate: sync", err)
	}
	return nil
}

// releaseSpace frees the preallocated space. It does not sync the file.
func (a *activeFile) releaseSpace() error {
	a.check(0)
	if a.allocated == a.written {
		return nil
	}
	if err := a.f.Truncate(a.written); err != nil {
		return a.fail("release preallocated space", err)
	}
	a.allocated = a.written
	return nil
}

// close is unpin, but also makes the Syncer forget the file.
func (a *activeFile) close() {
	if a.isOpen() {
		a.o.Sync.release(a.f)
	}
	a.unpin()
}

// unpin gives up the file, if it is open. Readers that have pinned it can still read it.
func (a *activeFile) unpin() {
	if a.isOpen() {
		a.seg.unpin()
		a.seg, a.f = nil, nil
	}
}

// check panics unless the file may be written or synced now. The caller knows it to be durable up to synced.
func (a *activeFile) check(synced int64) {
	if !invariants.Enabled {
		return
	}
	switch {
	case a.failed != nil:
		panic(fmt.Sprintf("segment: %s is used after a failure: %v", a.o.Dir, a.failed))
	case synced > a.written || a.written > a.allocated:
		panic(fmt.Sprintf("segment: %s: synced %d, written %d, allocated %d", a.o.Dir, synced, a.written, a.allocated))
	case a.seg.size != a.written:
		panic(fmt.Sprintf("segment: %s: %d bytes are visible, %d are written", a.o.Dir, a.seg.size, a.written))
	}
}
