package partition

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
)

// keyMap maps each key to its latest offset, with open addressing and linear probing. It stores a 16-byte hash instead
// of the key, so an entry takes 24 bytes. A collision would lose a record, so the hash is cryptographic: clients cannot
// construct one.
type keyMap struct {
	slots []keySlot
	used  int
	max   int // the maximum number of slots
	load  float64
}

type keySlot struct {
	hash [16]byte
	next int64 // the offset plus 1, or 0 if the slot is free
}

const (
	keySlotBytes = 24
	minKeySlots  = 1 << 10
)

// newKeyMap returns a map of at most maxBytes, which is full at the given load factor.
func newKeyMap(maxBytes int64, load float64) *keyMap {
	n := minKeySlots
	for int64(2*n)*keySlotBytes <= maxBytes {
		n *= 2
	}
	return &keyMap{slots: make([]keySlot, minKeySlots), max: n, load: min(max(load, 0.1), 0.95)}
}

func hashKey(key []byte) (h [16]byte) {
	sum := sha256.Sum256(key)
	copy(h[:], sum[:])
	return h
}

// room reports whether n more keys fit.
func (m *keyMap) room(n int) bool { return float64(m.used+n) <= float64(m.max)*m.load }

func (m *keyMap) find(h *[16]byte) *keySlot {
	mask := uint64(len(m.slots) - 1)
	for i := binary.LittleEndian.Uint64(h[:]) & mask; ; i = (i + 1) & mask {
		if s := &m.slots[i]; s.next == 0 || bytes.Equal(s.hash[:], h[:]) {
			return s
		}
	}
}

// put records that key occurs at offset. The map grows beyond its limit if necessary, so call m.room first.
func (m *keyMap) put(key []byte, offset int64) {
	h := hashKey(key)
	s := m.find(&h)
	if s.next == 0 {
		if float64(m.used+1) > float64(len(m.slots))*m.load {
			m.grow()
			s = m.find(&h)
		}
		s.hash = h
		m.used++
	}
	s.next = max(s.next, offset+1)
}

func (m *keyMap) grow() {
	old := m.slots
	m.slots = make([]keySlot, 2*len(old))
	for i := range old {
		if old[i].next > 0 {
			*m.find(&old[i].hash) = old[i]
		}
	}
}

// last returns the latest offset of key, or -1.
func (m *keyMap) last(key []byte) int64 {
	h := hashKey(key)
	return m.find(&h).next - 1
}
