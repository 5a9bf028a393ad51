package record

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
)

// Rewrite returns a copy of b with its records compressed by codec at level (0: the codec's default). The records and
// the other header fields are unchanged. b must have passed Validate. If the recompressed records exceed
// limits.MaxRecordBytes, Rewrite stops there and returns ErrTooLarge.
func Rewrite(b Batch, codec int8, level int, limits Limits) (Batch, error) {
	if codec == b.Codec() {
		return bytes.Clone(b), nil
	}
	limits = limits.orDefault()

	// Wait for the encoder first, so that a waiting caller holds neither a decoder nor a buffer.
	bounded := &boundedWriter{max: HeaderSize + limits.MaxRecordBytes}
	enc, err := openEncoder(codec, level, bounded)
	if err != nil {
		return nil, err
	}
	defer enc.release()
	src, err := enc.decompress(b)
	if err != nil {
		return nil, err
	}

	// Stream the records from one codec into the other.
	out := bytes.NewBuffer(make([]byte, 0, len(b)))
	out.Write(b[:HeaderSize])
	bounded.out = out
	n, err := io.Copy(enc, io.LimitReader(src, limits.MaxDecompressedBytes+1))
	if err != nil {
		return nil, decodeError(err)
	}
	if n > limits.MaxDecompressedBytes {
		return nil, fmt.Errorf("%w: decompresses to more than %d bytes", ErrTooLarge, limits.MaxDecompressedBytes)
	}
	if err := enc.Close(); err != nil {
		return nil, decodeError(err)
	}

	if out.Len() > math.MaxInt32 {
		return nil, ErrTooLarge
	}
	nb := Batch(out.Bytes())
	nb.reseal(codec, b.Count())
	return nb, nil
}

// reseal updates a copied header for the records that now follow it.
func (b Batch) reseal(codec int8, count int32) {
	b.setAttributes(b.Attributes()&^7 | int16(codec))
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-Overhead))
	binary.BigEndian.PutUint32(b[57:], uint32(count))
	b.StampCRC()
}

// boundedWriter fails once its buffer would exceed max bytes.
type boundedWriter struct {
	out *bytes.Buffer
	max int
}

func (w *boundedWriter) Write(p []byte) (int, error) {
	if w.out.Len()+len(p) > w.max {
		return 0, fmt.Errorf("%w: more than %d bytes after recompression", ErrTooLarge, w.max)
	}
	return w.out.Write(p)
}
