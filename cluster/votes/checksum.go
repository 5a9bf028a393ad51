package votes

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"

	"github.com/cespare/xxhash/v2"
	bolt "go.etcd.io/bbolt"
)

var (
	sumKey    = []byte("sum")
	digestKey = append(make([]byte, 8), "Digest"...)
)

// checksum detects flipped bits and stale pages. It adds up the hashes of all keys and values, so a transaction needs
// to hash only what it changes.
//
// The sum alone is too weak, because the FNV hashes of values that differ in their last byte often cancel. It remains
// because a broker can be downgraded to a release that requires it. Such a release takes the digest for a vote of
// replica 0, and leaves it unchanged.
type checksum struct {
	sum    uint64 // of FNV-64a hashes, including that of the stored digest
	digest uint64 // of XXH64 hashes
}

// hash returns the contribution of a key and its value to the sum.
func hash(k, v []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(entryBytes(k, v))
	return h.Sum64()
}

func entryBytes(k, v []byte) []byte {
	return append(append(binary.BigEndian.AppendUint32(nil, uint32(len(k))), k...), v...)
}

// add includes a key and its value.
func (c *checksum) add(k, v []byte) {
	c.sum += hash(k, v)
	if !bytes.Equal(k, digestKey) {
		c.digest += xxhash.Sum64(entryBytes(k, v))
	}
}

// remove excludes a key with the value that it has in the bucket, if it has one.
func (c *checksum) remove(b *bolt.Bucket, k []byte) {
	v := b.Get(k)
	if v == nil {
		return
	}
	var entry checksum
	entry.add(k, v)
	c.sum -= entry.sum
	c.digest -= entry.digest
}

// put stores a key and its value, and updates the checksum.
func (c *checksum) put(b *bolt.Bucket, k, v []byte) error {
	c.remove(b, k)
	c.add(k, v)
	return b.Put(k, v)
}

// store writes the checksum. It must be the last change of each transaction.
func (c *checksum) store(b *bolt.Bucket) error {
	id := b.Tx().ID()
	if err := c.put(b, digestKey, stamped(c.digest, id)); err != nil {
		return err
	}
	return b.Put(sumKey, stamped(c.sum, id))
}

// matches reports whether the previous transaction stored this checksum.
func (c *checksum) matches(b *bolt.Bucket) bool {
	previous := b.Tx().ID() - 1
	if !bytes.Equal(b.Get(sumKey), stamped(c.sum, previous)) {
		return false
	}

	// The sum vouches for a missing or older digest: a stale page would have changed too many bytes to cancel.
	stored, want := b.Get(digestKey), stamped(c.digest, previous)
	isCurrent := len(stored) == len(want) && bytes.Equal(stored[8:], want[8:])
	return !isCurrent || bytes.Equal(stored, want)
}

func stamped(value uint64, transaction int) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, value), uint64(transaction))
}
