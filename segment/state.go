package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// The file `state` describes the log up to some durable entry, so that Open need not read that part. It is replaced
// atomically at each roll, on a clean close, before truncating anything that it covers, and when the log start moves.
// Without it, Open reads the whole log. Integers are big endian:
//
//	offset size field
//	     0    8 "BALSASTA"
//	     8    4 format version = 2, or 3 if the reserved runs omit commands (Options.ManyCommands)
//	    12    4 flags: 1 closed cleanly, 2 a reset is in progress (the files must be deleted), 4 appends are
//	          acknowledged before they are synced (Config.Fsync was off)
//	    16    8 log start offset
//	    24    8 index of the first entry
//	    32    8 term of the entry before it
//	    40    8 next index   ) the end of the covered part
//	    48    8 next offset  )
//	    56    8 term of the last entry
//	    64    4 length of the boot id, then the boot id
//	       4+.. segments:       base offset, first index, previous term, id, created, size, next offset,
//	                            next index, max timestamp, its offset, index records, header size (8 each)
//	       4+.. terms:          term, first index, start offset (8 each)
//	       4+.. reserved runs:  first index (8), count (4), type (1)
//	       4+.. configurations: index (8), length (4), payload
//	          from version 2 on: 8 offset below which the log is compacted, 8 end of the last compaction, 8 its horizon,
//	          8 number of tombstones and markers that it kept
//	          4 CRC-32C of all before
//
// The last segment may be longer than its recorded size. Recovery starts at that size.
const (
	stateMagic   = "BALSASTA"
	stateVersion = 2
	stateSparse  = 3 // used only in data directories that older releases refuse to open
	maxState     = 256 << 20

	stateClean     = 1
	stateResetting = 2
	stateUnsynced  = 4
)

type termStart struct {
	term   uint64
	index  uint64 // the term's first entry
	offset int64  // the offset of the next record at that entry
}

// run is a sequence of adjacent entries of the same type, other than Batch.
type run struct {
	first uint64
	n     uint32
	typ   Type
}

type configEntry struct {
	index   uint64
	payload []byte
}

type state struct {
	flags       uint32
	startOffset int64
	firstIndex  uint64
	prevTerm    uint64
	nextIndex   uint64
	nextOffset  int64
	lastTerm    uint64
	boot        string
	segs        []segInfo
	terms       []termStart
	runs        []run
	noCommands  bool // the field runs omits commands
	configs     []configEntry
	cleaned     Cleaned
}

func (s *state) encode() []byte {
	b := make([]byte, 0, 128+96*len(s.segs)+24*len(s.terms)+13*len(s.runs))
	u32 := func(v int) { b = binary.BigEndian.AppendUint32(b, uint32(v)) }
	u64 := func(v uint64) { b = binary.BigEndian.AppendUint64(b, v) }
	i64 := func(v int64) { u64(uint64(v)) }
	b = append(b, stateMagic...)
	if s.noCommands {
		u32(stateSparse)
	} else {
		u32(stateVersion)
	}
	u32(int(s.flags))
	i64(s.startOffset)
	u64(s.firstIndex)
	u64(s.prevTerm)
	u64(s.nextIndex)
	i64(s.nextOffset)
	u64(s.lastTerm)
	u32(len(s.boot))
	b = append(b, s.boot...)
	u32(len(s.segs))
	for _, g := range s.segs {
		i64(g.baseOffset)
		u64(g.firstIndex)
		u64(g.prevTerm)
		u64(g.id)
		i64(g.created)
		i64(g.size)
		i64(g.nextOffset)
		u64(g.nextIndex)
		i64(g.maxTS)
		i64(g.maxTSOffset)
		u64(uint64(g.indexRecs))
		i64(g.headerSize)
	}
	u32(len(s.terms))
	for _, t := range s.terms {
		u64(t.term)
		u64(t.index)
		i64(t.offset)
	}
	u32(len(s.runs))
	for _, r := range s.runs {
		u64(r.first)
		u32(int(r.n))
		b = append(b, byte(r.typ))
	}
	u32(len(s.configs))
	for _, c := range s.configs {
		u64(c.index)
		u32(len(c.payload))
		b = append(b, c.payload...)
	}
	i64(s.cleaned.Offset)
	i64(s.cleaned.End)
	i64(s.cleaned.Horizon)
	i64(s.cleaned.Left)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeState(b []byte) (*state, error) {
	if len(b) < 72 || string(b[:8]) != stateMagic {
		return nil, errors.New("not a state file")
	}
	n := len(b) - 4
	if crc32.Checksum(b[:n], castagnoli) != binary.BigEndian.Uint32(b[n:]) {
		return nil, errors.New("CRC")
	}
	version := binary.BigEndian.Uint32(b[8:])
	if version < 1 || version > stateSparse {
		return nil, fmt.Errorf("format version %d; this program knows %d", version, stateSparse)
	}
	d := binfields.Reader{Rest: b[12:n]}
	s := &state{
		flags:       d.Uint32(),
		startOffset: d.Int64(),
		firstIndex:  d.Uint64(),
		prevTerm:    d.Uint64(),
		nextIndex:   d.Uint64(),
		nextOffset:  d.Int64(),
		lastTerm:    d.Uint64(),
		noCommands:  version == stateSparse,
	}
	s.boot = string(d.Bytes(int(d.Uint32())))
	for range d.Count(uint64(d.Uint32()), 96) {
		s.segs = append(s.segs, segInfo{
			baseOffset: d.Int64(), firstIndex: d.Uint64(), prevTerm: d.Uint64(), id: d.Uint64(), created: d.Int64(), size: d.Int64(),
			nextOffset: d.Int64(), nextIndex: d.Uint64(), maxTS: d.Int64(), maxTSOffset: d.Int64(), indexRecs: int(d.Int64()),
			headerSize: d.Int64(),
		})
	}
	for range d.Count(uint64(d.Uint32()), 24) {
		s.terms = append(s.terms, termStart{term: d.Uint64(), index: d.Uint64(), offset: d.Int64()})
	}
	for range d.Count(uint64(d.Uint32()), 13) {
		s.runs = append(s.runs, run{first: d.Uint64(), n: d.Uint32(), typ: Type(d.Byte())})
	}
	for range d.Count(uint64(d.Uint32()), 12) {
		c := configEntry{index: d.Uint64()}
		c.payload = append([]byte{}, d.Bytes(int(d.Uint32()))...)
		s.configs = append(s.configs, c)
	}
	if version >= 2 {
		s.cleaned = Cleaned{Offset: d.Int64(), End: d.Int64(), Horizon: d.Int64(), Left: d.Int64()}
	}
	if d.Bad || len(d.Rest) != 0 {
		return nil, errors.New("lengths do not add up")
	}
	return s, nil
}
