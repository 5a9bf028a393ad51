package record

import (
	"bytes"
	"math"
)

// Filter returns b with only the records for which the function keep returns true, and the number of these records. b
// must have passed Validate. The records keep their offsets and timestamps, and the batch keeps its offset range,
// producer and codec. Its count, max timestamp, length and CRC are updated.
//
// If all records are kept, the result is b itself. If no record is kept, the result is Emptied(b).
func Filter(b Batch, limits Limits, keep func(*Record) bool) (out Batch, kept int, err error) {
	stay := make([]bool, 0, b.Count())
	latest := int64(-1)
	err = ForEach(b, limits, func(r *Record) bool {
		ok := keep(r)
		stay = append(stay, ok)
		if ok {
			kept++
			latest = max(latest, r.Timestamp)
		}
		return true
	})
	switch {
	case err != nil:
		return nil, 0, err
	case kept == len(stay):
		return b, kept, nil
	case kept == 0:
		return Emptied(b), 0, nil
	}
	buf := bytes.NewBuffer(make([]byte, 0, len(b)))
	buf.Write(b[:HeaderSize])
	enc, err := openEncoder(b.Codec(), 0, buf)
	if err != nil {
		return nil, 0, err
	}
	defer enc.release()
	w := walker{batch: b, limits: limits.orDefault(), whole: true, varint: anyVarint}
	i := 0
	werr := error(nil)
	err = w.run(func(*Record) bool {
		if stay[i] {
			_, werr = enc.Write(w.raw)
		}
		i++
		return werr == nil
	})
	if err == nil {
		err = werr
	}
	if err == nil {
		err = enc.Close()
	}
	if err != nil {
		return nil, 0, err
	}
	if buf.Len() > math.MaxInt32 {
		return nil, 0, ErrTooLarge
	}
	out = Batch(buf.Bytes())
	out.setMaxTimestamp(latest)
	out.reseal(b.Codec(), int32(kept))
	return out, kept, nil
}

// Emptied returns the header of b as an uncompressed batch without records. It keeps the offset range, the producer and
// the timestamps, because the producer state is rebuilt from them.
func Emptied(b Batch) Batch {
	out := Batch(append(make([]byte, 0, HeaderSize), b[:HeaderSize]...))
	out.reseal(CodecNone, 0)
	return out
}
