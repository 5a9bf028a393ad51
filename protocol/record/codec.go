package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Limits of decompression. max.message.bytes limits only the compressed size of a batch, so payloads are streamed.
// Iterating over a batch's records then needs only the memory of one decoder.
const (
	// windowSize is how much of the decompressed stream is buffered at a time.
	windowSize = 64 << 10
	// maxSnappyBlock limits a snappy block, which is decoded as a whole. A megabyte of snappy decodes to at most about
	// 22 MiB.
	maxSnappyBlock = 32 << 20
	// keepSnappy is the largest block buffer that an idle decoder keeps.
	keepSnappy = 1 << 20
)

// decoder holds the state for decompressing one batch. The process has a fixed number of decoders, which limits the
// total memory for decompression. Callers wait for a free decoder.
type decoder struct {
	window [windowSize]byte
	stream io.Reader

	src    bytes.Reader
	gz     *gzip.Reader
	zlib   io.Reader
	zstd   zstdReader
	lz4    *lz4.Reader
	snappy snappyReader
}

// maxCoders bounds the decoders, and the encoders of each lane.
const maxCoders = 16

// usefulCoders returns how many decoders or encoders can work at once.
func usefulCoders() int { return min(max(2, runtime.GOMAXPROCS(0)), maxCoders) }

var decoders = func() chan *decoder {
	n := usefulCoders()
	c := make(chan *decoder, n)
	for range n {
		c <- new(decoder)
	}
	return c
}()

// openDecoder waits for a free decoder and starts it on src. The caller must call release.
func openDecoder(codec int8, src []byte) (*decoder, error) {
	d := <-decoders
	if err := d.open(codec, src); err != nil {
		d.release()
		return nil, err
	}
	return d, nil
}

func (d *decoder) open(codec int8, src []byte) (err error) {
	d.src.Reset(src)
	switch codec {
	case CodecGzip:
		if d.gz == nil {
			d.gz = new(gzip.Reader)
		}
		err = d.gz.Reset(&d.src)
		d.stream = d.gz
	case CodecSnappy:
		err = d.snappy.reset(src)
		d.stream = &d.snappy
	case CodecLZ4:
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(&d.src)
		d.stream = d.lz4
	case CodecZstd:
		err = d.zstd.reset(src)
		d.stream = &d.zstd
	default:
		return fmt.Errorf("%w: %d", ErrCodec, codec)
	}
	if err != nil {
		return decodeError(err)
	}
	return nil
}

func (d *decoder) release() {
	d.clear()
	decoders <- d
}

// clear drops the source, and the buffers that only an unusual batch needs.
func (d *decoder) clear() {
	d.src.Reset(nil)
	d.stream = nil
	d.zstd.release()
	d.snappy.src = nil
	d.snappy.out = nil
	if cap(d.snappy.block) > keepSnappy {
		d.snappy.block = nil
	}
}

// decodeError converts a decompressor's error to one of this package.
func decodeError(err error) error {
	switch {
	case errors.Is(err, ErrTooLarge), errors.Is(err, ErrInvalid):
		return err
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return fmt.Errorf("%w: %w", ErrTooLarge, err)
	default:
		return fmt.Errorf("%w: cannot be decompressed: %w", ErrInvalid, err)
	}
}

const lz4Magic = 0x184D2204

// checkLZ4 rejects data that our decoder accepts but Java's does not read correctly. That includes other frame formats,
// and dependent blocks, which make the Java consumer throw an exception at every poll. It also includes data after the
// first frame, which Java ignores.
//
//	magic (4), flags, block size, content size (8, if flag 8), header checksum
//	blocks: length (4, top bit: not compressed), bytes, checksum (4, if flag 16); then length 0, checksum (4, if flag 4)
func checkLZ4(b []byte) error {
	if len(b) < 7 || binary.LittleEndian.Uint32(b) != lz4Magic || b[4]&0x20 == 0 {
		return fmt.Errorf("%w: not an LZ4 frame of independent blocks", ErrInvalid)
	}
	flags, at := b[4], int64(7)
	if flags&8 != 0 {
		at += 8
	}
	for more := true; more; {
		if at+4 > int64(len(b)) {
			return nil // truncated, which the decoder will report
		}
		size := int64(binary.LittleEndian.Uint32(b[at:]) &^ (1 << 31))
		at += 4 + size
		more = size > 0
		if more && flags&16 != 0 || !more && flags&4 != 0 {
			at += 4
		}
	}
	if at < int64(len(b)) {
		return fmt.Errorf("%w: bytes after the LZ4 frame", ErrInvalid)
	}
	return nil
}

