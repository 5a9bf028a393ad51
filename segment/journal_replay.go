package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// replayWrite is the size up to which a replay joins adjacent records into one write.
const replayWrite = 128 << 10

// replay writes the journal's records into the logs' files, syncs them, and removes the journal. If that fails for a
// log, its records are kept durably in a separate file until it is opened, so one bad file stops one replica and not
// the broker. Corruption is reported to OnDamage after the valid records are written and before anything is removed.
func (j *Journal) replay() error {
	scans, damage := j.scan()
	defer closeScans(scans)
	var logs map[string][]replayed
	if damage == nil {
		logs, damage = j.parse(scans)
	}
	if damage != nil && !errors.Is(damage, ErrJournalDamaged) {
		return damage
	}
	j.proven = make(map[string]replayed, len(logs))
	for n, records := range logs {
		last := records[len(records)-1]
		j.proven[n] = replayed{base: last.base, pos: last.pos + int64(last.size)}
	}
	failed := forLogs(logs, func(n string, records []replayed) bool {
		err := j.replayLog(n, records)
		if err != nil {
			j.o.Logger.Error("the journal cannot be replayed", "log", n, "error", err)
		}
		return err != nil
	})
	left := make(map[string][]replayed)
	for _, n := range failed {
		left[n] = logs[n]
	}
	if err := loadRecords(left); err != nil {
		return err
	}
	closeScans(scans) // Windows cannot remove open files
	if damage != nil {
		j.o.Logger.Error("the journal is damaged", "dir", j.o.Dir, "error", damage)
		if j.o.OnDamage == nil {
			return damage
		}
		if err := j.o.OnDamage(damage); err != nil {
			return err
		}
	}
	if err := j.keepLeft(left); err != nil {
		return err
	}
	return j.removeFiles(newestFile(scans))
}

// wasDurable reports whether the replayed journal proves that a position of a segment was durable before the power
// loss. The proof is a later append, because an append begins only when the previous ones are durable. It returns false
// once the log has been opened.
func (j *Journal) wasDurable(name string, s *seg, pos int64) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	last, ok := j.proven[name]
	return ok && last.base == s.baseOffset && pos < last.pos
}

// newestFile returns the number of the file with the later generation. A file that has only its initial empty batch
// counts as the older file. That batch may exist only in the page cache, while the disk still holds the previous
// generation.
func newestFile(scans []journalScan) int {
	for _, s := range slices.Backward(scans) {
		if s.batches > 1 {
			return s.file
		}
	}
	return 0
}

// restore replays a log's records before the log is opened. That is needed if the replay at startup failed for it, or
// if the log has failed in this process and its files may lack acknowledged entries.
func (j *Journal) restore(name string) error {
	j.retiring.Lock()
	defer j.retiring.Unlock()
	if records := j.left[name]; records != nil {
		if err := j.replayLog(name, records); err != nil {
			return fmt.Errorf("segment: replay the journal: %w", err)
		}
		if err := j.keepLeft(without(j.left, name)); err != nil {
			return err
		}
	}
	if j.takeSealed(name) || !j.mayContain(name) {
		return nil
	}
	logs, err := j.readPaused(name)
	if err != nil {
		return err
	}
	if err := j.replayLog(name, logs[name]); err != nil {
		return fmt.Errorf("segment: replay the journal: %w", err)
	}
	j.clean(name)
	return nil
}

