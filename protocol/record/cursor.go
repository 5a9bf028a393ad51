package record

import "fmt"

// Cursor reads the records of a batch one at a time. Unlike ForEach, it can be put aside and continued later. The zero
// value has no records.
type Cursor struct {
	rest []byte // the encoded records that are not read yet
	end  int64

	baseOffset, baseTimestamp int64
	logAppendTime             bool
}

// NewCursor returns a cursor over the records of b from an offset on. b must have passed Check. A cursor over an
// uncompressed batch aliases b. Of a compressed batch, it holds a copy of the next records, up to about maxBytes.
func NewCursor(b Batch, from int64, maxBytes int) (Cursor, error) {
	c := Cursor{end: b.NextOffset(), baseOffset: b.BaseOffset(), baseTimestamp: b.BaseTimestamp()}
	if b.LogAppendTime() {
		c.logAppendTime, c.baseTimestamp = true, b.MaxTimestamp()
	}
	if b.Codec() == CodecNone {
		c.rest = b.Records()
		return c, c.skipTo(from)
	}
	w := walker{batch: b, limits: Limits{}.orDefault(), whole: true, varint: anyVarint}
	err := w.run(func(r *Record) bool {
		offset := c.baseOffset + int64(r.OffsetDelta)
		if len(c.rest) >= maxBytes {
			c.end = offset
			return false
		}
		if offset >= from {
			c.rest = append(c.rest, w.raw...)
		}
		return true
	})
	return c, err
}

func (c *Cursor) skipTo(offset int64) error {
	var r Record
	for offset > c.baseOffset {
		before := c.rest
		ok, err := c.Next(&r)
		if !ok {
			return err
		}
		if r.Offset >= offset {
			c.rest = before
			break
		}
	}
	return nil
}

// Next reads the next record, which aliases the cursor's memory. It returns false at the end, and after an error.
func (c *Cursor) Next(r *Record) (bool, error) {
	if len(c.rest) == 0 {
		return false, nil
	}
	v, n := uvarint(c.rest, anyVarint)
	size := unzigzag(v)
	if n <= 0 || size < 0 || size > int64(len(c.rest)-n) || !parseRecord(c.rest[n:n+int(size)], r, anyVarint) {
		return false, fmt.Errorf("%w: a record of the batch at offset %d is malformed", ErrInvalid, c.baseOffset)
	}
	c.rest = c.rest[n+int(size):]
	r.Offset, r.Timestamp = c.baseOffset+int64(r.OffsetDelta), c.baseTimestamp
	if !c.logAppendTime {
		r.Timestamp += r.TimestampDelta
	}
	return true, nil
}

// Len returns the size of the records that are not read yet.
func (c *Cursor) Len() int { return len(c.rest) }

// End returns the offset at which to continue when the cursor has no more records.
func (c *Cursor) End() int64 { return c.end }
