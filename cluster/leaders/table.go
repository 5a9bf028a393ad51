// Package leaders tracks the leader of each partition. Leaders announce themselves to all brokers.
package leaders

import (
	"encoding/binary"
	"hash/maphash"
	"maps"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// Table holds the newest announcement for each partition, and is safe for concurrent use. It is not persisted; a
// starting broker pulls it from the other brokers. The announcement with the highest epoch wins. Within an epoch, a
// resignation wins. Otherwise the announcement with the higher sequence number wins, because it has the newer in-sync
// set.
type Table struct {
	shards [leaderShards]leaderShard
}

const leaderShards = 64

type leaderShard struct {
	mu sync.RWMutex // guards the fields below
	m  map[meta.PartitionKey]*Leadership
}

// Leadership is one announcement. Immutable once in the table.
type Leadership struct {
	Key      meta.PartitionKey
	Node     int32
	Epoch    int32
	Resigned bool
	Seq      uint32
	InSync   []int32
}

// after reports whether a replaces b.
func (a *Leadership) after(b *Leadership) bool {
	if a.Epoch != b.Epoch {
		return a.Epoch > b.Epoch
	}
	if a.Resigned != b.Resigned {
		return a.Resigned
	}
	return a.Node == b.Node && a.Seq > b.Seq
}

func NewTable() *Table {
	t := &Table{}
	for i := range t.shards {
		t.shards[i].m = make(map[meta.PartitionKey]*Leadership)
	}
	return t
}

var leaderSeed = maphash.MakeSeed()

func (t *Table) shard(k meta.PartitionKey) *leaderShard {
	var b [20]byte
	copy(b[:], k.Topic[:])
	binary.LittleEndian.PutUint32(b[16:], uint32(k.Partition))
	return &t.shards[maphash.Bytes(leaderSeed, b[:])%leaderShards]
}

func (t *Table) Get(k meta.PartitionKey) (*Leadership, bool) {
	s := t.shard(k)
	s.mu.RLock()
	l, ok := s.m[k]
	s.mu.RUnlock()
	return l, ok
}

// put keeps l if it is newer than what the table has. The table then owns l.
func (t *Table) put(l *Leadership) bool {
	s := t.shard(l.Key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if o, ok := s.m[l.Key]; ok && !l.after(o) {
		return false
	}
	s.m[l.Key] = l
	return true
}

func (s *leaderShard) list() []*Leadership {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.AppendSeq(make([]*Leadership, 0, len(s.m)), maps.Values(s.m))
}

// Prune forgets partitions for which keep is false.
func (t *Table) Prune(keep func(meta.PartitionKey) bool) {
	for i := range t.shards {
		s := &t.shards[i]
		for _, l := range s.list() {
			if keep(l.Key) {
				continue
			}
			s.mu.Lock()
			delete(s.m, l.Key)
			s.mu.Unlock()
		}
	}
}

// ledBy returns the partitions that a broker leads.
func (t *Table) ledBy(node int32) (out []*Leadership) {
	for i := range t.shards {
		for _, l := range t.shards[i].list() {
			if l.Node == node && !l.Resigned {
				out = append(out, l)
			}
		}
	}
	return out
}

// digest returns the number of partitions that a broker leads, and a checksum of their announcements. Two tables that
// agree about these partitions return the same result.
func (t *Table) digest(node int32) (count, sum uint64) {
	for _, l := range t.ledBy(node) {
		h := uint64(14695981039346656037)
		mix := func(v uint64) {
			for range 8 {
				h = (h ^ v&0xff) * 1099511628211
				v >>= 8
			}
		}
		mix(binary.LittleEndian.Uint64(l.Key.Topic[:8]))
		mix(binary.LittleEndian.Uint64(l.Key.Topic[8:]))
		mix(uint64(uint32(l.Key.Partition))<<32 | uint64(uint32(l.Epoch)))
		mix(uint64(l.Seq))
		count, sum = count+1, sum+h
	}
	return count, sum
}

// encode appends an announcement to a message, which is a sequence of announcements:
//
//	topic id 16 | partition uvarint | node uvarint | epoch uvarint | flags 1 (bit 0: resigned) | seq uvarint
//	| n uvarint | n x in-sync node uvarint
func (l *Leadership) encode(b []byte) []byte {
	b = append(b, l.Key.Topic[:]...)
	b = binary.AppendUvarint(b, uint64(uint32(l.Key.Partition)))
	b = binary.AppendUvarint(b, uint64(uint32(l.Node)))
	b = binary.AppendUvarint(b, uint64(uint32(l.Epoch)))
	var flags byte
	if l.Resigned {
		flags |= 1
	}
	b = append(b, flags)
	b = binary.AppendUvarint(b, uint64(l.Seq))
	b = binary.AppendUvarint(b, uint64(len(l.InSync)))
	for _, n := range l.InSync {
		b = binary.AppendUvarint(b, uint64(uint32(n)))
	}
	return b
}

const maxInSync = 1000

func decodeLeaderships(b []byte) ([]*Leadership, error) {
	var out []*Leadership
	r := wire.Reader{Rest: b}
	for len(r.Rest) > 0 && !r.Bad {
		l := &Leadership{}
		copy(l.Key.Topic[:], r.Bytes(16))
		l.Key.Partition = wire.Int32(&r)
		l.Node = wire.Int32(&r)
		l.Epoch = wire.Int32(&r)
		l.Resigned = r.Byte()&1 != 0
		l.Seq = uint32(r.Uvarint())
		n := r.Uvarint()
		if r.Bad || n > maxInSync || n > uint64(len(r.Rest)) {
			return nil, wire.ErrMalformed
		}
		for range n {
			l.InSync = append(l.InSync, wire.Int32(&r))
		}
		if r.Bad {
			return nil, wire.ErrMalformed
		}
		out = append(out, l)
	}
	return out, nil
}
