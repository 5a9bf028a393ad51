package segment

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// replayed is one data record of a log, as read back from the journal.
type replayed struct {
	base int64
	id   uint64
	pos  int64
	data []byte
}

// replay writes the journal's records into the logs' files, syncs them, and removes the journal. If that fails for a
// log, its records are kept durably in a separate file until it is opened, so one bad file stops one replica and not
// the broker. Corruption is reported to OnDamage after the valid records are written and before anything is removed.
func (j *Journal) replay() error {
	scans, damage := j.scan()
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
		j.proven[n] = replayed{base: last.base, pos: last.pos + int64(len(last.data))}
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
		if len(s.batches) > 1 {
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
	if !j.mayContain(name) {
		return nil
	}
	logs, err := j.readPaused()
	if err != nil {
		return err
	}
	if err := j.replayLog(name, logs[name]); err != nil {
		return fmt.Errorf("segment: replay the journal: %w", err)
	}
	j.clean(name)
	return nil
}

// readPaused reads the journal while appends are rejected. A concurrent write or switch of files would look like
// corruption.
func (j *Journal) readPaused() (map[string][]replayed, error) {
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
	return j.read()
}

// keepUnsynced saves the records of the logs that could not be synced. j.retiring must be held, and no write may be in
// progress.
func (j *Journal) keepUnsynced(logs map[string]journaled) error {
	if len(logs) == 0 {
		return nil
	}
	all, err := j.read()
	if err != nil {
		return err
	}
	left := maps.Clone(j.left)
	if left == nil {
		left = make(map[string][]replayed)
	}
	for n := range logs {
		for i := range all[n] {
			all[n][i].data = bytes.Clone(all[n][i].data) // do not retain the buffer of the whole file
		}
		if len(all[n]) > 0 {
			left[n] = all[n]
		}
	}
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
	r := &journalRound{buf: make([]byte, journalHead)}
	for name, records := range left {
		for _, c := range records {
			r.add(journalData, &journalAppend{name: name, base: c.base, id: c.id, pos: c.pos, data: [][]byte{c.data}, size: len(c.data)})
		}
	}
	if len(r.buf) > maxJournalFile {
		return fmt.Errorf("segment: keep what is left of the journal: %d bytes", len(r.buf))
	}
	if err := vfs.WriteFile(j.o.FS, j.o.Dir, j.leftPath(), sealJournal(r.buf, 1, 1, r.count)); err != nil {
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

// journalScan is the content of one file.
type journalScan struct {
	file        int    // 0 or 1
	gen         uint64 // 0: the first batch is invalid
	first, last uint64 // batch numbers
	batches     [][]byte
	stray       []batchID // valid batches after the first invalid one
}

type batchID struct{ gen, number uint64 }

// read returns the records of both files, by log.
func (j *Journal) read() (map[string][]replayed, error) {
	scans, err := j.scan()
	if err != nil {
		return nil, err
	}
	return j.parse(scans)
}

// scan reads both files, the older one first.
func (j *Journal) scan() ([]journalScan, error) {
	var scans []journalScan
	for i := range j.files {
		b, err := vfs.ReadFile(j.o.FS, j.path(i), maxJournalFile)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, unreadable(err)
		}
		s := scanJournal(b)
		s.file = i
		scans = append(scans, s)
	}
	slices.SortFunc(scans, func(a, b journalScan) int { return cmp.Compare(a.gen, b.gen) })
	return scans, nil
}

// parse returns the records of the scanned files and of the file journal-left, grouped by log.
func (j *Journal) parse(scans []journalScan) (map[string][]replayed, error) {
	damage := checkScans(scans)
	logs := make(map[string][]replayed)
	switch b, err := vfs.ReadFile(j.o.FS, j.leftPath(), maxJournalFile); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, unreadable(err)
	default:
		batch, _, _ := journalBatchAt(b, 0, len(b))
		if batch == nil {
			damage = fmt.Errorf("%w: the saved records of an earlier journal are invalid", ErrJournalDamaged)
		} else if err := parseJournalBatch(batch, logs); err != nil {
			return logs, fmt.Errorf("%w: %w", ErrJournalDamaged, err)
		}
	}
	for _, s := range scans {
		for _, b := range s.batches {
			if err := parseJournalBatch(b, logs); err != nil {
				return logs, fmt.Errorf("%w: %w", ErrJournalDamaged, err)
			}
		}
	}
	return logs, damage
}

// unreadable classifies an error from reading the journal. Only EIO counts as corruption. Other errors, such as missing
// permissions or too many open files, are for the operator to fix, and must not cause the journal to be discarded.
func unreadable(err error) error {
	if errors.Is(err, syscall.EIO) {
		return fmt.Errorf("%w: %w", ErrJournalDamaged, err)
	}
	return fmt.Errorf("segment: read the journal: %w", err)
}

// checkScans returns an error if a batch that was synced is missing from the files. The older file must come first.
// Each batch is synced before the next is written, so a valid later batch proves such a loss. Other data after the last
// batch is harmless: a torn batch, an earlier generation, or record data that imitates a batch. An imitation cannot
// guess the generation.
func checkScans(scans []journalScan) error {
	newest := uint64(0)
	for i, s := range scans {
		newest = s.gen
		if i > 0 && scans[i-1].gen > 0 && scans[i-1].last+1 != s.first {
			return fmt.Errorf("%w: batch %d follows %d", ErrJournalDamaged, s.first, scans[i-1].last)
		}
	}
	for _, s := range scans {
		for _, b := range s.stray {
			if s.gen == 0 || b.gen == newest+1 || b.gen == s.gen && b.number > s.last {
				return fmt.Errorf("%w: batch %d is valid, but batch %d is not", ErrJournalDamaged, b.number, s.last+1)
			}
		}
	}
	return nil
}

// scanJournal finds the consecutive batches at the start of a file, and any valid batches after them.
func scanJournal(b []byte) (s journalScan) {
	at := 0
	for {
		batch, gen, number := journalBatchAt(b, at, journalBatch)
		if batch == nil || s.gen != 0 && (gen != s.gen || number != s.last+1) {
			break
		}
		if s.gen == 0 {
			s.gen, s.first = gen, number
		}
		s.last = number
		s.batches = append(s.batches, batch)
		at += int(aligned(int64(len(batch))))
	}
	for ; at < len(b); at += journalAlign {
		if batch, gen, number := journalBatchAt(b, at, journalBatch); batch != nil {
			s.stray = append(s.stray, batchID{gen, number})
		}
	}
	return s
}

// journalBatchAt returns the batch at the given position, or nil if it is invalid or its size exceeds the argument
// longest.
func journalBatchAt(b []byte, at, longest int) (batch []byte, gen, number uint64) {
	if at+journalHead > len(b) || string(b[at:at+4]) != journalMagic {
		return nil, 0, 0
	}
	b = b[at:]
	n := int(binary.BigEndian.Uint32(b[24:]))
	if n < journalHead || n > len(b) || n > longest || crc32.Checksum(b[8:n], castagnoli) != binary.BigEndian.Uint32(b[4:]) {
		return nil, 0, 0
	}
	return b[:n], binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])
}

