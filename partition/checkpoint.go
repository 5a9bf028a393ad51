package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/raftconf"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// checkpoint is the state after applying the log up to exactly one index. The checkpoint file and the body of a Raft
// snapshot have the same bytes.
type checkpoint struct {
	index, term uint64
	next        int64 // offset after the last record at or below index
	logStart    int64
	confIndex   uint64
	conf        []byte // the latest configuration at or below index, from raft.EncodeConfiguration
	producers   map[int64]*producer
	txns        txnState // txns.open is not encoded: it is rebuilt from the producers
	purge       purge
	machine     []byte // from StateMachine.Snapshot
	shares      []byte // from Shares.Snapshot
	sections    sections
	tier        *tierList // decoded from its section
}

// sections holds the encoded optional state of a checkpoint, indexed by tag. A partition that does not use a feature
// leaves its section empty, so that it writes a version that older releases can read.
type sections [sectionCount][]byte

// The tags of the sections. Each section begins with its own version.
const (
	sectionMirror = iota // the state of a mirrored partition
	sectionTier          // the list of objects in remote storage
	sectionCount
)

// empty reports whether the checkpoint has no optional state.
func (s *sections) empty() bool {
	return !slices.ContainsFunc(s[:], func(b []byte) bool { return len(b) > 0 })
}

func (s *sections) appendTo(b []byte) []byte {
	for tag, body := range s {
		if len(body) > 0 {
			b = appendBytes(append(b, byte(tag)), body)
		}
	}
	return b
}

// decode reads sections up to the end of d. An unknown tag is an error, because ignoring state would make this replica
// diverge from the others.
func (s *sections) decode(d *binfields.Reader) error {
	for last := -1; !d.Bad && len(d.Rest) > 0; {
		tag := int(d.Byte())
		body := d.Bytes(int(d.Uint32()))
		if tag <= last || tag >= sectionCount || len(body) == 0 {
			return fmt.Errorf("%w: section %d", errBadCheckpoint, tag)
		}
		s[tag], last = slices.Clone(body), tag
	}
	if s.empty() {
		return fmt.Errorf("%w: no sections", errBadCheckpoint)
	}
	return nil
}

const (
	checkpointSuffix = ".checkpoint"
	installSuffix    = ".install" // a checkpoint from the leader whose installation may be incomplete
	maxCheckpoint    = 512 << 20
)

// errFirstCheckpoint means that an empty replica can no longer catch up from this one.
var errFirstCheckpoint = fmt.Errorf("%w: the checkpoint below the log's first entry is damaged or missing", ErrCorrupt)

var errBadCheckpoint = errors.New("invalid checkpoint")

