package segment

import (
	"fmt"
	"math"

	"github.com/balsa-broker/balsa/protocol/record"
)

// batchReadStep limits one read of ReadBatches, so that other frames cannot make its buffer much larger than its
// result.
const batchReadStep = 1 << 20

// ReadBatches appends a verified copy of batches to buf, beginning with the batch that contains offset. It omits other
// frames, and batches without records. It stops at the offset end, which must be a frame boundary in the same segment,
// or when it has appended at least three quarters of maxBytes. The result next is the offset at which it stopped.
func (l *Log) ReadBatches(buf []byte, offset, end int64, maxBytes int) (out []byte, next int64, err error) {
	at := len(buf)
	err = l.withRetry(func(gen uint64) error {
		out, next = buf[:at], offset
		c, err := l.locateOffset(offset)
		for err == nil && next < end && len(out)-at < maxBytes-maxBytes/4 {
			out, c, err = l.appendBatches(out, c, end, min(maxBytes-(len(out)-at), batchReadStep))
			next = max(next, c.offset)
		}
		if err == nil && c.s != nil {
			l.view.hint(c, gen)
		}
		return err
	})
	if err != nil {
		return buf[:at], offset, err
	}
	return out, next, nil
}

// appendBatches reads at least one frame at the cursor c, and appends the batches among the frames to buf. It returns
// the cursor after the frames.
func (l *Log) appendBatches(buf []byte, c cursor, end int64, maxBytes int) (_ []byte, to cursor, err error) {
	if c.s != nil {
		if to, err = l.reach(c, math.MaxUint64, end, maxBytes, true); err != nil {
			return buf, c, err
		}
	}
	if to.pos <= c.pos {
		return buf, c, fmt.Errorf("%w: no frame of the segment ends at offset %d", ErrNotFound, end)
	}
	kept := len(buf)
	buf, n, err := l.ReadFrames(buf, c.index, to.index-1, int(to.pos-c.pos))
	if err == nil && c.index+uint64(n) != to.index {
		err = errGone // compaction has replaced the segment
	}
	if err != nil {
		return buf, c, err
	}
	for pos := kept; pos < len(buf); {
		frame := record.Batch(buf[pos:]) // every frame has a batch's length and magic fields
		size := frame.Size()
		if frame.Magic() == 2 && size > record.HeaderSize {
			if kept < pos {
				copy(buf[kept:], frame[:size])
			}
			kept += size
		}
		pos += size
	}
	return buf[:kept], to, nil
}
