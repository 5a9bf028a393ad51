// Package tiered stores ranges of a partition's records as objects in an object store, and reads them back through a
// cache. It knows nothing of replication: package partition decides what is uploaded, and keeps the list of objects.
// See docs/design/tiered.md.
package tiered

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"sort"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/segment/remote"
)

// ErrDamaged means that an object is missing, is too short, is archived, or fails verification.
var ErrDamaged = errors.New("the object is damaged or missing")

var errBadList = errors.New("invalid list of objects")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// Origin is the partition that has uploaded an object. A partition that was restored from a backup also reads objects
// of another origin.
type Origin struct {
	Cluster   string
	Topic     [16]byte
	Partition int32
}

// Object is an entry of a partition's list of objects.
type Object struct {
	Origin Origin
	Random uint64 // makes the name unique
	// The object provides the offsets [From, To), and contains [From, StoredTo). The two ranges differ only if a
	// recovery has cut the log inside the object.
	From, To, StoredTo int64
	Size               int64
	MaxTime            int64 // the largest timestamp in Unix ms, or -1 if there is none
	Created            int64 // when the segment was created or got its first batch, in Unix ms
	// The leader epochs of the first and the last batch, or -1 if the object has no batch.
	FirstEpoch, LastEpoch int32
	FooterSize, FooterCRC uint32 // of the footer with its trailer
}

// Key returns the object's name in the store.
func (o *Object) Key() string {
	return remote.TopicObjectName(o.Origin.Cluster, o.Origin.Topic, o.Origin.Partition, o.From, o.StoredTo, o.Random)
}

// RetentionTime returns the time in Unix ms from which retention.ms counts.
func (o *Object) RetentionTime() int64 {
	if o.MaxTime < 0 {
		return o.Created
	}
	return o.MaxTime
}

// EpochAt returns the leader epoch of an offset of the object, or -1 if it is not known without a download.
func (o *Object) EpochAt(offset int64) int32 {
	switch {
	case offset == o.From || o.FirstEpoch == o.LastEpoch:
		return o.FirstEpoch
	case offset == o.StoredTo-1:
		return o.LastEpoch
	}
	return -1
}

// Search returns the index of the first object that ends after offset, or len(list).
func Search(list []Object, offset int64) int {
	return sort.Search(len(list), func(i int) bool { return list[i].To > offset })
}

// entrySize is the size of an encoded Object without its origin.
const entrySize = 73

// AppendList encodes objects whose offsets are consecutive. Checkpoints and commands contain this encoding:
//
//	4 number of objects, each:
//	    1 1 if an origin follows, 0 if it is that of the previous object
//	      origin: 1 length, and that many bytes of cluster ID, 16 topic ID, 4 partition
//	    8 random part of the name, 8 from, 8 to, 8 end of the stored offsets, 8 size,
//	    8 largest timestamp, 8 creation time, 4 first epoch, 4 last epoch, 4 size and 4 CRC-32C of the footer
func AppendList(b []byte, list []Object) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(list)))
	for i := range list {
		o := &list[i]
		if i > 0 && o.Origin == list[i-1].Origin {
			b = append(b, 0)
		} else {
			b = append(append(b, 1, byte(len(o.Origin.Cluster))), o.Origin.Cluster...)
			b = appendUint32s(append(b, o.Origin.Topic[:]...), uint32(o.Origin.Partition))
		}
		b = appendInt64s(b, int64(o.Random), o.From, o.To, o.StoredTo, o.Size, o.MaxTime, o.Created)
		b = appendUint32s(b, uint32(o.FirstEpoch), uint32(o.LastEpoch), o.FooterSize, o.FooterCRC)
	}
	return b
}

// ParseList is the inverse of AppendList. The result does not alias b.
func ParseList(b []byte) ([]Object, error) {
	d := binfields.Reader{Rest: b}
	list := make([]Object, d.Count(uint64(d.Uint32()), entrySize))
	var origin Origin
	for i := range list {
		switch flag := d.Byte(); {
		case flag == 1:
			origin.Cluster = string(d.Bytes(int(d.Byte())))
			copy(origin.Topic[:], d.Bytes(len(origin.Topic)))
			origin.Partition = int32(d.Uint32())
		case flag != 0 || i == 0:
			d.Fail()
		}
		list[i] = Object{
			Origin: origin, Random: d.Uint64(), From: d.Int64(), To: d.Int64(), StoredTo: d.Int64(), Size: d.Int64(),
			MaxTime: d.Int64(), Created: d.Int64(), FirstEpoch: int32(d.Uint32()), LastEpoch: int32(d.Uint32()),
			FooterSize: d.Uint32(), FooterCRC: d.Uint32(),
		}
		if !list[i].valid() || (i > 0 && list[i].From != list[i-1].To) {
			return nil, fmt.Errorf("%w: entry %d", errBadList, i)
		}
	}
	if d.Bad || len(d.Rest) > 0 {
		return nil, fmt.Errorf("%w: length", errBadList)
	}
	return list, nil
}

func (o *Object) valid() bool {
	return 0 <= o.From && o.From < o.To && o.To <= o.StoredTo && len(o.Origin.Cluster) <= math.MaxUint8 &&
		trailerSize <= o.FooterSize && o.FooterSize <= maxFooterSize && int64(o.FooterSize) <= o.Size
}

func appendInt64s(b []byte, values ...int64) []byte {
	for _, v := range values {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

func appendUint32s(b []byte, values ...uint32) []byte {
	for _, v := range values {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}
