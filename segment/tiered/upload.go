package tiered

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote"
)

// maxObjectBytes limits the duration of an upload. A larger segment becomes several objects.
const maxObjectBytes = 256 << 20

// Source provides the records for an object. They must not change, and all their transactions must have ended.
type Source interface {
	// ReadBatches appends verified batches to buf, beginning with the batch that contains offset. It stops at the
	// offset end, or when it has appended about maxBytes. The result next is the offset at which it stopped, and is
	// greater than offset.
	ReadBatches(buf []byte, offset, end int64, maxBytes int) (out []byte, next int64, err error)
	// Aborted returns the aborted transactions with records in [from, to), in the order of their markers. It may also
	// return transactions that began before that range and end after its start.
	Aborted(from, to int64) ([]Txn, error)
}

// Upload is an object that is ready to be stored. It holds no records in memory, but reads them again from its source.
type Upload struct {
	Object Object

	source  Source
	blocks  footer
	aborted [][]abortedTxn // for each block
	footer  []byte
}

// Prepare reads the offsets [from, to) of a source, and computes the layout and the checksums of their object. If they
// are too many for one object, Object.To is less than the argument to. The argument created becomes Object.Created.
func Prepare(ctx context.Context, source Source, origin Origin, from, to, created int64) (*Upload, error) {
	return prepare(ctx, source, origin, from, to, created, maxObjectBytes)
}

// Rebuild prepares a replacement for a lost object, with its offsets from the given one on. The result equals the lost
// object, and so has its name, if it has the same origin and content. That depends on where the source's segments end.
func Rebuild(ctx context.Context, source Source, origin Origin, lost *Object, from int64) (*Upload, error) {
	u, err := prepare(ctx, source, origin, from, lost.To, lost.Created, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	renamed := u.Object
	if renamed.Random = lost.Random; renamed == *lost {
		u.Object = renamed
	}
	return u, nil
}

func prepare(ctx context.Context, source Source, origin Origin, from, to, created, maxBytes int64) (*Upload, error) {
	u := &Upload{source: source, Object: Object{
		Origin: origin, Random: remote.Random(), From: from, To: from, MaxTime: -1, Created: created,
		FirstEpoch: -1, LastEpoch: -1,
	}}
	o := &u.Object
	var buf []byte
	for o.To < to && o.Size < maxBytes {
		err := ctx.Err()
		if err == nil {
			buf, err = u.addBlock(buf[:0], to)
		}
		if err != nil {
			return nil, err
		}
	}
	o.StoredTo = o.To
	u.footer = u.blocks.encode(o)
	o.Size += int64(len(u.footer))
	o.FooterSize, o.FooterCRC = uint32(len(u.footer)), checksum(u.footer)
	if !o.valid() {
		return nil, fmt.Errorf("%w: offsets %d to %d of cluster %q", errBadList, from, to, origin.Cluster)
	}
	return u, nil
}

// addBlock extends the object by the next batches below the offset end. It returns its buffer for reuse.
func (u *Upload) addBlock(buf []byte, end int64) (_ []byte, err error) {
	o := &u.Object
	info := blockInfo{from: o.To, maxTime: -1, pos: o.Size}
	if buf, info.to, err = u.source.ReadBatches(buf, info.from, end, blockBytes); err != nil {
		return nil, err
	}
	if len(buf) == 0 {
		o.To = info.to
		return buf, nil
	}
	txns, err := u.source.Aborted(info.from, info.to)
	if err != nil {
		return nil, err
	}
	aborted := make([]abortedTxn, len(txns))
	unended := map[int64][]int{} // the indexes of each producer's transactions whose markers have not been seen
	for i, t := range txns {
		aborted[i] = abortedTxn{t, markerLater}
		unended[t.ProducerID] = append(unended[t.ProducerID], i)
	}
	for rest := buf; len(rest) > 0; rest = rest[record.Batch(rest).Size():] {
		b := record.Batch(rest)
		info.maxTime = max(info.maxTime, b.MaxTimestamp())
		if o.FirstEpoch < 0 {
			o.FirstEpoch = b.LeaderEpoch()
		}
		o.LastEpoch = b.LeaderEpoch()
		if !b.Control() {
			continue
		}
		_, isMarker := record.ParseEndTxn(b[:b.Size()])
		if list := unended[b.ProducerID()]; isMarker && len(list) > 0 && txns[list[0]].FirstOffset <= b.BaseOffset() {
			aborted[list[0]].marker, unended[b.ProducerID()] = b.BaseOffset(), list[1:]
		}
	}
	info.batchBytes, info.aborted = uint32(len(buf)), uint32(len(aborted))
	buf = appendAborted(buf, aborted)
	info.crc = checksum(buf)
	u.blocks, u.aborted = append(u.blocks, info), append(u.aborted, aborted)
	o.To, o.Size, o.MaxTime = info.to, o.Size+info.size(), max(o.MaxTime, info.maxTime)
	return buf, nil
}

// Body returns the object's content.
func (u *Upload) Body() remote.Body {
	return remote.Body{Size: u.Object.Size, Open: func() io.Reader { return &uploadReader{u: u} }}
}

// uploadReader produces an object one block at a time.
type uploadReader struct {
	u      *Upload
	next   int // the index of the next block; the footer follows the last block
	buf    []byte
	unread []byte
}

func (r *uploadReader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		switch {
		case r.next > len(r.u.blocks):
			return 0, io.EOF
		case r.next == len(r.u.blocks):
			r.unread = r.u.footer
		default:
			if err := r.readBlock(); err != nil {
				return 0, err
			}
		}
		r.next++
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// readBlock reads the next block again, and checks that the bytes are those that the footer describes (rule T1).
func (r *uploadReader) readBlock() error {
	info := &r.u.blocks[r.next]
	buf := slices.Grow(r.buf[:0], int(info.size()))
	buf, _, err := r.u.source.ReadBatches(buf, info.from, info.to, math.MaxInt32)
	if err != nil {
		return err
	}
	buf = appendAborted(buf, r.u.aborted[r.next])
	if int64(len(buf)) != info.size() || checksum(buf) != info.crc {
		return fmt.Errorf("the offsets %d to %d have changed during their upload", info.from, info.to-1)
	}
	r.buf, r.unread = buf, buf
	return nil
}
