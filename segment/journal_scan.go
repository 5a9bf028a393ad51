package segment

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// replayed is one data record of a log, as read back from the journal. Its bytes stay in the journal's file until they
// are needed, so that a replay needs much less memory than the size of the journal.
type replayed struct {
	base int64
	id   uint64
	pos  int64
	size int

	from io.ReaderAt // has the bytes at the position at
	at   int64
	crc  uint32 // of the bytes, as they were when their batch was verified
}

// appendTo appends the record's bytes to b.
func (r replayed) appendTo(b []byte) ([]byte, error) {
	b = slices.Grow(b, r.size)
	data := b[len(b):][:r.size]
	if n, err := r.from.ReadAt(data, r.at); n < r.size {
		return nil, fmt.Errorf("segment: read the journal: %w", err)
	}
	if crc32.Checksum(data, castagnoli) != r.crc {
		return nil, fmt.Errorf("segment: read the journal: the record at position %d has changed", r.at)
	}
	return b[:len(b)+r.size], nil
}

// loadRecords copies the bytes of the records into memory, so that they outlive the journal's files.
func loadRecords(logs map[string][]replayed) error {
	for _, records := range logs {
		for i, r := range records {
			data, err := r.appendTo(nil)
			if err != nil {
				return err
			}
			records[i].from, records[i].at = bytes.NewReader(data), 0
		}
	}
	return nil
}

// journalScan is the content of one file.
type journalScan struct {
	file        int    // 0 or 1
	gen         uint64 // 0: the first batch is invalid
	first, last uint64 // batch numbers
	batches     int
	stray       []batchID // valid batches after the first invalid one

	f         io.Closer
	only      map[string]bool // the logs to index; all if empty
	logs      map[string][]replayed
	forgotten []string // the logs whose records in older files are invalid
	malformed error    // a batch with a valid checksum could not be parsed; later batches were ignored
}

// closeScans closes the scanned files. It may be called again.
func closeScans(scans []journalScan) {
	for i := range scans {
		if s := &scans[i]; s.f != nil {
			_ = s.f.Close()
			s.f = nil
		}
	}
}

type batchID struct{ gen, number uint64 }

// read returns the records of the named logs, or of all logs if no name is given. Their bytes are in memory.
func (j *Journal) read(names ...string) (map[string][]replayed, error) {
	scans, err := j.scan(names...)
	if err != nil {
		return nil, err
	}
	defer closeScans(scans)
	logs, err := j.parse(scans)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 {
		maps.DeleteFunc(logs, func(name string, _ []replayed) bool { return !slices.Contains(names, name) })
	}
	return logs, loadRecords(logs)
}

// scan reads both files, the older one first. They stay open until closeScans. If names are given, it indexes only the
// records of those logs.
func (j *Journal) scan(names ...string) ([]journalScan, error) {
	only := make(map[string]bool)
	for _, name := range names {
		only[name] = true
	}
	var scans []journalScan
	for i := range j.files {
		f, err := j.o.FS.OpenFile(j.path(i), os.O_RDONLY, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			scans = append(scans, journalScan{file: i, f: f, only: only, logs: make(map[string][]replayed)})
			err = scans[len(scans)-1].scanFile(f)
		}
		if err != nil {
			closeScans(scans)
			return nil, unreadable(err)
		}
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
		left := journalScan{logs: logs}
		batch, _, _ := leadingBatch(b)
		if batch == nil {
			damage = fmt.Errorf("%w: the saved records of an earlier journal are invalid", ErrJournalDamaged)
		} else if err := left.parseBatch(batch, bytes.NewReader(b), 0); err != nil {
			return logs, fmt.Errorf("%w: %w", ErrJournalDamaged, err)
		}
	}
	for _, s := range scans {
		for _, name := range s.forgotten {
			delete(logs, name)
		}
		for name, records := range s.logs {
			logs[name] = append(logs[name], records...)
		}
		if s.malformed != nil {
			return logs, fmt.Errorf("%w: %w", ErrJournalDamaged, s.malformed)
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

// scanFile parses the consecutive batches at the start of a file, and finds any valid batches after them.
func (s *journalScan) scanFile(f vfs.File) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	in := bufio.NewReaderSize(io.NewSectionReader(f, 0, size), int(min(size, 4*journalBatch)))
	consecutive := true
	for at := int64(0); at < size; {
		b, err := in.Peek(int(min(size-at, journalBatch)))
		if err != nil {
			return err
		}
		batch, gen, number := leadingBatch(b)
		consecutive = consecutive && batch != nil && (s.gen == 0 || (gen == s.gen && number == s.last+1))
		step := int64(journalAlign)
		if consecutive {
			if s.gen == 0 {
				s.gen, s.first = gen, number
			}
			s.last = number
			s.batches++
			if s.malformed == nil {
				s.malformed = s.parseBatch(batch, f, at)
			}
			step = aligned(int64(len(batch)))
		} else if batch != nil {
			s.stray = append(s.stray, batchID{gen, number})
		}
		_, _ = in.Discard(min(int(step), len(b))) // cannot fail, because these bytes are buffered
		at += step
	}
	return nil
}

// leadingBatch returns the batch at the start of b, or nil if it is invalid.
func leadingBatch(b []byte) (batch []byte, gen, number uint64) {
	if len(b) < journalHead || string(b[:4]) != journalMagic {
		return nil, 0, 0
	}
	n := int(binary.BigEndian.Uint32(b[24:]))
	if n < journalHead || n > len(b) || crc32.Checksum(b[8:n], castagnoli) != binary.BigEndian.Uint32(b[4:]) {
		return nil, 0, 0
	}
	return b[:n], binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])
}

// parseBatch adds the records of the batch b, which was read from the given position of a file.
func (s *journalScan) parseBatch(b []byte, from io.ReaderAt, at int64) error {
	count := binary.BigEndian.Uint32(b[28:])
	d := binfields.Reader{Rest: b[journalHead:]}
	for range count {
		kind := d.Byte()
		nameLen := int(d.Uint16())
		r := replayed{base: d.Int64(), id: d.Uint64(), pos: d.Int64()}
		r.size = int(d.Uint32())
		name := string(d.Bytes(nameLen))
		r.from, r.at = from, at+int64(len(b)-len(d.Rest))
		data := d.Bytes(r.size)
		switch {
		case d.Bad:
			return errors.New("a record is longer than its batch")
		case !filepath.IsLocal(filepath.FromSlash(name)) || r.pos < 0 || r.base < 0:
			return fmt.Errorf("a record of %q, segment %d, position %d", name, r.base, r.pos)
		case kind == journalData:
			if len(s.only) == 0 || s.only[name] {
				r.crc = crc32.Checksum(data, castagnoli)
				s.logs[name] = append(s.logs[name], r)
			}
		case kind == journalForget:
			delete(s.logs, name)
			s.forgotten = append(s.forgotten, name)
		default:
			return fmt.Errorf("a record of kind %d", kind)
		}
	}
	if len(d.Rest) > 0 {
		return fmt.Errorf("%d bytes after the last record", len(d.Rest))
	}
	return nil
}
