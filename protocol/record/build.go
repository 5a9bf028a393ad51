package record

import (
	"bytes"
	"encoding/binary"
)

// Builder builds a batch, for tests, the command line and the broker's own records. The zero value builds an
// uncompressed batch without a producer.
type Builder struct {
	Codec         int8
	Level         int
	Transactional bool
	// The producer fields are used only with HasProducer. Otherwise the batch has -1 in them.
	HasProducer   bool
	ProducerID    int64
	ProducerEpoch int16
	BaseSequence  int32

	control bool
	n       int32
	base    int64
	max     int64
	recs    []byte
	scratch []byte
}

// Add appends a record, copying the slices. A nil key or value is null.
func (b *Builder) Add(timestamp int64, key, value []byte, headers ...Header) {
	if b.n == 0 {
		b.base, b.max = timestamp, timestamp
	}
	b.max = max(b.max, timestamp)
	r := append(b.scratch[:0], 0)
	r = binary.AppendVarint(r, timestamp-b.base)
	r = binary.AppendVarint(r, int64(b.n))
	r = appendBytes(r, key)
	r = appendBytes(r, value)
	r = binary.AppendVarint(r, int64(len(headers)))
	for _, h := range headers {
		r = binary.AppendVarint(r, int64(len(h.Key)))
		r = append(r, h.Key...)
		r = appendBytes(r, h.Value)
	}
	b.scratch = r
	b.recs = binary.AppendVarint(b.recs, int64(len(r)))
	b.recs = append(b.recs, r...)
	b.n++
}

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

// Len is the number of records added, Bytes their size before compression.
func (b *Builder) Len() int   { return int(b.n) }
func (b *Builder) Bytes() int { return len(b.recs) }

// Build returns the batch in a new buffer, with base offset 0 and leader epoch -1, and resets the builder.
func (b *Builder) Build() Batch {
	out := bytes.NewBuffer(make([]byte, 0, HeaderSize+len(b.recs)))
	out.Write(make([]byte, HeaderSize))
	codec := b.Codec
	if codec == CodecNone {
		out.Write(b.recs)
	} else {
		enc, err := openEncoder(codec, b.Level, out)
		if err == nil {
			if _, err = enc.Write(b.recs); err == nil {
				err = enc.Close()
			}
			enc.release()
		}
		if err != nil {
			panic("record: Builder with a codec or level that does not exist: " + err.Error())
		}
	}
	h := Batch(out.Bytes())
	attrs := int16(codec)
	if b.Transactional {
		attrs |= 16
	}
	if b.control {
		attrs |= 32
	}
	id, epoch, seq := int64(-1), int16(-1), int32(-1)
	if b.HasProducer {
		id, epoch, seq = b.ProducerID, b.ProducerEpoch, b.BaseSequence
	}
	h.Seal(attrs, b.n, b.base, b.max, id, epoch, seq)
	b.recs, b.n = b.recs[:0], 0
	return h
}

// Seal writes the header into the first HeaderSize bytes of b. The records must already follow these bytes. The
// partition sets the base offset and leader epoch later. Timestamps are in milliseconds, and the records hold deltas
// from the base timestamp. For a batch without a producer, pass -1 as the producer ID, epoch and sequence.
func (b Batch) Seal(attributes int16, count int32, base, latest int64, producerID int64, producerEpoch int16, sequence int32) {
	b.SetBaseOffset(0)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-Overhead))
	b.SetLeaderEpoch(-1)
	b[16] = 2
	b.setAttributes(attributes)
	binary.BigEndian.PutUint32(b[23:], uint32(count-1))
	binary.BigEndian.PutUint64(b[27:], uint64(base))
	b.setMaxTimestamp(latest)
	b.setProducer(producerID, producerEpoch, sequence)
	binary.BigEndian.PutUint32(b[57:], uint32(count))
	b.StampCRC()
}

func (b Batch) setProducer(id int64, epoch int16, seq int32) {
	binary.BigEndian.PutUint64(b[43:], uint64(id))
	binary.BigEndian.PutUint16(b[51:], uint16(epoch))
	binary.BigEndian.PutUint32(b[53:], uint32(seq))
}

// BuildEmpty builds a batch that spans a number of offsets, but has no records.
func BuildEmpty(offsets int32) Batch {
	b := make(Batch, HeaderSize)
	b.Seal(0, offsets, -1, -1, -1, -1, -1)
	binary.BigEndian.PutUint32(b[57:], 0)
	b.StampCRC()
	return b
}

// BuildFiller builds a control batch that has no effect, for a segment that needs a record. Kafka does not define its
// control type, -1, so clients skip it.
func BuildFiller(timestamp int64) Batch {
	b := Builder{control: true}
	b.Add(timestamp, []byte{0, 0, 0xff, 0xff}, nil)
	return b.Build()
}

// BuildControl builds the control batch that ends a transaction. See ParseEndTxn for the format.
func BuildControl(producerID int64, producerEpoch int16, timestamp int64, commit bool, coordinatorEpoch int32) Batch {
	b := Builder{HasProducer: true, ProducerID: producerID, ProducerEpoch: producerEpoch, BaseSequence: -1, Transactional: true, control: true}
	key := []byte{0, 0, 0, 0}
	if commit {
		key[3] = 1
	}
	value := binary.BigEndian.AppendUint32([]byte{0, 0}, uint32(coordinatorEpoch))
	b.Add(timestamp, key, value)
	return b.Build()
}
