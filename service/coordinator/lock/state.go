package lock

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// A record of __queue_locks is one lease. A null value ends the lease. Strings have a uvarint length.
//
//	key:   version (1) | group | topic | queue int32 | gateway int32
//	value: version (1) | client | serial uvarint
//
// A snapshot is a list of the same records, sorted by key:
//
//	version (1) | for each lease: key length uvarint, key, value length uvarint, value
const version = 1

var errSnapshot = errors.New("lock: not a snapshot")

// lockID identifies a lock.
type lockID struct {
	group string
	queue Queue
}

// leaseID identifies a lease.
type leaseID struct {
	lockID
	gateway int32
}

// lease is a client's claim to a lock through one gateway. The leader keeps its expiry time in memory.
type lease struct {
	gateway int32
	client  string
	serial  uint64 // only an unlock with a higher number releases the lease
}

// state is the replicated state of one partition of __queue_locks.
type state struct {
	locks  map[lockID][]lease
	leases int
}

func newState() *state { return &state{locks: map[lockID][]lease{}} }

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func readBytes(r *binfields.Reader) []byte { return r.Bytes(r.Count(r.Uvarint(), 1)) }

// ended returns the record that ends a lease.
func (id leaseID) ended() coordinator.Record {
	key := appendString(appendString([]byte{version}, id.group), id.queue.Topic)
	key = binary.BigEndian.AppendUint32(key, uint32(id.queue.ID))
	return coordinator.Record{Key: binary.BigEndian.AppendUint32(key, uint32(id.gateway))}
}

// granted returns the record that stores a lease.
func (id lockID) granted(l lease) coordinator.Record {
	r := leaseID{id, l.gateway}.ended()
	r.Value = binary.AppendUvarint(appendString([]byte{version}, l.client), l.serial)
	return r
}

// apply applies a record, and reports whether the record could be decoded.
func (s *state) apply(r coordinator.Record) bool {
	key, value := binfields.Reader{Rest: r.Key}, binfields.Reader{Rest: r.Value}
	known := key.Byte() == version
	id := lockID{group: string(readBytes(&key))}
	id.queue = Queue{Topic: string(readBytes(&key)), ID: int32(key.Uint32())}
	next := lease{gateway: int32(key.Uint32())}
	if r.Value != nil {
		known = value.Byte() == version && known
		next.client, next.serial = string(readBytes(&value)), value.Uvarint()
	}
	if !known || key.Bad || value.Bad || len(key.Rest)+len(value.Rest) > 0 {
		return false
	}

	list := s.locks[id]
	s.leases -= len(list)
	list = slices.DeleteFunc(list, func(l lease) bool { return l.gateway == next.gateway })
	if r.Value != nil {
		list = append(list, next)
	}
	s.leases += len(list)
	if len(list) == 0 {
		delete(s.locks, id)
	} else {
		s.locks[id] = list
	}
	return true
}

// Replay implements coordinator.State. Every replica skips a record that it cannot decode.
func (s *state) Replay(r coordinator.Record, _ coordinator.Position) { s.apply(r) }

// EndTxn does nothing, because the topic has no transactions.
func (*state) EndTxn(int64, int16, bool) {}

// Snapshot implements coordinator.State.
func (s *state) Snapshot() []byte {
	records := make([]coordinator.Record, 0, s.leases)
	for id, list := range s.locks {
		for _, l := range list {
			records = append(records, id.granted(l))
		}
	}
	slices.SortFunc(records, func(a, b coordinator.Record) int { return bytes.Compare(a.Key, b.Key) })
	b := []byte{version}
	for _, r := range records {
		b = appendString(appendString(b, string(r.Key)), string(r.Value))
	}
	return b
}

// Restore implements coordinator.State. After an error the state is unchanged.
func (s *state) Restore(b []byte) error {
	fresh, r := newState(), binfields.Reader{Rest: b}
	if len(b) > 0 && r.Byte() != version {
		return errSnapshot
	}
	for len(r.Rest) > 0 {
		if record := (coordinator.Record{Key: readBytes(&r), Value: readBytes(&r)}); r.Bad || !fresh.apply(record) {
			return errSnapshot
		}
	}
	*s = *fresh
	return nil
}
