package reader

import (
	"fmt"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// maxReadAhead limits a read of several batches.
const maxReadAhead = 128 << 10

// batchLog is the part of partition.Partition that batches needs.
type batchLog interface {
	ReadBatches(offset, end int64, maxBytes int, buf []byte) ([]byte, error)
}

// batches reads the batches of a log in order. Finding a small batch costs more than copying it, so the reads grow for
// as long as all their batches are used. The first read takes only one batch.
type batches struct {
	buf   []byte // the result of the last read
	ahead []byte // the end of buf that is not returned yet
}

// reset forgets the last read, and keeps its memory.
func (x *batches) reset() { x.buf, x.ahead = x.buf[:0], nil }

// read is like partition.Partition.ReadBatch. The batch is valid until the next call.
func (x *batches) read(log batchLog, offset, end int64) (record.Batch, error) {
	if len(x.ahead) > 0 {
		// Since the read, a rebuild may have filled a gap, and compaction may have forgotten an aborted transaction.
		if b, ok := x.cut(); ok && b.BaseOffset() == offset && !b.Transactional() {
			return b, nil
		}
		x.reset()
	}
	data, err := log.ReadBatches(offset, end, min(1+3*len(x.buf), maxReadAhead), x.buf)
	if err != nil {
		return nil, err
	}
	x.buf, x.ahead = data, data
	b, ok := x.cut()
	if !ok {
		return nil, fmt.Errorf("%w: the batch at offset %d has a wrong length", partition.ErrCorrupt, offset)
	}
	return b, nil
}

// cut removes the first batch from x.ahead. It returns false if the batch's length is impossible.
func (x *batches) cut() (record.Batch, bool) {
	b := record.Batch(x.ahead)
	if len(b) < record.HeaderSize || b.Size() < record.HeaderSize || b.Size() > len(b) {
		return nil, false
	}
	x.ahead = x.ahead[b.Size():]
	return b[:b.Size()], true
}
