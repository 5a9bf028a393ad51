package pop

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// An item is what this package adds to a frame of package share. It is a row of commands. Numbers are varints; those
// marked with ± are signed, and are the difference from the previous change, or from 0.
//
//	clear:   1, id (8 bytes), length and name of the group, first offset, last offset. It creates the ledger if
//	         necessary, and settles those offsets
//	write:   2, id (8 bytes), next, count, changes
//	drop:    3, id (8 bytes)
//	roster:  4, count, ids (8 bytes each). All other ledgers are dropped
//	change:  offset ±, bits (1 byte), and unless it is settled: deliveries, due ±, lane (8 bytes), holder (8 bytes).
//	         The lane and the holder are those of the previous change unless their bits are set
const (
	commandClear  = 1
	commandWrite  = 2
	commandDrop   = 3
	commandRoster = 4

	bitSettled = 1
	bitLane    = 2
	bitHolder  = 4

	// maxChanges keeps an item below half of partition.MaxCommand.
	maxChanges = 8192
)

var errCorrupt = errors.New("pop: invalid or unsupported data")

func appendCommand(b []byte, command byte, id uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, command), id)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func readString(r *binfields.Reader) string { return string(r.Bytes(r.Count(r.Uvarint(), 1))) }

// wholeItems returns items that recreate a ledger from any state. Each replaces one range of offsets, so the ledger of
// a current replica stays valid if only some of them are committed. Equal ledgers give equal bytes.
func wholeItems(l *ledger) (items [][]byte) {
	offsets := slices.Sorted(maps.Keys(l.open))
	for first := int64(0); len(offsets) > 0 || items == nil; {
		some := offsets[:min(len(offsets), maxChanges)]
		last := int64(math.MaxInt64)
		if offsets = offsets[len(some):]; len(offsets) > 0 {
			last = offsets[0] - 1
		}

		changes := make([]change, len(some))
		for i, offset := range some {
			changes[i] = change{offset: offset, state: l.open[offset]}
		}
		b := appendString(appendCommand(nil, commandClear, l.id), l.group)
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(first)), uint64(last))
		items = append(items, appendWrite(b, l.id, l.next, changes))
		first = last + 1
	}
	return items
}

// writeItems returns the items for a ledger's changes, in which new messages have rising offsets. Any prefix of the
// items leaves a valid ledger, because no item moves the next offset past a new message that a later one adds.
func writeItems(l *ledger, loggedNext int64, changes []change) (items [][]byte) {
	for ; len(changes) > maxChanges; changes = changes[maxChanges:] {
		for _, c := range changes[:maxChanges] {
			loggedNext = max(loggedNext, c.offset+1)
		}
		items = append(items, appendWrite(nil, l.id, loggedNext, changes[:maxChanges]))
	}
	return append(items, appendWrite(nil, l.id, l.next, changes))
}

func appendWrite(b []byte, id uint64, next int64, changes []change) []byte {
	b = binary.AppendUvarint(appendCommand(b, commandWrite, id), uint64(next))
	b = binary.AppendUvarint(b, uint64(len(changes)))
	var last change
	for _, c := range changes {
		b = binary.AppendVarint(b, c.offset-last.offset)
		last.offset = c.offset
		if c.settled {
			b = append(b, bitSettled)
			continue
		}

		// The bits are known only after the fields.
		bits := len(b)
		b = binary.AppendVarint(binary.AppendUvarint(append(b, 0), uint64(c.deliveries)), c.due-last.due)
		if c.lane != last.lane {
			b = binary.BigEndian.AppendUint64(b, c.lane)
			b[bits] |= bitLane
		}
		if c.holder != last.holder {
			b = binary.BigEndian.AppendUint64(b, uint64(c.holder))
			b[bits] |= bitHolder
		}
		last = c
	}
	return b
}

// readWrite applies the rest of a command "write" to a ledger.
func readWrite(r *binfields.Reader, l *ledger) {
	if l.next = int64(r.Uvarint()); l.next < 0 {
		r.Fail()
	}

	var c change
	for range r.Count(r.Uvarint(), 2) {
		c.offset += r.Varint()
		bits := r.Byte()
		if c.settled = bits&bitSettled != 0; !c.settled {
			c.deliveries = uint16(min(r.Uvarint(), math.MaxUint16))
			c.due += r.Varint()
		}
		if bits&bitLane != 0 {
			c.lane = r.Uint64()
		}
		if bits&bitHolder != 0 {
			c.holder = HolderID(r.Uint64())
		}

		if r.Bad || c.offset < 0 || c.offset >= l.next || bits > bitSettled|bitLane|bitHolder {
			r.Fail()
			return
		}
		l.write(c)
	}
}

func appendRoster(b []byte, ids []uint64) []byte {
	b = binary.AppendUvarint(append(b, commandRoster), uint64(len(ids)))
	for _, id := range ids {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	return b
}

// ledgers holds the committed ledgers of one replica, by ID. The zero value is empty.
type ledgers struct{ byID map[uint64]*ledger }

// Apply implements share.Guest.
func (all *ledgers) Apply(item []byte) error {
	r := &binfields.Reader{Rest: item}
	for len(r.Rest) > 0 {
		switch command := r.Byte(); command {
		case commandClear:
			all.clear(r)
		case commandWrite:
			l := all.byID[r.Uint64()]
			if l == nil { // Compaction has removed its creation, so a snapshot follows.
				l = &ledger{}
			}
			readWrite(r, l)
		case commandDrop:
			delete(all.byID, r.Uint64())
		case commandRoster:
			named := map[uint64]bool{}
			for range r.Count(r.Uvarint(), 8) {
				named[r.Uint64()] = true
			}
			maps.DeleteFunc(all.byID, func(id uint64, _ *ledger) bool { return !named[id] })
		default:
			return fmt.Errorf("%w: command %d", errCorrupt, command)
		}
	}
	if r.Bad {
		return fmt.Errorf("%w: a truncated or invalid command", errCorrupt)
	}
	return nil
}

// clear applies the rest of a command "clear".
func (all *ledgers) clear(r *binfields.Reader) {
	id, group, first, last := r.Uint64(), readString(r), int64(r.Uvarint()), int64(r.Uvarint())
	if all.byID == nil {
		all.byID = map[uint64]*ledger{}
	}
	if all.byID[id] == nil {
		all.byID[id] = &ledger{id: id, group: group}
	}
	maps.DeleteFunc(all.byID[id].open, func(offset int64, _ state) bool { return first <= offset && offset <= last })
}

// Empty implements share.Guest.
func (all *ledgers) Empty() bool { return len(all.byID) == 0 }

// Snapshot implements share.Guest.
func (all *ledgers) Snapshot() (item []byte) {
	for _, id := range slices.Sorted(maps.Keys(all.byID)) {
		item = append(item, slices.Concat(wholeItems(all.byID[id])...)...)
	}
	return item
}