func parseJournalBatch(b []byte, logs map[string][]replayed) error {
	count := binary.BigEndian.Uint32(b[28:])
	d := fields.Reader{Rest: b[journalHead:]}
	for range count {
		kind := d.Byte()
		nameLen := int(d.Uint16())
		r := replayed{base: d.Int64(), id: d.Uint64(), pos: d.Int64()}
		size := int(d.Uint32())
		name := string(d.Bytes(nameLen))
		r.data = d.Bytes(size)
		switch {
		case d.Bad:
			return errors.New("a record is longer than its batch")
		case !filepath.IsLocal(filepath.FromSlash(name)) || r.pos < 0 || r.base < 0:
			return fmt.Errorf("a record of %q, segment %d, position %d", name, r.base, r.pos)
		case kind == journalData:
			logs[name] = append(logs[name], r)
		case kind == journalForget:
			delete(logs, name)
		default:
			return fmt.Errorf("a record of kind %d", kind)
		}
	}
	if len(d.Rest) > 0 {
		return fmt.Errorf("%d bytes after the last record", len(d.Rest))
	}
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
	wrote := 0
	for _, r := range records {
		if r.id != id {
			continue
		}
		if _, err := f.WriteAt(r.data, r.pos); err != nil {
			return err
		}
		wrote += len(r.data)
	}
	if err := f.Sync(); err != nil {
		return err
	}
	j.o.Logger.Debug("replayed the journal", "log", name, "segment", last, "bytes", wrote)
	return nil
}
