package rocketmq

import (
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/protocol/record"
)

// Methods of compression in Message.SysFlag. Clients before 4.9.4 name no method and use zlib.
const (
	CompressionLZ4  = 0x100
	CompressionZstd = 0x200
	CompressionZlib = 0x300
	CompressionGzip = 0x700 // Balsa's own number, for the bodies of gRPC clients
)

// Inflate decompresses a body with the method in sysFlag. It stops as soon as the result exceeds limit bytes.
func Inflate(body []byte, sysFlag int32, limit int) ([]byte, error) {
	var out []byte
	var err error
	switch method := sysFlag & SysCompression; method {
	case 0, CompressionZlib:
		out, err = record.DecompressZlib(body, limit)
	case CompressionGzip:
		out, err = record.Decompress(record.CodecGzip, body, limit)
	case CompressionLZ4:
		out, err = record.Decompress(record.CodecLZ4, body, limit)
	case CompressionZstd:
		out, err = record.Decompress(record.CodecZstd, body, limit)
	default:
		return nil, malformed("the body has the unknown method of compression %d", method>>8)
	}
	switch {
	case errors.Is(err, record.ErrTooLarge):
		return nil, fmt.Errorf("%w: the body decompresses to more than %d bytes", ErrTooLarge, limit)
	case err != nil:
		return nil, malformed("the body cannot be decompressed")
	}
	return out, nil
}