// encode writes a checkpoint in this format:
//
//	offset size field
//	     0    8 magic "BALSACKP"
//	     8    4 version = 3; 4 with share groups; 5 with sections
//	    12    8 index
//	    20    8 term
//	    28    8 next offset
//	    36    8 log start
//	    44    8 configuration index
//	    52    4 length, and that many bytes of configuration
//	          4 number of producers, each:
//	              8 id, 2 epoch, 4 coordinator epoch, 8 last timestamp, 8 first offset of the open transaction or -1,
//	              1 number of batches, each: 4 first and 4 last sequence, 8 base offset, 8 append time
//	          8 offset from which the list of aborted transactions is complete
//	          4 number of aborted transactions in order of their markers, each:
//	              8 producer id, 8 first offset, 8 offset of the marker, 8 last stable offset after it
//	          8 purge horizon, 8 pending horizon, 8 time in ms at which all replicas had compacted past the latter
//	          4 length, and that many bytes of state machine
//	          4 length, and that many bytes of share groups: only from version 4 on
//	            the sections that are not empty, in ascending order: only in version 5. Each:
//	              1 tag, 4 length, and that many bytes
//	          4 CRC-32C of the above
//
// Producers are sorted by ID, so equal states give equal bytes. Version 2 lacks the three horizon fields. Version 1
// also lacks the aborted transactions, and the fields between a producer's epoch and its number of batches.
func (c *checkpoint) encode() []byte {
	b := make([]byte, 0, 128+len(c.conf)+len(c.machine)+len(c.producers)*88+len(c.txns.aborted)*32)
	b = append(b, "BALSACKP"...)
	version := uint32(3)
	if len(c.shares) > 0 {
		version = 4
	}
	if !c.sections.empty() {
		version = 5
	}
	b = binary.BigEndian.AppendUint32(b, version)
	b = appendInt64s(b, int64(c.index), int64(c.term), c.next, c.logStart, int64(c.confIndex))
	b = appendBytes(b, c.conf)
	count := len(b)
	b = binary.BigEndian.AppendUint32(b, 0)
	n := 0
	for _, id := range slices.Sorted(maps.Keys(c.producers)) {
		p := c.producers[id]
		if !p.known {
			continue // the producer has only in-flight batches, which are not part of the state
		}
		n++
		b = binary.BigEndian.AppendUint64(b, uint64(id))
		b = binary.BigEndian.AppendUint16(b, uint16(p.epoch))
		b = binary.BigEndian.AppendUint32(b, uint32(p.coordinator))
		b = appendInt64s(b, p.lastTime, p.txnFirst)
		b = append(b, p.n)
		for _, s := range p.batches[:p.n] {
			b = binary.BigEndian.AppendUint32(b, uint32(s.first))
			b = binary.BigEndian.AppendUint32(b, uint32(s.last))
			b = appendInt64s(b, s.offset, s.appendTime)
		}
	}
	binary.BigEndian.PutUint32(b[count:], uint32(n))
	b = binary.BigEndian.AppendUint64(b, uint64(c.txns.floor))
	b = binary.BigEndian.AppendUint32(b, uint32(len(c.txns.aborted)))
	for _, a := range c.txns.aborted {
		b = appendInt64s(b, a.producerID, a.first, a.last, a.stable)
	}
	b = appendInt64s(b, c.purge.horizon, c.purge.pending, c.purge.at)
	b = appendBytes(b, c.machine)
	if version >= 4 {
		b = appendBytes(b, c.shares)
	}
	b = c.sections.appendTo(b)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decode reads the aborted transactions.
func (s *txnState) decode(d *binfields.Reader) error {
	s.floor = d.Int64()
	s.aborted = make([]abortedTxn, d.Count(uint64(d.Uint32()), 32))
	if d.Bad {
		return fmt.Errorf("%w: number of aborted transactions", errBadCheckpoint)
	}
	last := int64(-1)
	for i := range s.aborted {
		a := abortedTxn{d.Int64(), d.Int64(), d.Int64(), d.Int64()}
		if a.last <= last || a.first > a.last {
			return fmt.Errorf("%w: aborted transactions out of order", errBadCheckpoint)
		}
		s.aborted[i], last = a, a.last
	}
	return nil
}

func appendInt64s(b []byte, values ...int64) []byte {
	for _, v := range values {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

func appendBytes(b, v []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(v))), v...)
}

