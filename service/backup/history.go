package backup

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
)

// A broker that was rolled back to a snapshot of its disk uses indexes and terms again, for other records. This file
// keeps a backup from joining the two histories (safety rule T14).

// fingerprint identifies the stored content of an entry, wherever its extents are. It is never 0.
func (e *entry) fingerprint() uint64 {
	var sums []byte
	for x := range e.extents() {
		sums = binary.BigEndian.AppendUint32(sums, x.CRC)
	}
	return 1<<32 | uint64(crc32.Checksum(sums, castagnoli))
}

// fingerprints has, for each partition, the last entry that this process has made from its own log. Such an entry needs
// no comparison, so only the first backup after a restart or a change of leader reads records that are already stored.
type fingerprints struct {
	mu    sync.Mutex // guards known
	known map[meta.PartitionKey]uint64
}

func (f *fingerprints) get(key meta.PartitionKey) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.known[key]
}

func (f *fingerprints) set(key meta.PartitionKey, e *entry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.known[key] = e.fingerprint()
}

// retain forgets the partitions that are not in led, and returns the fingerprints of led in the order of its keys.
func (f *fingerprints) retain(led table) (list []uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.known, func(key meta.PartitionKey, _ uint64) bool { return led[key] == nil })
	for _, key := range led.keys() {
		list = append(list, f.known[key])
	}
	return list
}

// endsAlike reports whether the log has the same bytes as the last pieces of an earlier backup. It compares back to a
// piece with records, because two histories can have equal no-ops and commands, whereas records have timestamps. It
// returns false if the log has since deleted or compacted these entries.
func endsAlike(hold *partition.Hold, earlier *entry) bool {
	for _, p := range slices.Backward(earlier.Pieces) {
		sum, records := uint32(0), false
		for next := p.First; next <= p.Last; {
			frames, last, err := hold.ReadFrames(next, p.Last, pieceBytes)
			if err == nil && !records {
				err = segment.ParseFrames(next, frames, func(e segment.Entry, _ []byte) error {
					records = records || e.Type == segment.Batch
					return nil
				})
			}
			if err != nil {
				return false
			}
			sum, next = crc32.Update(sum, castagnoli, frames), last+1
		}
		if sum != p.CRC || records {
			return sum == p.CRC
		}
	}
	return earlier.Base == 0
}
