package rpc

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/protocol/record"
)

// A gateway sends the batches of many partitions that have the same leader in one request. A record that is in several
// batches is sent once, and the leader assembles the batches.
//
//	request: time in Unix ms (8), number of records (varint), the records, the batches, CRC-32C of all that (4)
//	batch:   topic (16), partition (4), flags (1), producer ID (8), sequence (4), number of runs (varint), and for each
//	         run of consecutive records the index of the first and their number (varints)
//	answer:  for each batch, a length (1) and the answer to a single append

const (
	// ManyBatches bounds the batches of one request.
	ManyBatches = 1024
	// ManyBytes bounds the total size of the assembled batches, unless there is only one.
	ManyBytes = 64 << 20
	// ManyTime is how long a leader waits for the batches of a request, so that one queue without a majority does not
	// hold up the others. The gateway then sends the unfinished batches on their own.
	ManyTime = time.Second
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// SharedRecord is an encoded record without its length and its offset delta, which depend on its place in a batch. It
// is immutable.
//
//	length (varint), attributes (1), timestamp delta (varint), offset delta (varint), key, value, headers
type SharedRecord struct{ head, tail []byte }

// CutRecord returns the first of the encoded records, which shares their memory, and its size. The size is 0 if the
// record is malformed.
func CutRecord(records []byte) (r SharedRecord, size int) {
	length, lengthSize := binary.Varint(records)
	if lengthSize <= 0 || length < 1 || length > int64(len(records)-lengthSize) {
		return r, 0
	}
	body := records[lengthSize : lengthSize+int(length)]
	_, timeSize := binary.Varint(body[1:])
	if timeSize <= 0 {
		return r, 0
	}
	_, deltaSize := binary.Varint(body[1+timeSize:])
	if deltaSize <= 0 {
		return r, 0
	}
	return SharedRecord{body[:1+timeSize], body[1+timeSize+deltaSize:]}, lengthSize + len(body)
}

// MaxSize bounds the size of the record at any place in a batch.
func (r *SharedRecord) MaxSize() int { return len(r.head) + len(r.tail) + 2*binary.MaxVarintLen32 }

// Append appends the record with an offset delta.
func (r *SharedRecord) Append(dst []byte, delta int32) []byte {
	number := binary.AppendVarint(make([]byte, 0, binary.MaxVarintLen32), int64(delta))
	dst = binary.AppendVarint(dst, int64(len(r.head)+len(number)+len(r.tail)))
	return append(append(append(dst, r.head...), number...), r.tail...)
}

// SharedBatch is a batch of a request for many partitions.
type SharedBatch struct {
	Key        meta.PartitionKey
	Flags      byte
	ProducerID int64
	Sequence   int32
	Records    []*SharedRecord
}

// MaxSize bounds the size of the assembled batch.
func (b *SharedBatch) MaxSize() int {
	size := record.HeaderSize
	for _, r := range b.Records {
		size += r.MaxSize()
	}
	return size
}

// AppendRequest appends the request that would send this batch on its own.
func (b *SharedBatch) AppendRequest(dst []byte, now int64) []byte {
	dst = append(AppendKey(dst, b.Key), b.Flags)
	start := len(dst)
	dst = append(dst, make([]byte, record.HeaderSize)...)
	for i, r := range b.Records {
		dst = r.Append(dst, int32(i))
	}
	record.Batch(dst[start:]).Seal(0, int32(len(b.Records)), now, now, b.ProducerID, 0, b.Sequence)
	return dst
}

// ManyRequest encodes a request for many partitions. Records count as equal if they have the same address.
func ManyRequest(now int64, batches []SharedBatch) []byte {
	var records, rest []byte
	var runs [][2]int
	indexes := map[*SharedRecord]int{}
	for i := range batches {
		b := &batches[i]
		runs = runs[:0]
		for _, r := range b.Records {
			index, known := indexes[r]
			if !known {
				index = len(indexes)
				indexes[r] = index
				records = r.Append(records, 0)
			}
			if n := len(runs); n > 0 && runs[n-1][0]+runs[n-1][1] == index {
				runs[n-1][1]++
			} else {
				runs = append(runs, [2]int{index, 1})
			}
		}
		rest = append(AppendKey(rest, b.Key), b.Flags)
		rest = binary.BigEndian.AppendUint64(rest, uint64(b.ProducerID))
		rest = binary.BigEndian.AppendUint32(rest, uint32(b.Sequence))
		rest = binary.AppendUvarint(rest, uint64(len(runs)))
		for _, run := range runs {
			rest = binary.AppendUvarint(binary.AppendUvarint(rest, uint64(run[0])), uint64(run[1]))
		}
	}
	request := binary.BigEndian.AppendUint64(make([]byte, 0, 24+len(records)+len(rest)), uint64(now))
	request = binary.AppendUvarint(request, uint64(len(indexes)))
	request = append(append(request, records...), rest...)
	return binary.BigEndian.AppendUint32(request, crc32.Checksum(request, castagnoli))
}

// ReadManyRequest decodes and checks what ManyRequest has encoded. The records share memory with the request.
func ReadManyRequest(request []byte) (now int64, batches []SharedBatch, err error) {
	end := len(request) - 4
	if end < 0 || crc32.Checksum(request[:end], castagnoli) != binary.BigEndian.Uint32(request[end:]) {
		return 0, nil, clusterwire.ErrMalformed
	}
	r := binfields.Reader{Rest: request[:end]}
	now = r.Int64()
	records := make([]*SharedRecord, r.Count(r.Uvarint(), 4))
	for i := range records {
		shared, size := CutRecord(r.Rest)
		if size == 0 {
			return 0, nil, clusterwire.ErrMalformed
		}
		records[i], r.Rest = &shared, r.Rest[size:]
	}
	for total := 0; len(r.Rest) > 0 && !r.Bad; {
		var b SharedBatch
		copy(b.Key.Topic[:], r.Bytes(len(b.Key.Topic)))
		b.Key.Partition, b.Flags = int32(r.Uint32()), r.Byte()
		b.ProducerID, b.Sequence = r.Int64(), int32(r.Uint32())
		for range r.Count(r.Uvarint(), 2) {
			first, count := r.Uvarint(), r.Uvarint()
			if first > uint64(len(records)) || count > uint64(len(records))-first || len(b.Records) > BatchBytes {
				return 0, nil, clusterwire.ErrMalformed
			}
			if run := records[first : first+count : first+count]; b.Records == nil {
				b.Records = run
			} else {
				b.Records = append(b.Records, run...)
			}
		}
		total += b.MaxSize()
		if len(b.Records) == 0 || len(batches) == ManyBatches || total > meta.MaxQueueBatch ||
			(total > ManyBytes && len(batches) > 0) {
			return 0, nil, clusterwire.ErrMalformed
		}
		batches = append(batches, b)
	}
	if r.Bad {
		return 0, nil, clusterwire.ErrMalformed
	}
	return now, batches, nil
}

// ManyAnswer joins the answers to the batches of a request.
func ManyAnswer(answers [][]byte) []byte {
	b := make([]byte, 0, 2*len(answers))
	for _, a := range answers {
		b = append(append(b, byte(len(a))), a...)
	}
	return b
}

// ReadManyAnswer returns the answers to the given number of batches. None of them is empty.
func ReadManyAnswer(b []byte, batches int) ([][]byte, error) {
	r, answers := binfields.Reader{Rest: b}, make([][]byte, batches)
	for i := range answers {
		if answers[i] = r.Bytes(int(r.Byte())); r.Bad || len(answers[i]) == 0 {
			return nil, clusterwire.ErrMalformed
		}
	}
	return answers, nil
}