// decodeCheckpoint is the inverse of encode. The result does not alias b.
func decodeCheckpoint(b []byte) (*checkpoint, error) {
	if len(b) < 12+4 || string(b[:8]) != "BALSACKP" {
		return nil, fmt.Errorf("%w: no header", errBadCheckpoint)
	}
	version := binary.BigEndian.Uint32(b[8:])
	if version < 1 || version > 5 {
		return nil, fmt.Errorf("%w: version %d", errBadCheckpoint, version)
	}
	if crc32.Checksum(b[:len(b)-4], castagnoli) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, fmt.Errorf("%w: CRC", errBadCheckpoint)
	}
	d := binfields.Reader{Rest: b[12 : len(b)-4]}
	c := &checkpoint{
		index: d.Uint64(), term: d.Uint64(), next: d.Int64(), logStart: d.Int64(), confIndex: d.Uint64(),
		conf: slices.Clone(d.Bytes(int(d.Uint32()))), producers: map[int64]*producer{},
	}
	for range d.Uint32() {
		id := d.Int64()
		p := newProducer()
		p.known, p.epoch = true, int16(d.Uint16())
		if version > 1 {
			p.coordinator, p.lastTime, p.txnFirst = int32(d.Uint32()), d.Int64(), d.Int64()
		}
		p.n = d.Byte()
		if d.Bad || p.n > rememberedBatches || p.txnFirst < -1 || c.producers[id] != nil {
			return nil, fmt.Errorf("%w: producer %d", errBadCheckpoint, id)
		}
		for i := range p.n {
			p.batches[i] = seqBatch{
				first: int32(d.Uint32()), last: int32(d.Uint32()), offset: d.Int64(), appendTime: d.Int64(),
			}
		}
		c.producers[id] = p
	}
	if version > 1 {
		if err := c.txns.decode(&d); err != nil {
			return nil, err
		}
	}
	if version > 2 {
		c.purge = purge{d.Int64(), d.Int64(), d.Int64()}
	}
	c.txns.open = transactionsOf(c.producers)
	c.machine = slices.Clone(d.Bytes(int(d.Uint32())))
	if version > 3 {
		c.shares = slices.Clone(d.Bytes(int(d.Uint32())))
	}
	if version > 4 {
		if err := c.sections.decode(&d); err != nil {
			return nil, err
		}
	}
	if d.Bad || len(d.Rest) != 0 || (version == 4 && len(c.shares) == 0) {
		return nil, fmt.Errorf("%w: length", errBadCheckpoint)
	}
	if _, err := decodeMirrorState(c.sections[sectionMirror]); err != nil {
		return nil, err
	}
	if len(c.conf) > 0 {
		if _, err := raftconf.Decode(c.conf); err != nil {
			return nil, fmt.Errorf("%w: %w", errBadCheckpoint, err)
		}
	}
	var err error
	if c.tier, err = decodeTierList(c.sections[sectionTier]); err != nil {
		return nil, err
	}
	return c, nil
}

// meta describes the checkpoint as a Raft snapshot.
func (c *checkpoint) meta(id string, size int64) *raft.SnapshotMeta {
	m := &raft.SnapshotMeta{
		Version: 1, ID: id, Index: c.index, Term: c.term, ConfigurationIndex: c.confIndex, Size: size,
	}
	if len(c.conf) > 0 {
		m.Configuration = raft.DecodeConfiguration(c.conf)
	}
	return m
}

func checkpointPath(dir string, index uint64, suffix string) string {
	s := strconv.FormatUint(index, 10)
	return filepath.Join(dir, strings.Repeat("0", 20-len(s))+s+suffix)
}

// listCheckpoints returns the indexes of the files with the suffix, ascending.
func listCheckpoints(fsys vfs.FS, dir, suffix string) ([]uint64, error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list checkpoints: %w", err)
	}
	return checkpointsAmong(entries, suffix), nil
}

// checkpointsAmong returns the indexes of the files with the suffix, ascending.
func checkpointsAmong(files []fs.DirEntry, suffix string) []uint64 {
	var out []uint64
	for _, e := range files {
		name, ok := strings.CutSuffix(e.Name(), suffix)
		if !ok {
			continue
		}
		if i, err := strconv.ParseUint(name, 10, 64); err == nil {
			out = append(out, i)
		}
	}
	slices.Sort(out)
	return out
}

// readCheckpoint reads the checkpoint of an index, and returns it both decoded and as bytes.
func readCheckpoint(fsys vfs.FS, dir string, index uint64, suffix string) (*checkpoint, []byte, error) {
	b, err := vfs.ReadFile(fsys, checkpointPath(dir, index, suffix), maxCheckpoint)
	if err != nil {
		return nil, nil, fmt.Errorf("read checkpoint %d: %w", index, err)
	}
	c, err := decodeCheckpoint(b)
	if err != nil {
		return nil, nil, fmt.Errorf("read checkpoint %d: %w", index, err)
	}
	if c.index != index {
		return nil, nil, fmt.Errorf("read checkpoint %d: %w: it is of index %d", index, errBadCheckpoint, c.index)
	}
	return c, b, nil
}

// writeCheckpoint writes a checkpoint file durably.
func writeCheckpoint(fsys vfs.FS, dir string, index uint64, suffix string, b []byte) error {
	if err := vfs.WriteFile(fsys, dir, checkpointPath(dir, index, suffix), b); err != nil {
		return fmt.Errorf("write checkpoint %d: %w", index, err)
	}
	return nil
}
