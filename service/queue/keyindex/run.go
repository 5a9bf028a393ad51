package keyindex

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// A run is the file FROM-BELOW-EPOCH.keys. It covers the offsets [FROM, BELOW), and EPOCH is the leader epoch of the
// offset BELOW-1. Integers are big-endian.
//
//	entries    hash (4) | offset - FROM (4), sorted, in blocks of 512 entries; the last block may be shorter
//	directory  for each block: its first hash (4) | its CRC-32C (4)
//	trailer    number of entries (4) | format version (4) | CRC-32C of the file name, directory and trailer (4)
const (
	formatVersion = 1
	suffix        = ".keys"
	tempName      = "new" + suffix + ".tmp"

	entrySize    = 8
	blockEntries = 512
	blockSize    = blockEntries * entrySize
	trailerSize  = 12

	// maxSpan is the most offsets that a run can cover.
	maxSpan = 1 << 32
	// maxEntries is far above the size of the largest merge. It limits what a damaged trailer can claim.
	maxEntries = 1 << 26
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errDamaged = errors.New("keyindex: the file is damaged")
)

// Span is a half-open range of offsets.
type Span struct{ From, Below int64 }

// run identifies a file of the index.
type run struct {
	Span
	epoch int32
}

func (r run) name() string { return fmt.Sprintf("%020d-%020d-%d%s", r.From, r.Below, r.epoch, suffix) }

// entry is a hash in the high half, and an offset relative to the run's first offset in the low half.
type entry uint64

func newEntry(hash uint32, delta int64) entry { return entry(hash)<<32 | entry(uint32(delta)) }
func (e entry) hash() uint32                  { return uint32(e >> 32) }
func (e entry) delta() int64                  { return int64(uint32(e)) }

// files is the index of one replica.
type files struct {
	log Log
	fs  vfs.FS
	dir string
}

func filesOf(log Log) files {
	fsys, dir := log.Dir()
	return files{log, fsys, dir}
}

func (x files) path(name string) string { return filepath.Join(x.dir, name) }

func (x files) remove(name string) error { return vfs.Remove(x.fs, x.path(name)) }

// list returns the usable runs, which are sorted and do not overlap, and the names of all other files of the index.
func (x files) list() (runs []run, obsolete []string, err error) {
	entries, err := x.fs.ReadDir(x.dir)
	if err != nil {
		return nil, nil, err
	}
	var all []run
	start := x.log.LocalStart()
	for _, e := range entries {
		name := e.Name()
		if !strings.HasSuffix(name, suffix) && name != tempName {
			continue
		}
		var r run
		_, err := fmt.Sscanf(name, "%d-%d-%d"+suffix, &r.From, &r.Below, &r.epoch)
		valid := err == nil && name == r.name() && 0 <= r.From && r.From < r.Below && r.Below-r.From <= maxSpan
		// A recovery after a power loss can replace committed records. Their successors have a higher epoch.
		if valid && r.Below > start && x.log.EpochAt(r.Below-1) == r.epoch {
			all = append(all, r)
		} else {
			obsolete = append(obsolete, name)
		}
	}
	// The result of a merge sorts before its inputs, which may not have been deleted yet.
	slices.SortFunc(all, func(a, b run) int {
		return cmp.Or(cmp.Compare(a.From, b.From),
			cmp.Compare(b.Below, a.Below))
	})
	for _, r := range all {
		if len(runs) > 0 && r.From < runs[len(runs)-1].Below {
			obsolete = append(obsolete, r.name())
		} else {
			runs = append(runs, r)
		}
	}
	return runs, obsolete, nil
}

// runWriter appends sorted entries to a file.
type runWriter struct {
	out       *bufio.Writer // keeps the first error for Flush
	block     []byte
	directory []byte
	count     uint32
}

func (w *runWriter) add(e entry) {
	w.block = binary.BigEndian.AppendUint64(w.block, uint64(e))
	w.count++
	if len(w.block) == blockSize {
		w.endBlock()
	}
}

func (w *runWriter) endBlock() {
	if len(w.block) == 0 {
		return
	}
	w.directory = append(w.directory, w.block[:4]...)
	w.directory = binary.BigEndian.AppendUint32(w.directory, crc32.Checksum(w.block, castagnoli))
	_, _ = w.out.Write(w.block)
	w.block = w.block[:0]
}

