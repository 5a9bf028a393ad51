package records

import (
	"context"
	"hash/crc32"
	"hash/fnv"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
)

// partitionKey is the context key under which pin stores a record's partition.
type partitionKey struct{}

// pin sets the context of a record, and stores its partition there unless it is -1. Record.Partition cannot carry this
// choice to the partitioner, because the client overwrites that field.
func pin(ctx context.Context, r *kgo.Record) {
	r.Context = ctx
	if r.Partition >= 0 {
		r.Context = context.WithValue(ctx, partitionKey{}, r.Partition)
	}
}

// partitioner uses the partition from pin, or else the hash of the key, or else a fallback. It serves one
// topic, and the client serializes its calls.
type partitioner struct {
	hashes   func(key []byte) bool // reports whether a key decides the partition
	hash     kgo.PartitionerHasher
	fallback kgo.TopicPartitioner
}

// newPartitioner accepts our names and those of librdkafka. The latter hash a missing key like an empty one, unless
// they end in _random.
func newPartitioner(name string) (kgo.Partitioner, error) {
	always, never := func([]byte) bool { return true }, func([]byte) bool { return false }
	notNull, notEmpty := func(key []byte) bool { return key != nil }, func(key []byte) bool { return len(key) > 0 }
	sticky := kgo.StickyKeyPartitioner(nil).ForTopic("")
	murmur2 := func(key []byte, n int) int { // The client exports this hash only as part of a partitioner.
		return sticky.Partition(&kgo.Record{Key: append([]byte{}, key...)}, n)
	}
	crc := func(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }
	fnv1a := kgo.SaramaCompatHasher(func(key []byte) uint32 {
		h := fnv.New32a()
		_, _ = h.Write(key)
		return h.Sum32()
	})
	p := partitioner{fallback: &randomPartitioner{stickyBytes: 1 << 20}}
	switch name {
	case "java", "murmur2_random":
		p.hashes, p.hash = notNull, murmur2
	case "librdkafka", "kcat", "crc32", "consistent_random":
		p.hashes, p.hash = notEmpty, crc
	case "sarama", "hash", "fnv1a_random":
		p.hashes, p.hash = notNull, fnv1a
	case "murmur2":
		p.hashes, p.hash = always, murmur2
	case "consistent":
		p.hashes, p.hash = always, crc
	case "fnv1a":
		p.hashes, p.hash = always, fnv1a
	case "round-robin":
		p.hashes, p.fallback = never, kgo.RoundRobinPartitioner().ForTopic("")
	case "random":
		p.hashes, p.fallback = never, &randomPartitioner{}
	default:
		return nil, base.Usagef("--partitioner must be java, librdkafka, sarama, round-robin or random, not %q", name)
	}
	return p, nil
}

func (p partitioner) ForTopic(string) kgo.TopicPartitioner { return p }

func (p partitioner) RequiresConsistency(r *kgo.Record) bool {
	return r.Context.Value(partitionKey{}) != nil || p.hashes(r.Key)
}

func (p partitioner) Partition(r *kgo.Record, n int) int {
	if to, ok := r.Context.Value(partitionKey{}).(int32); ok {
		return int(to) // The client rejects a partition that does not exist.
	}
	if p.hashes(r.Key) {
		return p.hash(r.Key, n)
	}
	return p.fallback.Partition(r, n)
}

// randomPartitioner draws a new partition after a number of bytes. The client's sticky partitioner would do so after
// each round, and scatter even a short input.
type randomPartitioner struct{ stickyBytes, left, drawn int }

func (*randomPartitioner) RequiresConsistency(*kgo.Record) bool { return false }

func (p *randomPartitioner) Partition(r *kgo.Record, n int) int {
	if p.left <= 0 {
		p.left, p.drawn = p.stickyBytes, rand.Int()
	}
	p.left -= len(r.Value) + 1
	return p.drawn % n
}
