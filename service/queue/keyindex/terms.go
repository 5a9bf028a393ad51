// Package keyindex finds the records of a partition by key or message ID without scanning its log.
//
// The index of a replica is a set of immutable files, called runs, in the replica's directory. Each run covers a range
// of committed offsets, and maps the hashes of the keys and IDs in that range to their offsets. The index only narrows
// a search: Indexer.Spans returns the offsets that may match, and every range that no valid run covers. The caller
// reads those records and compares them. A missing or damaged run therefore makes a search slower, but never
// incomplete, and no file is synced. See docs/design/tracing.md.
package keyindex

import (
	"bytes"

	"github.com/cespare/xxhash/v2"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Log is a replica of a partition. *partition.Partition implements it, and documents the methods.
type Log interface {
	Dir() (fsys vfs.FS, name string)
	LocalStart() int64 // records that are only in the object store are not indexed
	HighWatermark() int64
	EpochAt(offset int64) int32
	ReadBatch(offset, end int64, buf []byte) (record.Batch, error)
}

const (
	// maxTerms limits the hashes of one record. A record with more terms is indexed only under anyTerm.
	maxTerms = 4096
	// anyTerm is a hash that every search looks up.
	anyTerm = 0
)

// hash returns the hash of a key or ID. Runs store the result, so it may change only together with formatVersion.
func hash(term []byte) uint32 { return uint32(xxhash.Sum64(term)) }

// Words calls f with each part of a key that is separated by spaces, until f returns false. RocketMQ clients join
// several keys of one message in this way.
func Words(key []byte, f func(word []byte) bool) {
	for word := range bytes.SplitSeq(key, []byte(" ")) {
		if len(word) > 0 && !f(word) {
			return
		}
	}
}

// hasher computes the hashes under which records are indexed. It is not safe for concurrent use.
type hasher struct {
	parser message.Parser
	hashes []uint32
}

// of returns the hashes of a record's key, of each word of that key, and of its message IDs. The result is valid until
// the next call.
func (h *hasher) of(r *record.Record) []uint32 {
	h.hashes = h.hashes[:0]
	if r.Key != nil {
		h.add(r.Key)
	}
	if bytes.IndexByte(r.Key, ' ') >= 0 {
		Words(r.Key, h.add)
	}
	hasProperties := false
	r.Headers(func(header record.Header) bool {
		hasProperties = hasProperties || message.HoldsProperties(header)
		return string(header.Key) != message.HeaderID || h.add(header.Value)
	})
	if hasProperties {
		m := h.parser.Parse(r)
		if id := message.Property(m.Properties, message.HeaderID); id != nil {
			h.add(id)
		}
		if id, ok := message.HeaderText(m.Properties, message.HeaderID); ok {
			h.add([]byte(id))
		}
	}
	if len(h.hashes) > maxTerms {
		h.hashes = append(h.hashes[:0], anyTerm)
	}
	return h.hashes
}

// add adds the hash of a term, and reports whether there is room for more.
func (h *hasher) add(term []byte) bool {
	h.hashes = append(h.hashes, hash(term))
	return len(h.hashes) <= maxTerms
}
