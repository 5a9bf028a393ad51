package record

import (
	"bytes"
	"fmt"
	"io"

	"github.com/klauspost/compress/zlib"
)

// Decompress decompresses data that is not a batch, with the decoders that batches use. It returns ErrTooLarge as soon
// as the result exceeds limit bytes.
func Decompress(codec int8, src []byte, limit int) ([]byte, error) {
	d, err := openDecoder(codec, src)
	if err != nil {
		return nil, err
	}
	defer d.release()
	return readAtMost(d.stream, len(src), limit)
}

// DecompressZlib is Decompress for zlib, which is not one of Kafka's codecs.
func DecompressZlib(src []byte, limit int) (_ []byte, err error) {
	d := <-decoders
	defer d.release()
	d.src.Reset(src)
	if d.zlib == nil {
		d.zlib, err = zlib.NewReader(&d.src)
	} else {
		err = d.zlib.(zlib.Resetter).Reset(&d.src, nil)
	}
	if err != nil {
		d.zlib = nil
		return nil, decodeError(err)
	}
	return readAtMost(d.zlib, len(src), limit)
}

func readAtMost(stream io.Reader, compressed, limit int) ([]byte, error) {
	out := bytes.NewBuffer(make([]byte, 0, min(4*compressed, limit)+bytes.MinRead))
	if _, err := out.ReadFrom(io.LimitReader(stream, int64(limit)+1)); err != nil {
		return nil, decodeError(err)
	}
	if out.Len() > limit {
		return nil, fmt.Errorf("%w: decompresses to more than %d bytes", ErrTooLarge, limit)
	}
	return out.Bytes(), nil
}
