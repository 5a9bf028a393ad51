package tiered

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"sort"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote"
)

// An object consists of blocks, a footer and a trailer. All numbers are big-endian.
//
//	each block:
//	        record batches, byte for byte as in the log
//	        the aborted transactions that may have records in the block, in the order of their markers, each:
//	          8 producer ID, 8 first offset, 8 offset of the marker, or 2^63-1 if the marker follows the block
//	footer:
//	     16 topic ID
//	      4 partition
//	      8 first offset
//	      8 offset after the last
//	      4 number of blocks, each:
//	          8 offset after the block, 8 largest timestamp or -1, 4 size of the batches,
//	          4 number of aborted transactions, 4 CRC-32C of the block
//	trailer:
//	      4 size of the footer
//	      4 CRC-32C of the footer
//	      4 version = 1
//	      8 magic "BALSAOBJ"
//
// Each block begins at the offset at which the previous block ends, and has at least one batch. Offsets without a batch
// may occur anywhere, also after the last block. The first batch may begin before the object's first offset.
const (
	formatVersion = 1
	magic         = "BALSAOBJ"
	trailerSize   = 20
	blockInfoSize = 28
	abortedSize   = 24
	maxFooterSize = 1 << 20

	// blockBytes is the usual size of a block, which is the unit of downloads.
	blockBytes = 1 << 20
	// markerLater stands for the offset of a marker that follows the block.
	markerLater = math.MaxInt64
)

// Txn is an aborted transaction.
type Txn struct {
	ProducerID  int64
	FirstOffset int64
}

// abortedTxn is an aborted transaction with the offset of its marker, or markerLater.
type abortedTxn struct {
	Txn
	marker int64
}

// blockInfo describes a block of an object.
type blockInfo struct {
	from, to   int64 // offsets
	maxTime    int64
	pos        int64 // in the object
	batchBytes uint32
	aborted    uint32 // number of aborted transactions
	crc        uint32
}

func (b *blockInfo) size() int64 { return int64(b.batchBytes) + int64(b.aborted)*abortedSize }

// footer lists the blocks of an object.
type footer []blockInfo

// search returns the index of the first block that ends after offset, or len(f).
func (f footer) search(offset int64) int {
	return sort.Search(len(f), func(i int) bool { return f[i].to > offset })
}

// encode returns the footer of the object o with its trailer.
func (f footer) encode(o *Object) []byte {
	b := appendUint32s(append([]byte(nil), o.Origin.Topic[:]...), uint32(o.Origin.Partition))
	b = appendUint32s(appendInt64s(b, o.From, o.StoredTo), uint32(len(f)))
	for _, k := range f {
		b = appendUint32s(appendInt64s(b, k.to, k.maxTime), k.batchBytes, k.aborted, k.crc)
	}
	return append(appendUint32s(b, uint32(len(b)), checksum(b), formatVersion), magic...)
}

// parseFooter verifies and decodes the last o.FooterSize bytes of an object.
func parseFooter(o *Object, b []byte) (footer, error) {
	if len(b) < trailerSize || checksum(b) != o.FooterCRC || string(b[len(b)-len(magic):]) != magic {
		return nil, fmt.Errorf("%w: the footer has a wrong checksum", ErrDamaged)
	}
	if version := binary.BigEndian.Uint32(b[len(b)-len(magic)-4:]); version != formatVersion {
		return nil, fmt.Errorf("the object has the unknown format version %d", version)
	}
	d := binfields.Reader{Rest: b[:len(b)-trailerSize]}
	topic, partition, from, to := d.Bytes(len(o.Origin.Topic)), int32(d.Uint32()), d.Int64(), d.Int64()
	if string(topic) != string(o.Origin.Topic[:]) || partition != o.Origin.Partition || from != o.From ||
		to != o.StoredTo {
		return nil, fmt.Errorf("%w: the footer belongs to another object", ErrDamaged)
	}
	f := make(footer, d.Count(uint64(d.Uint32()), blockInfoSize))
	pos := int64(0)
	for i := range f {
		f[i] = blockInfo{
			from: from, to: d.Int64(), maxTime: d.Int64(), pos: pos,
			batchBytes: d.Uint32(), aborted: d.Uint32(), crc: d.Uint32(),
		}
		if f[i].to <= from || f[i].to > to || f[i].batchBytes < record.HeaderSize || f[i].size() > math.MaxInt32 {
			return nil, fmt.Errorf("%w: the footer's entry %d is invalid", ErrDamaged, i)
		}
		from, pos = f[i].to, pos+f[i].size()
	}
	if d.Bad || len(d.Rest) > 0 || pos+int64(len(b)) != o.Size {
		return nil, fmt.Errorf("%w: the footer has a wrong length", ErrDamaged)
	}
	return f, nil
}

