package record

import (
	"bytes"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
)

// zstdReader decompresses zstd without trusting the declared window size. A frame declares how far back its matches may
// reach, and so how much memory a decoder needs. Streaming encoders declare the window of their level, which is up to
// 128 MiB at levels 20 to 22, even for a record of ten bytes.
//
// zstdReader therefore starts with a window of 8 MiB. A match that reaches further back causes a decoder error, never
// wrong data. The reader then restarts with a larger window and skips what it has already returned. Only one reader in
// the process has a large window at a time.
type zstdReader struct {
	src    []byte
	header zstd.Header // the header of the first frame
	step   int
	read   int64

	small, large *zstd.Decoder // the small decoder is reused for the next stream
}

// zstdWindows are the window sizes to try, as powers of two. The last size is the limit of both the Java decoder and
// the reference decoder.
var zstdWindows = []int{23, 25, 27}

// wideZstd is a semaphore, held by the one reader that has a large window.
var wideZstd = make(chan struct{}, 1)

func newZstdDecoder(windowLog int) (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(1<<windowLog), zstd.WithDecoderMaxMemory(1<<40))
}

func (z *zstdReader) reset(src []byte) (err error) {
	z.src, z.step, z.read = src, 0, 0
	if err := z.header.Decode(src); err != nil {
		z.header = zstd.Header{} // the decoder will report the error
	}
	if z.small == nil {
		if z.small, err = newZstdDecoder(zstdWindows[0]); err != nil {
			return err
		}
	}
	return z.small.Reset(z.input())
}

// input returns the stream, with the first frame's declared window reduced to the size being tried.
//
//	magic (4), descriptor (1; flag 0x20: no window follows, it is the content's size), window (1), the rest
func (z *zstdReader) input() io.Reader {
	windowLog := zstdWindows[z.step]
	if max(z.header.WindowSize, z.header.FrameContentSize) <= 1<<windowLog || z.tooWide() {
		return bytes.NewReader(z.src)
	}
	head, rest := bytes.Clone(z.src[:6]), z.src[6:]
	if z.header.SingleSegment {
		head[4] &^= 0x20
		rest = z.src[5:]
	}
	head[5] = byte(windowLog-10) << 3
	return io.MultiReader(bytes.NewReader(head), bytes.NewReader(rest))
}

// tooWide reports whether the first frame declares a larger window than any decoder accepts.
func (z *zstdReader) tooWide() bool {
	return z.header.WindowSize > 1<<zstdWindows[len(zstdWindows)-1]
}

func (z *zstdReader) Read(p []byte) (int, error) {
	for {
		d := z.small
		if z.large != nil {
			d = z.large
		}
		n, err := d.Read(p)
		z.read += int64(n)
		if n > 0 || err == nil || errors.Is(err, io.EOF) {
			return n, notEnd(n, err)
		}
		if !z.mayWiden(err) {
			return 0, err
		}
		if err := z.widen(); err != nil {
			return 0, err
		}
	}
}

// notEnd postpones an error to the next call if bytes were read.
func notEnd(n int, err error) error {
	if n > 0 {
		return nil
	}
	return err
}

// mayWiden reports whether a larger window might avoid err.
func (z *zstdReader) mayWiden(err error) bool {
	if z.step == len(zstdWindows)-1 || z.tooWide() {
		return false
	}
	return errors.Is(err, zstd.ErrWindowSizeExceeded) || max(z.header.WindowSize, z.header.FrameContentSize) > 1<<zstdWindows[z.step]
}

// widen restarts with the next larger window, and skips the bytes that were already returned.
func (z *zstdReader) widen() error {
	if z.large == nil {
		wideZstd <- struct{}{}
	} else {
		z.large.Close()
	}
	z.step++
	var err error
	if z.large, err = newZstdDecoder(zstdWindows[z.step]); err != nil {
		<-wideZstd
		return err
	}
	if err := z.large.Reset(z.input()); err != nil {
		return err
	}
	_, err = io.CopyN(io.Discard, z.large, z.read)
	if err != nil && z.mayWiden(err) {
		return z.widen()
	}
	return err
}

func (z *zstdReader) release() {
	if z.large != nil {
		z.large.Close()
		z.large = nil
		<-wideZstd
	}
	if z.small != nil {
		_ = z.small.Reset(nil)
	}
	z.src = nil
}