// xerialMagic opens the framing of the Java snappy stream:
//
//	magic (8), version (4), lowest compatible version (4), then blocks: length (4), a raw snappy block
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const (
	xerialHeader = 16
	xerialBlock  = 32 << 10
)

// snappyReader decodes block by block: xerial framing, or one raw block.
type snappyReader struct {
	src    []byte
	xerial bool
	block  []byte // the decoded block; the buffer is reused
	out    []byte // the unread part of block
}

func (s *snappyReader) reset(src []byte) error {
	s.out = nil
	s.xerial = bytes.HasPrefix(src, xerialMagic)
	if s.xerial {
		if len(src) < xerialHeader {
			return io.ErrUnexpectedEOF
		}
		src = src[xerialHeader:]
	}
	s.src = src
	return nil
}

func (s *snappyReader) Read(p []byte) (int, error) {
	for len(s.out) == 0 {
		if len(s.src) == 0 {
			return 0, io.EOF
		}
		block := s.src
		if s.xerial {
			if len(s.src) < 4 {
				return 0, io.ErrUnexpectedEOF
			}
			n := binary.BigEndian.Uint32(s.src)
			if uint64(n) > uint64(len(s.src)-4) {
				return 0, io.ErrUnexpectedEOF
			}
			block, s.src = s.src[4:4+n], s.src[4+n:]
		} else {
			s.src = nil
		}
		n, err := snappy.DecodedLen(block)
		if err != nil {
			return 0, err
		}
		// Reject a length beyond snappy's best ratio, which is 64 bytes from a 3-byte copy.
		if n > 24*len(block) {
			return 0, fmt.Errorf("%w: a snappy block of %d bytes from %d", ErrInvalid, n, len(block))
		}
		if n > maxSnappyBlock {
			return 0, fmt.Errorf("%w: a snappy block of %d bytes", ErrTooLarge, n)
		}
		if n > cap(s.block) {
			s.block = make([]byte, n)
		}
		if s.out, err = snappy.Decode(s.block[:cap(s.block)], block); err != nil {
			return 0, err
		}
	}
	n := copy(p, s.out)
	s.out = s.out[n:]
	return n, nil
}

// xerialWriter frames snappy as the Java clients and brokers do; every client reads it.
type xerialWriter struct {
	dst     io.Writer
	started bool
	buf     []byte // not compressed yet
	out     []byte
}

func (w *xerialWriter) Reset(dst io.Writer) {
	w.dst = dst
	w.started = false
	w.buf = w.buf[:0]
}

func (w *xerialWriter) Write(p []byte) (int, error) {
	total := len(p)
	for len(p) > 0 {
		n := min(len(p), xerialBlock-len(w.buf))
		w.buf = append(w.buf, p[:n]...)
		p = p[n:]
		if len(w.buf) == xerialBlock {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
	}
	return total, nil
}

func (w *xerialWriter) flush() error {
	w.out = w.out[:0]
	if !w.started {
		w.started = true
		w.out = append(append(w.out, xerialMagic...), 0, 0, 0, 1, 0, 0, 0, 1)
	}
	if len(w.buf) > 0 {
		block := snappy.Encode(nil, w.buf)
		w.out = append(binary.BigEndian.AppendUint32(w.out, uint32(len(block))), block...)
		w.buf = w.buf[:0]
	}
	_, err := w.dst.Write(w.out)
	return err
}

func (w *xerialWriter) Close() error { return w.flush() }