// block is a verified block in memory. It is immutable.
type block struct {
	data    []byte // the batches
	batches []batchEnd
	aborted []abortedTxn
}

// batchEnd is the offset and the position after a batch.
type batchEnd struct {
	offset int64
	pos    int
}

// batchEndSize is the memory that a batchEnd takes.
const batchEndSize = 16

// search returns the index of the first batch that ends after offset, or len(b.batches).
func (b *block) search(offset int64) int {
	return sort.Search(len(b.batches), func(i int) bool { return b.batches[i].offset > offset })
}

// start returns the position of the batch with index i.
func (b *block) start(i int) int {
	if i == 0 {
		return 0
	}
	return b.batches[i-1].pos
}

// appendAborted encodes the aborted transactions of a block.
func appendAborted(b []byte, aborted []abortedTxn) []byte {
	for _, a := range aborted {
		b = appendInt64s(b, a.ProducerID, a.FirstOffset, a.marker)
	}
	return b
}

// parseBlock verifies and decodes a block (rule T1). The result aliases b.
func parseBlock(info *blockInfo, b []byte) (*block, error) {
	if int64(len(b)) != info.size() || checksum(b) != info.crc {
		return nil, fmt.Errorf("%w: the block at position %d has a wrong checksum", ErrDamaged, info.pos)
	}
	k := &block{data: b[:info.batchBytes], aborted: make([]abortedTxn, info.aborted)}
	end := batchEnd{offset: info.from}
	for end.pos < len(k.data) {
		batch := record.Batch(k.data[end.pos:])
		if len(batch) < record.HeaderSize || batch.Size() < record.HeaderSize || batch.Size() > len(batch) ||
			batch.NextOffset() <= end.offset || batch.NextOffset() > info.to {
			return nil, fmt.Errorf("%w: there is no valid batch at position %d", ErrDamaged, info.pos+int64(end.pos))
		}
		end = batchEnd{batch.NextOffset(), end.pos + batch.Size()}
		k.batches = append(k.batches, end)
	}
	d := binfields.Reader{Rest: b[info.batchBytes:]}
	for i := range k.aborted {
		k.aborted[i] = abortedTxn{Txn{d.Int64(), d.Int64()}, d.Int64()}
	}
	return k, nil
}

func downloadFooter(ctx context.Context, store remote.Store, o *Object) (footer, error) {
	b, err := download(ctx, store, o, o.Size-int64(o.FooterSize), int64(o.FooterSize))
	if err != nil {
		return nil, err
	}
	return parseFooter(o, b)
}

func downloadBlock(ctx context.Context, store remote.Store, o *Object, info *blockInfo) (*block, error) {
	b, err := download(ctx, store, o, info.pos, info.size())
	if err != nil {
		return nil, err
	}
	return parseBlock(info, b)
}

func download(ctx context.Context, store remote.Store, o *Object, pos, size int64) ([]byte, error) {
	b := make([]byte, size)
	err := store.Get(ctx, o.Key(), pos, b)
	if remote.AboutObject(err) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return b, err
}

// Verify downloads a whole object, one block at a time, and checks it against its list entry. The error wraps
// ErrDamaged unless the store has failed.
func Verify(ctx context.Context, store remote.Store, o *Object) error {
	f, err := downloadFooter(ctx, store, o)
	for i := 0; err == nil && i < len(f); i++ {
		_, err = downloadBlock(ctx, store, o, &f[i])
	}
	return err
}
