package meta

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// This file writes and reads an image in pieces. The image may take much of a broker's memory, which then has no room
// for its whole encoding too.

const pieceBytes = 256 << 10

// WriteImage writes what EncodeImage returns.
func WriteImage(to io.Writer, img *Image) error {
	w := &writer{sink: &sink{to: to}}
	w.image(img)
	w.flush()
	w.b = binary.BigEndian.AppendUint32(w.b, w.sink.sum)
	w.flush()
	return w.sink.err
}

// sink receives the pieces of a writer.
type sink struct {
	to  io.Writer
	sum uint32 // the CRC of all pieces so far
	err error  // the first error
}

func (w *writer) flush() {
	s := w.sink
	s.sum = crc32.Update(s.sum, castagnoli, w.b)
	if s.err == nil {
		_, s.err = s.to.Write(w.b)
	}
	w.b = w.b[:0]
}

// ReadImage is DecodeImage for an encoding of at most limit bytes. It releases each piece that it has decoded.
func ReadImage(from io.Reader, limit int) (*Image, error) {
	var pieces [][]byte
	for size := 0; ; {
		piece := make([]byte, pieceBytes)
		n, err := io.ReadFull(from, piece)
		size += n
		if size > limit {
			return nil, fmt.Errorf("a metadata image of more than %d bytes", limit)
		}
		if err == nil {
			pieces = append(pieces, piece)
			continue
		}
		if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, fmt.Errorf("read a metadata image: %w", err)
		}

		// The rest joins the last piece, which then has the whole CRC.
		if len(pieces) == 0 {
			return DecodeImage(piece[:n])
		}
		pieces[len(pieces)-1] = append(pieces[len(pieces)-1], piece[:n]...)
		return decodeImage(pieces)
	}
}

// need appends pieces to Rest until it has n bytes, or none are left.
func (r *reader) need(n int) {
	for len(r.Rest) < n && len(r.later) > 0 && !r.Bad {
		piece := r.later[0]
		r.later[0] = nil
		r.later = r.later[1:]
		r.laterBytes -= len(piece)
		if len(r.Rest) > 0 {
			piece = slices.Concat(r.Rest, piece)
		}
		r.Rest = piece
	}
}

// The following methods replace those of binfields.Reader, which knows only Rest.

func (r *reader) Bytes(n int) []byte { r.need(n); return r.Reader.Bytes(n) }
func (r *reader) Byte() byte         { r.need(1); return r.Reader.Byte() }
func (r *reader) Uint64() uint64     { r.need(8); return r.Reader.Uint64() }
