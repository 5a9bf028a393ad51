package share

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// A frame is the payload of one log entry. It records the resulting state of records, not the reason, which only the
// leader knows. A snapshot is a frame with a "whole" item for each ledger. Numbers are varints; those marked with ± are
// signed.
//
//	frame:  version (1 byte), items
//	whole:  1, id (8 bytes), length and name of the group, next, spans. It creates or replaces a ledger
//	write:  2, id (8 bytes), spans
//	drop:   3, id (8 bytes)
//	roster: 4, count, ids (8 bytes each). All other ledgers are dropped
//	guest:  5, length and bytes of an item for the Guest. It needs meta.PopLevel
//	spans:  count; for each: first - (last of the previous span, or 0) ±, last - first, status (1 byte),
//	        and unless it is settled: deliveries, failures
const (
	version = 1

	itemWhole  = 1
	itemWrite  = 2
	itemDrop   = 3
	itemRoster = 4
	itemGuest  = 5

	// maxOffset is above every real offset, and leaves room for arithmetic without overflow.
	maxOffset = 1 << 62
	// maxDeliveries caps the delivery and failure counts, because the Kafka protocol sends the delivery count as an
	// int16.
	maxDeliveries = 1<<15 - 1
)

// errCorrupt is returned for data that is invalid or was written by a newer version.
var errCorrupt = errors.New("share: invalid or unsupported data")

func appendItem(b []byte, item byte, id uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, item), id)
}

func appendWhole(b []byte, l *ledger) []byte {
	b = appendString(appendItem(b, itemWhole, l.id), l.group)
	return appendSpans(binary.AppendUvarint(b, uint64(l.next)), l.spans)
}

func appendWrite(b []byte, id uint64, spans []span) []byte {
	return appendSpans(appendItem(b, itemWrite, id), spans)
}

func appendRoster(b []byte, ids []uint64) []byte {
	b = binary.AppendUvarint(append(b, itemRoster), uint64(len(ids)))
	for _, id := range ids {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	return b
}

func appendGuest(b, item []byte) []byte {
	return append(binary.AppendUvarint(append(b, itemGuest), uint64(len(item))), item...)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func readString(r *binfields.Reader) string { return string(r.Bytes(r.Count(r.Uvarint(), 1))) }

func appendSpans(b []byte, spans []span) []byte {
	b = binary.AppendUvarint(b, uint64(len(spans)))
	before := int64(0)
	for i := range spans {
		s := &spans[i]
		b = binary.AppendVarint(b, s.first-before)
		b = append(binary.AppendUvarint(b, uint64(s.last-s.first)), byte(s.status))
		if s.status != settled {
			b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.deliveries)), uint64(s.failures))
		}
		before = s.last
	}
	return b
}

// readUpTo reads a number that must not exceed limit.
func readUpTo(r *binfields.Reader, limit int64) int64 {
	n := r.Uvarint()
	if n > uint64(limit) {
		r.Fail()
		return 0
	}
	return int64(n)
}

// readSpans decodes spans and writes them to a ledger.
func readSpans(r *binfields.Reader, l *ledger) {
	before := int64(0)
	for range r.Count(r.Uvarint(), 3) {
		s := span{first: before + r.Varint()}
		if s.first < 0 || s.first >= maxOffset {
			r.Fail()
			return
		}
		s.last = s.first + readUpTo(r, maxOffset-1-s.first)
		s.status = status(readUpTo(r, int64(exhausted)))
		if s.status != settled {
			s.deliveries = uint16(readUpTo(r, maxDeliveries))
			s.failures = uint16(readUpTo(r, maxDeliveries))
		}
		if r.Bad {
			return
		}
		l.write(s)
		before = s.last
	}
}

// ledgers holds the ledgers of one partition, by ID.
type ledgers map[uint64]*ledger

// apply applies a frame. Any frame may be applied in any state, because a replica that copies a compacted log lacks the
// older frames. The "whole" and "roster" items that made those frames obsolete then correct the replica's state. After
// an error the ledgers must not be used.
func (all ledgers) apply(frame []byte, guest Guest) error {
	r := &binfields.Reader{Rest: frame}
	if v := r.Byte(); v != version {
		return fmt.Errorf("%w: version %d", errCorrupt, v)
	}
	for len(r.Rest) > 0 {
		switch item := r.Byte(); item {
		case itemWhole:
			l := &ledger{id: r.Uint64(), group: readString(r), next: readUpTo(r, maxOffset)}
			readSpans(r, l)
			all[l.id] = l
		case itemWrite:
			l := all[r.Uint64()]
			if l == nil {
				l = &ledger{}
			}
			readSpans(r, l)
		case itemDrop:
			delete(all, r.Uint64())
		case itemRoster:
			named := map[uint64]bool{}
			for range r.Count(r.Uvarint(), 8) {
				named[r.Uint64()] = true
			}
			maps.DeleteFunc(all, func(id uint64, _ *ledger) bool { return !named[id] })
		case itemGuest:
			if err := guest.Apply(r.Bytes(r.Count(r.Uvarint(), 1))); err != nil {
				return err
			}
		default:
			return fmt.Errorf("%w: item %d", errCorrupt, item)
		}
	}
	if r.Bad {
		return fmt.Errorf("%w: a truncated or invalid item", errCorrupt)
	}
	return nil
}

// snapshot encodes all ledgers, or returns nil if there are none. Equal states give equal bytes.
func (all ledgers) snapshot(guest Guest) []byte {
	if len(all) == 0 && guest.Empty() {
		return nil
	}
	b := []byte{version}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		b = appendWhole(b, all[id])
	}
	if !guest.Empty() {
		b = appendGuest(b, guest.Snapshot())
	}
	return b
}
