package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// hwMark is the persisted high watermark: an index that is known to be committed and stored here. A restart replays the
// log up to it without asking the leader. It also detects data loss: a log that ends below it has lost acknowledged
// entries (safety rule 12).
type hwMark struct {
	index, term uint64
	durable     bool  // the entry was on disk when the mark was written
	offset      int64 // the high watermark as an offset
	flushed     int64 // everything appended before this time (Unix ms) was on disk; 0 if unknown
}

// The file has two slots that are written alternately, so a torn write leaves the other one intact:
//
//	offset size field            (slot 0 at 0, slot 1 at 512)
//	     0    4 magic "BHW2"
//	     4    4 flags: 1 = the index was durable
//	     8    8 index
//	    16    8 term
//	    24    8 sequence: the slot with the higher one is current
//	    32    8 offset
//	    40    8 flushed, ms since 1970
//	    48    4 CRC-32C of the above
const (
	markName   = "high-watermark"
	markMagic  = "BHW2"
	markSize   = 52
	markStride = 512
)

// hwFile is the high watermark file. It is not safe for concurrent use.
type hwFile struct {
	fsys  vfs.FS
	dir   string
	seq   uint64
	last  hwMark
	named bool // the file's directory entry is durable
}

// openMark reads the high watermark file. The mark is zero if the file has no valid slot.
func openMark(fsys vfs.FS, dir string) (*hwFile, error) {
	m := &hwFile{fsys: fsys, dir: dir}
	b, err := vfs.ReadFile(fsys, filepath.Join(dir, markName), 2*markStride)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read high watermark: %w", err)
	}
	for off := 0; off+markSize <= len(b); off += markStride {
		s := b[off : off+markSize]
		if string(s[:4]) != markMagic || crc32.Checksum(s[:48], castagnoli) != binary.BigEndian.Uint32(s[48:]) {
			continue
		}
		if seq := binary.BigEndian.Uint64(s[24:]); seq > m.seq {
			m.seq = seq
			m.last = hwMark{
				index:   binary.BigEndian.Uint64(s[8:]),
				term:    binary.BigEndian.Uint64(s[16:]),
				durable: binary.BigEndian.Uint32(s[4:])&1 != 0,
				offset:  int64(binary.BigEndian.Uint64(s[32:])),
				flushed: int64(binary.BigEndian.Uint64(s[40:])),
			}
		}
	}
	return m, nil
}

// write stores k, durably if sync is set. Losing an unsynced mark is harmless, because the previous one is only lower.
func (m *hwFile) write(k hwMark, sync bool) error {
	if k == m.last && !sync {
		return nil
	}
	f, err := m.fsys.OpenFile(filepath.Join(m.dir, markName), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return fmt.Errorf("write high watermark: %w", err)
	}
	b := make([]byte, 0, markSize)
	b = append(b, markMagic...)
	flags := uint32(0)
	if k.durable {
		flags = 1
	}
	b = binary.BigEndian.AppendUint32(b, flags)
	b = appendInt64s(b, int64(k.index), int64(k.term), int64(m.seq+1), k.offset, k.flushed)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	_, err = f.WriteAt(b, int64((m.seq+1)%2)*markStride)
	if err == nil && sync {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err == nil && sync && !m.named {
		err = m.fsys.SyncDir(m.dir)
		m.named = err == nil
	}
	if err != nil {
		return fmt.Errorf("write high watermark: %w", err)
	}
	m.seq++
	m.last = k
	return nil
}

// reset durably removes the mark, as is required before a log is wiped (safety rule 6).
func (m *hwFile) reset() error {
	m.last, m.seq, m.named = hwMark{}, 0, false
	err := m.fsys.Remove(filepath.Join(m.dir, markName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("reset high watermark: %w", err)
	}
	return m.fsys.SyncDir(m.dir)
}

// markWriter keeps the high watermark file current. It belongs to the loop's goroutine. Open uses it before the loop
// starts, and Close after it has ended. While the replica sleeps, it is guarded by Sleep.transition.
type markWriter struct {
	*env
	replica replicaView

	file    *hwFile
	fsynced bool // the existing entries are known to satisfy flush.policy=fsync
	due     time.Time
	syncing bool // the file must be synced at syncDue
	syncDue time.Time
}

// followPolicy syncs the existing entries after a switch to flush.policy=fsync, without waiting for an append.
func (w *markWriter) followPolicy() {
	fsync := w.o.Config().Fsync
	if fsync && !w.fsynced {
		if err := w.log.ApplyPolicy(); err != nil {
			w.logger.Warn("cannot sync what was appended under flush.policy replicated", "error", err)
			return
		}
	}
	w.fsynced = fsync
}

func (w *markWriter) save(sync bool) {
	if err := w.write(sync); err != nil {
		w.logger.Warn("cannot write the high watermark", "error", err)
	}
}

// write writes the applied index and the high watermark to the high watermark file.
func (w *markWriter) write(sync bool) error {
	index := w.replica.Applied()
	term, ok := w.log.Term(index)
	if index == 0 || !ok {
		return nil
	}
	k := hwMark{index: index, term: term, durable: w.log.Durable(index), offset: w.replica.HighWatermark()}
	if t := w.log.Flushed(); !t.IsZero() {
		k.flushed = t.UnixMilli()
	}
	return w.file.write(k, sync)
}

// step writes and syncs the file if that is due. Otherwise it passes the remaining time to soon.
func (w *markWriter) step(now time.Time, soon func(time.Duration)) {
	w.followPolicy()
	if w.replica.Applied() != w.file.last.index {
		if d := w.due.Sub(now); d > 0 {
			soon(d)
		} else {
			w.save(false)
			w.due = now.Add(markEvery)
			if !w.fsynced {
				w.due, w.syncing = now.Add(markSoonEvery), true
			}
		}
	}
	if w.syncing {
		if d := w.syncDue.Sub(now); d > 0 {
			soon(d)
		} else {
			w.syncing = false
			w.save(true)
			w.syncDue = now.Add(markSyncEvery)
		}
	}
}