func footerChecksum(r run, footer []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(r.name()), castagnoli), castagnoli, footer)
}

// write creates a run whose entries the function fill adds in ascending order. The file appears only when it is
// complete. It is not synced: after a power loss its checksums fail, and it is built again.
func (x files) write(r run, fill func(*runWriter) error) error {
	f, err := x.fs.OpenFile(x.path(tempName), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	w := &runWriter{out: bufio.NewWriterSize(io.NewOffsetWriter(f, 0), 16*blockSize)}
	if err = fill(w); err == nil {
		w.endBlock()
		footer := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(w.directory, w.count), formatVersion)
		_, _ = w.out.Write(binary.BigEndian.AppendUint32(footer, footerChecksum(r, footer)))
		err = w.out.Flush()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = x.fs.Rename(x.path(tempName), x.path(r.name()))
	}
	if err != nil {
		return errors.Join(err, x.remove(tempName))
	}
	return nil
}

// runReader reads an open run. It is not safe for concurrent use.
type runReader struct {
	run
	file      vfs.File
	count     int
	directory []byte
	loaded    int    // the number of the block in r.block, or -1
	block     []byte // verified entries
}

// open opens a run and verifies its directory. The caller closes the file.
func (x files) open(r run) (*runReader, error) {
	f, err := x.fs.OpenFile(x.path(r.name()), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	reader := &runReader{run: r, file: f, loaded: -1, block: make([]byte, blockSize)}
	if err := reader.readFooter(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return reader, nil
}

// readAt fills b. A file that cannot be read counts as damaged, because the remedy is the same.
func (r *runReader) readAt(b []byte, at int64) error {
	if n, err := r.file.ReadAt(b, at); n < len(b) {
		return fmt.Errorf("%w: %w", errDamaged, err)
	}
	return nil
}

func (r *runReader) readFooter() error {
	size, err := r.file.Size()
	if err != nil {
		return err
	}
	if size < trailerSize {
		return errDamaged
	}
	var trailer [trailerSize]byte
	if err := r.readAt(trailer[:], size-trailerSize); err != nil {
		return err
	}
	count := int64(binary.BigEndian.Uint32(trailer[:]))
	directory := (count + blockEntries - 1) / blockEntries * 8
	if count > maxEntries || size != count*entrySize+directory+trailerSize ||
		binary.BigEndian.Uint32(trailer[4:]) != formatVersion {
		return errDamaged
	}
	footer := make([]byte, directory+trailerSize-4)
	if err := r.readAt(footer, count*entrySize); err != nil {
		return err
	}
	if footerChecksum(r.run, footer) != binary.BigEndian.Uint32(trailer[8:]) {
		return errDamaged
	}
	r.count, r.directory = int(count), footer[:directory]
	return nil
}

func (r *runReader) blocks() int { return len(r.directory) / 8 }

func (r *runReader) firstHash(block int) uint32 {
	return binary.BigEndian.Uint32(r.directory[8*block:])
}

// entry returns the entry with the given number, which must be below r.count.
func (r *runReader) entry(i int) (entry, error) {
	if block := i / blockEntries; block != r.loaded {
		r.loaded = -1
		r.block = r.block[:min(blockEntries, r.count-block*blockEntries)*entrySize]
		if err := r.readAt(r.block, int64(block)*blockSize); err != nil {
			return 0, err
		}
		if crc32.Checksum(r.block, castagnoli) != binary.BigEndian.Uint32(r.directory[8*block+4:]) {
			return 0, errDamaged
		}
		r.loaded = block
	}
	return entry(binary.BigEndian.Uint64(r.block[i%blockEntries*entrySize:])), nil
}

// find calls f with the offset of each entry that has the given hash, until f returns false.
func (r *runReader) find(hash uint32, f func(offset int64) bool) error {
	// The entries may begin in the block before the first one that starts with the hash or a higher one.
	block := max(sort.Search(r.blocks(), func(i int) bool { return r.firstHash(i) >= hash })-1, 0)
	for i := block * blockEntries; i < r.count; i++ {
		e, err := r.entry(i)
		if err != nil || e.hash() > hash || (e.hash() == hash && !f(r.From+e.delta())) {
			return err
		}
	}
	return nil
}