// noteSealed records that a log was closed with all its appends durable in its own files.
func (j *Journal) noteSealed(l *Log) {
	if !j.mayContain(l.name) {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.sealed[l.name] = l
}

// takeSealed reports, once, whether a log was closed cleanly and therefore needs no replay.
func (j *Journal) takeSealed(name string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	l := j.sealed[name]
	delete(j.sealed, name)
	return l != nil && !l.broken.Load() // a concurrent flush may have received the error of a lost write
}

// readPaused reads a log's records while appends are rejected. A concurrent write or switch of files would look like
// corruption.
func (j *Journal) readPaused(name string) (map[string][]replayed, error) {
	j.mu.Lock()
	j.reading = true
	for j.writing {
		j.idle.Wait()
	}
	j.mu.Unlock()
	defer func() {
		j.mu.Lock()
		j.reading = false
		j.idle.Broadcast()
		j.mu.Unlock()
	}()
	return j.read(name)
}

// keepUnsynced saves the records of the logs that could not be synced. j.retiring must be held, and no write may be in
// progress.
func (j *Journal) keepUnsynced(logs map[string]journaled) error {
	if len(logs) == 0 {
		return nil
	}
	all, err := j.read(slices.Collect(maps.Keys(logs))...)
	if err != nil {
		return err
	}
	left := maps.Clone(j.left)
	if left == nil {
		left = make(map[string][]replayed)
	}
	maps.Copy(left, all)
	return j.keepLeft(left)
}

// forgetLeft durably drops a log's records from j.left, the records that could not be replayed or synced.
func (j *Journal) forgetLeft(name string) error {
	if !j.mayContain(name) {
		return nil
	}
	j.retiring.Lock()
	defer j.retiring.Unlock()
	if j.left[name] == nil {
		return nil
	}
	return j.keepLeft(without(j.left, name))
}

func without(left map[string][]replayed, name string) map[string][]replayed {
	left = maps.Clone(left)
	delete(left, name)
	return left
}

func (j *Journal) setLeft(left map[string][]replayed) {
	j.mu.Lock()
	j.left = left
	j.mu.Unlock()
}

func (j *Journal) leftPath() string { return filepath.Join(j.o.Dir, "journal-left") }

// keepLeft durably replaces j.left, the records that could not be replayed or synced.
func (j *Journal) keepLeft(left map[string][]replayed) error {
	if len(left) == 0 {
		if err := j.remove(j.leftPath()); err != nil {
			return fmt.Errorf("segment: remove what is left of the journal: %w", err)
		}
		j.setLeft(nil)
		return nil
	}
	batch, count := make([]byte, journalHead), uint32(0)
	for name, records := range left {
		for _, c := range records {
			data, err := c.appendTo(nil)
			if err != nil {
				return err
			}
			a := journalAppend{name: name, base: c.base, id: c.id, pos: c.pos, data: [][]byte{data}, size: c.size}
			batch = a.encode(batch)
			count++
		}
	}
	if len(batch) > maxJournalFile {
		return fmt.Errorf("segment: keep what is left of the journal: %d bytes", len(batch))
	}
	if err := vfs.WriteFile(j.o.FS, j.o.Dir, j.leftPath(), sealJournal(batch, 1, 1, count)); err != nil {
		// Either the old or the new file may be on disk. Remember the logs of both files, so that j.forget still
		// removes their records.
		either := maps.Clone(left)
		maps.Copy(either, j.left)
		j.setLeft(either)
		return fmt.Errorf("segment: keep what is left of the journal: %w", err)
	}
	j.setLeft(left)
	return nil
}

// replayLog writes the records that belong to a log's last segment. Earlier segments were synced when they were closed,
// and may have been compacted since. A missing log was deleted.
func (j *Journal) replayLog(name string, records []replayed) error {
	dir := filepath.Join(j.o.Root, filepath.FromSlash(name))
	entries, err := j.o.FS.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	last := ""
	for _, e := range entries { // all names have the same length, so the highest is the last segment
		if n := e.Name(); strings.HasSuffix(n, logSuffix) && n > last {
			last = n
		}
	}
	records = slices.DeleteFunc(slices.Clone(records), func(r replayed) bool { return segmentName(r.base)+logSuffix != last })
	if len(records) == 0 {
		return nil
	}
	f, err := j.o.FS.OpenFile(filepath.Join(dir, last), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	head := make([]byte, maxHeader)
	n, err := f.ReadAt(head, 0)
	if unlessEOF(err) != nil {
		return err
	}
	id := records[len(records)-1].id
	if h, _, err := parseHeader(head[:n]); err == nil {
		id = h.id
	} else if !slices.ContainsFunc(records, func(r replayed) bool { return r.id == id && r.pos == 0 }) {
		// Either nothing in this file was ever acknowledged, or it is corrupt in a part that the journal does not have.
		return nil
	}
	wrote, err := writeRecords(f, slices.DeleteFunc(records, func(r replayed) bool { return r.id != id }))
	if err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	j.o.Logger.Debug("replayed the journal", "log", name, "segment", last, "bytes", wrote)
	return nil
}

// writeRecords writes records to their positions in a segment file, and returns their total size.
func writeRecords(f vfs.File, records []replayed) (wrote int, err error) {
	var buf []byte
	for i, r := range records {
		if buf, err = r.appendTo(buf); err != nil {
			return wrote, err
		}
		end := r.pos + int64(r.size)
		if i+1 < len(records) && records[i+1].pos == end && len(buf) < replayWrite {
			continue
		}
		if _, err := f.WriteAt(buf, end-int64(len(buf))); err != nil {
			return wrote, err
		}
		wrote += len(buf)
		buf = buf[:0]
	}
	return wrote, nil
}
