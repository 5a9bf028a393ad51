package record

import (
	"bytes"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// fastZstdWindow is the window of the reference encoder at its default level. Most batches are smaller, and the
// library's own default would more than double an encoder's memory.
const fastZstdWindow = 2 << 20

// encoderKind is a codec with a level in the terms of its library.
type encoderKind struct {
	codec int8
	level int
}

// kindOf converts one of Kafka's levels, of which 0 is the codec's default.
func kindOf(codec int8, level int) encoderKind {
	switch {
	case codec == CodecGzip && level != 0:
		return encoderKind{codec, level}
	case codec == CodecGzip:
		return encoderKind{codec, gzip.DefaultCompression}

	// Kafka uses the reference encoder's levels: up to 2 is fast, and from 3 on is high compression (at most 9 here).
	case codec == CodecLZ4 && level >= 3:
		return encoderKind{codec, 1 << (8 + min(level, 9))}
	case codec == CodecLZ4:
		return encoderKind{codec, int(lz4.Fast)}

	case codec == CodecZstd && level != 0:
		return encoderKind{codec, int(zstd.EncoderLevelFromZstd(level))}
	case codec == CodecZstd:
		return encoderKind{codec, int(zstd.SpeedDefault)}
	}
	return encoderKind{codec: codec}
}

// compressor is the writer of one codec. Close ends a stream, and Reset begins the next.
type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

func newCompressor(k encoderKind) (compressor, error) {
	switch k.codec {
	case CodecGzip:
		return gzip.NewWriterLevel(nil, k.level)
	case CodecSnappy:
		return &xerialWriter{}, nil
	case CodecLZ4:
		w := lz4.NewWriter(nil)
		return w, w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.CompressionLevelOption(lz4.CompressionLevel(k.level)))
	case CodecZstd:
		level := zstd.EncoderLevel(k.level)
		options := []zstd.EOption{
			zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(level), zstd.WithLowerEncoderMem(true),
		}
		if level <= zstd.SpeedDefault {
			options = append(options, zstd.WithWindowSize(fastZstdWindow))
		}
		return zstd.NewWriter(nil, options...)
	}
	return nil, fmt.Errorf("%w: %d", ErrCodec, k.codec)
}

// uncompressed is the compressor of CodecNone.
type uncompressed struct{ io.Writer }

func (*uncompressed) Close() error          { return nil }
func (u *uncompressed) Reset(dst io.Writer) { u.Writer = dst }

// encoder compresses one batch at a time.
type encoder struct {
	compressor
	kind   encoderKind
	lane   *lane    // nil for CodecNone
	shared *decoder // one of the process's decoders, between decompress and release
	own    *decoder // used instead by an expensive encoder, which would keep a shared one from all readers for long
}

// openEncoder waits for a free encoder and starts it on dst. Level 0 is the codec's default. The caller must call
// release, and must not hold a decoder, because the holder of an encoder may wait for one.
func openEncoder(codec int8, level int, dst io.Writer) (*encoder, error) {
	if codec == CodecNone {
		return &encoder{compressor: &uncompressed{dst}}, nil
	}
	kind := kindOf(codec, level)
	e, err := laneOf(kind).acquire(kind)
	if err != nil {
		return nil, err
	}
	e.Reset(dst)
	return e, nil
}

// decompress returns the uncompressed records of a batch. It may be called once, and the result is valid until release.
func (e *encoder) decompress(b Batch) (_ io.Reader, err error) {
	if b.Codec() == CodecNone {
		return bytes.NewReader(b.Records()), nil
	}
	if e.lane == nil || !e.lane.expensive {
		if e.shared, err = openDecoder(b.Codec(), b.Records()); err != nil {
			return nil, err
		}
		return e.shared.stream, nil
	}

	if e.own == nil {
		e.own = new(decoder)
	}
	if err := e.own.open(b.Codec(), b.Records()); err != nil {
		return nil, err
	}
	return e.own.stream, nil
}

// release gives up the encoder, whether or not its stream was closed.
func (e *encoder) release() {
	if e.shared != nil {
		e.shared.release()
		e.shared = nil
	}
	if e.own != nil {
		e.own.clear()
	}
	if e.lane != nil {
		e.Reset(io.Discard) // drops the reference to the destination
		e.lane.release(e)
	}
}
