// Package leaders tracks the leader of each partition. Leaders announce themselves to all brokers.
package leaders

import (
	"encoding/binary"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

// Table holds the newest announcement for each partition, and is safe for concurrent use. It is not persisted; a
// starting broker pulls it from the other brokers. The announcement with the highest epoch wins. Within an epoch, a
// resignation wins, and then the news that the partition sleeps. Otherwise the announcement with the higher sequence
// number wins, because it has the newer in-sync set.
type Table struct {
	shards  [leaderShards]leaderShard
	version atomic.Uint64 // counts the changes
}

const leaderShards = 64

type leaderShard struct {
	mu      sync.RWMutex // guards the fields below
	m       map[meta.PartitionKey]*Leadership
	digests map[int32]digest // by Leadership.Node
}

// digest is the number of a set of announcements, and the sum of their hashes.
type digest struct{ count, sum uint64 }

// Leadership is one announcement. Immutable once in the table.
type Leadership struct {
	Key      meta.PartitionKey
	Node     int32
	Epoch    int32
	Resigned bool
	Seq      uint32
	InSync   []int32

	// Asleep is set if the partition has fallen asleep in this epoch. Node is then the broker of its last leader, and
	// InSync is empty. Failed lists the voters that have since reported a failure. Any replica may make this
	// announcement, and the table keeps the union of all failures.
	Asleep *partition.SleepPoint
	Failed partition.VoterSet

	version uint64 // the version of the table at which it was stored
}

// After reports whether a replaces b.
func (a *Leadership) After(b *Leadership) bool {
	if a.Epoch != b.Epoch {
		return a.Epoch > b.Epoch
	}
	if a.Resigned != b.Resigned {
		return a.Resigned
	}
	if a.Asleep != nil || b.Asleep != nil {
		return b.Asleep == nil || a.Failed&^b.Failed != 0
	}
	return a.Node == b.Node && a.Seq > b.Seq
}

func NewTable() *Table {
	t := &Table{}
	for i := range t.shards {
		t.shards[i].m = make(map[meta.PartitionKey]*Leadership)
		t.shards[i].digests = make(map[int32]digest)
	}
	return t
}

// Version changes whenever an announcement is stored.
func (t *Table) Version() uint64 { return t.version.Load() }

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
	if o, ok := s.m[l.Key]; ok {
		if !l.After(o) {
			return false
		}
		if l.Asleep != nil && l.Epoch == o.Epoch {
			l.Failed |= o.Failed
		}
		s.count(o, false)
	}
	l.version = t.version.Add(1)
	s.m[l.Key] = l
	s.count(l, true)
	return true
}

// count adds an announcement to its broker's digest, or takes it out. mu must be held.
func (s *leaderShard) count(l *Leadership, add bool) {
	if l.Resigned {
		return
	}
	d := s.digests[l.Node]
	if add {
		d = digest{d.count + 1, d.sum + l.hash()}
	} else {
		d = digest{d.count - 1, d.sum - l.hash()}
	}
	if s.digests[l.Node] = d; d.count == 0 {
		delete(s.digests, l.Node)
	}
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
			if l, ok := s.m[l.Key]; ok {
				s.count(l, false)
				delete(s.m, l.Key)
			}
			s.mu.Unlock()
		}
	}
}

// digest returns the number of partitions that a broker leads or last led before they slept, and a checksum of their
// announcements. Two tables that agree about these partitions return the same result.
func (t *Table) digest(node int32) (count, sum uint64) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		d := s.digests[node]
		s.mu.RUnlock()
		count, sum = count+d.count, sum+d.sum
	}
	return count, sum
}

func (l *Leadership) hash() uint64 {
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
	if l.Asleep != nil {
		mix(uint64(l.Failed))
	}
	return h
}

// encode appends an announcement to a message, which is a sequence of announcements:
//
//	topic id 16 | partition uvarint | node uvarint | epoch uvarint | flags 1 (bit 0: resigned, bit 1: asleep)
//	| seq uvarint | n uvarint | n x in-sync node uvarint | if asleep: failed voters uvarint | partition.SleepPoint
func (l *Leadership) encode(b []byte) []byte {
	b = append(b, l.Key.Topic[:]...)
	b = binary.AppendUvarint(b, uint64(uint32(l.Key.Partition)))
	b = binary.AppendUvarint(b, uint64(uint32(l.Node)))
	b = binary.AppendUvarint(b, uint64(uint32(l.Epoch)))
	var flags byte
	if l.Resigned {
		flags |= 1
	}
	if l.Asleep != nil {
		flags |= 2
	}
	b = append(b, flags)
	b = binary.AppendUvarint(b, uint64(l.Seq))
	b = binary.AppendUvarint(b, uint64(len(l.InSync)))
	for _, n := range l.InSync {
		b = binary.AppendUvarint(b, uint64(uint32(n)))
	}
	if l.Asleep != nil {
		b = l.Asleep.Append(binary.AppendUvarint(b, uint64(l.Failed)))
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
		flags := r.Byte()
		l.Resigned = flags&1 != 0
		l.Seq = uint32(r.Uvarint())
		n := r.Uvarint()
		if r.Bad || n > maxInSync || n > uint64(len(r.Rest)) {
			return nil, wire.ErrMalformed
		}
		for range n {
			l.InSync = append(l.InSync, wire.Int32(&r))
		}
		if flags&2 != 0 {
			l.Failed = partition.VoterSet(r.Uvarint())
			l.Asleep = partition.ReadSleepPoint(&r)
			if r.Bad || l.Resigned || l.Asleep.Term != uint64(l.Epoch) {
				return nil, wire.ErrMalformed
			}
		}
		if r.Bad {
			return nil, wire.ErrMalformed
		}
		out = append(out, l)
	}
	return out, nil
}
