package rules

import (
	"fmt"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol/record"
)

// codecs has the values of compression.type, except for "producer".
var codecs = map[string]int8{
	"uncompressed": record.CodecNone,
	"gzip":         record.CodecGzip,
	"snappy":       record.CodecSnappy,
	"lz4":          record.CodecLZ4,
	"zstd":         record.CodecZstd,
}

// Compress applies a topic's compression.type to a valid batch, on the partition's leader. It returns the batch itself
// if that has the right codec. The error wraps record.ErrTooLarge if the new batch would exceed max.message.bytes.
func Compress(batch record.Batch, settings *config.Topic) (record.Batch, error) {
	codec, given := codecs[settings.CompressionType]
	if !given || codec == batch.Codec() {
		return batch, nil
	}

	limit := settings.MaxMessageBytes
	batch, err := record.Rewrite(batch, codec, settings.CompressionLevel, record.Limits{MaxRecordBytes: limit})
	if err == nil && len(batch) > limit {
		return nil, fmt.Errorf("%w: %d bytes as %s, the topic's limit is %d",
			record.ErrTooLarge, len(batch), settings.CompressionType, limit)
	}
	return batch, err
}
