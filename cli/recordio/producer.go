package recordio

import (
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

func CompressionFlag(value string) cli.Flag {
	return &cli.StringFlag{Name: "compression", Aliases: []string{"z"}, Value: value, Usage: "none, gzip, snappy, lz4 or zstd"}
}

func AcksFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "acks", Value: "all",
		Usage: "all, 1 or 0 (no acknowledgement); in Balsa, 1 also waits for a majority of the replicas",
	}
}

// ProducerOptions turns --compression and --acks into the client's options.
func ProducerOptions(compression, acks string) ([]kgo.Opt, error) {
	var codec kgo.CompressionCodec
	switch compression {
	case "none", "uncompressed", "":
		codec = kgo.NoCompression()
	case "gzip":
		codec = kgo.GzipCompression()
	case "snappy":
		codec = kgo.SnappyCompression()
	case "lz4":
		codec = kgo.Lz4Compression()
	case "zstd":
		codec = kgo.ZstdCompression()
	default:
		return nil, base.Usagef("--compression must be none, gzip, snappy, lz4 or zstd, not %q", compression)
	}
	opts := []kgo.Opt{kgo.ProducerBatchCompression(codec)}
	switch acks {
	case "all", "-1":
	case "1", "leader":
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "0", "none":
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	default:
		return nil, base.Usagef("--acks must be all, 1 or 0, not %q", acks)
	}
	return opts, nil
}
