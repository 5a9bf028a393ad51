package record

import (
	"fmt"
	"time"
)

// ValidateOptions specify what a leader accepts from a client.
type ValidateOptions struct {
	Now int64 // Unix ms
	// LogAppendTime means that the broker sets the timestamps, so the client's timestamps are not checked.
	LogAppendTime bool
	// BeforeMax and AfterMax limit how far a timestamp may be before and after Now. A value <= 0 means no limit.
	BeforeMax, AfterMax time.Duration
	// Compacted requires records to have a key, and to be small enough for compaction (Limits.MaxRecordBytes).
	Compacted bool
	// MaxBytes limits the batch (max.message.bytes). 0 means no limit.
	MaxBytes int
	// MaxRecordBytes limits the decompressed size of a record in a compressed batch (max.decompressed.message.bytes). 0
	// means no limit.
	MaxRecordBytes int
	// NoZstd means that the client's protocol version predates zstd.
	NoZstd bool
	// Limits apply while the records are read. Limits.MaxRecordBytes matters only with Compacted, because validation
	// never buffers a large record.
	Limits Limits
	// FirstHeader is an optional header name to look for. See Info.HasFirstHeader.
	FirstHeader string
	// Visit, if set, is called with each record while a decoder is in use, so it must not block. Of a large compressed
	// record, it receives only the first ExcerptBytes of the key, of the value, and of the last header with each of the
	// names in VisitHeaders.
	Visit        func(*Record)
	VisitHeaders []string
}

// Info is what Validate found in a batch.
type Info struct {
	// MaxTimestamp is the largest timestamp of the records. If the header differs, correct it with SetMaxTimestamp.
	MaxTimestamp int64
	// HasFirstHeader says that the first header of some record has the name ValidateOptions.FirstHeader.
	HasFirstHeader bool
}

// Fault describes an invalid record.
type Fault struct {
	Index   int32 // the record's position in the batch
	Message string
}

// maxFaults limits how many faults are listed. One is enough to reject the whole batch.
const maxFaults = 64

// InvalidError rejects a batch because of some of its records. It wraps ErrInvalid or ErrTimestamp.
type InvalidError struct {
	Err    error
	Faults []Fault
}

func (e *InvalidError) Error() string {
	return fmt.Sprintf("%v: record %d: %s", e.Err, e.Faults[0].Index, e.Faults[0].Message)
}

func (e *InvalidError) Unwrap() error { return e.Err }

// Validate runs all checks on a client's batch that do not depend on the log. b must have passed Check, and is not
// modified. Decompression uses bounded memory. Errors wrap ErrInvalid, ErrTimestamp, ErrTooLarge or ErrCodec.
func Validate(b Batch, o *ValidateOptions) (Info, error) {
	if o.MaxBytes > 0 && len(b) > o.MaxBytes {
		return Info{}, fmt.Errorf("%w: a batch of %d bytes, the topic accepts at most %d",
			ErrTooLarge, len(b), o.MaxBytes)
	}
	if b.Control() {
		return Info{}, fmt.Errorf("%w: clients do not write control batches", ErrInvalid)
	}
	if b.LogAppendTime() {
		return Info{}, fmt.Errorf("%w: clients do not write batches with log append time", ErrTimestamp)
	}
	if b.Count() < 1 || int64(b.Count()) != int64(b.LastOffsetDelta())+1 {
		return Info{}, fmt.Errorf("%w: %d records up to offset delta %d", ErrInvalid, b.Count(), b.LastOffsetDelta())
	}
	if b.Codec() == CodecZstd && o.NoZstd {
		return Info{}, fmt.Errorf("%w: zstd needs a newer protocol version", ErrCodec)
	}
	if b.Codec() == CodecLZ4 {
		if err := checkLZ4(b.Records()); err != nil {
			return Info{}, err
		}
	}
	if id := b.ProducerID(); id >= 0 && (b.ProducerEpoch() < 0 || b.BaseSequence() < 0) {
		return Info{}, fmt.Errorf("%w: producer %d with epoch %d and sequence %d", ErrInvalid, id, b.ProducerEpoch(), b.BaseSequence())
	} else if id < 0 && b.Transactional() {
		return Info{}, fmt.Errorf("%w: transactional without a producer id", ErrInvalid)
	}

	v := validator{base: b.BaseTimestamp(), max: -1, compacted: o.Compacted, visit: o.Visit}
	if !o.LogAppendTime {
		v.after = o.Now + o.AfterMax.Milliseconds()
		v.checkAfter = o.AfterMax > 0 && v.after > o.Now
		v.before = o.Now - o.BeforeMax.Milliseconds()
		v.checkBefore = o.BeforeMax > 0 && v.before > 0
	}
	w := walker{batch: b, limits: o.Limits.orDefault(), bound: o.Compacted, varint: javaVarint, sought: o.FirstHeader}
	if b.Codec() != CodecNone {
		w.most = int64(o.MaxRecordBytes)
		w.excerpts, w.kept = o.Visit != nil, o.VisitHeaders
	}
	if err := w.run(v.record); err != nil {
		return Info{}, err
	}
	if len(v.faults) > 0 {
		return Info{}, &InvalidError{Err: v.err, Faults: v.faults}
	}
	return Info{MaxTimestamp: v.max, HasFirstHeader: w.found}, nil
}

type validator struct {
	base, max               int64
	before, after           int64
	checkBefore, checkAfter bool
	compacted               bool
	visit                   func(*Record)
	next                    int32
	err                     error
	faults                  []Fault
}

func (v *validator) record(r *Record) bool {
	i := v.next
	v.next++
	if r.OffsetDelta != i {
		v.fault(ErrInvalid, i, "offset delta is not the record's place in the batch")
	}
	ts := v.base + r.TimestampDelta
	v.max = max(v.max, ts)
	if ts != -1 { // -1 means no timestamp
		if v.checkAfter && ts > v.after {
			v.fault(ErrTimestamp, i, "timestamp is too far in the future (message.timestamp.after.max.ms)")
		} else if v.checkBefore && ts < v.before {
			v.fault(ErrTimestamp, i, "timestamp is too far in the past (message.timestamp.before.max.ms)")
		}
	}
	if v.compacted && r.Key == nil {
		v.fault(ErrInvalid, i, "compacted topic cannot accept message without key")
	}
	if v.visit != nil {
		v.visit(r)
	}
	return len(v.faults) < maxFaults
}

func (v *validator) fault(err error, i int32, msg string) {
	// INVALID_RECORD takes precedence over INVALID_TIMESTAMP, so that the client does not retry with other timestamps.
	if v.err == nil || err == ErrInvalid { //nolint:errorlint // our own bare value
		v.err = err
	}
	v.faults = append(v.faults, Fault{Index: i, Message: msg})
}
