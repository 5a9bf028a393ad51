package locate

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// Offsets are a partition's offsets as reported by its leader.
type Offsets struct {
	Start         int64 // log start offset
	HighWatermark int64 // after the last committed record
}

const (
	offsetsTimeout = 5 * time.Second
	maxOffsetsCall = 200_000 // partitions in one call
)

// Offsets fetches the offsets of partitions from their leaders concurrently, within five seconds. A partition is
// omitted if its leader is unknown or does not respond. Leadership is not verified, so a deposed leader may report a
// slightly stale high watermark.
func (lc *Locator) Offsets(ctx context.Context, parts []meta.PartitionKey) map[meta.PartitionKey]Offsets {
	ctx, cancel := context.WithTimeout(ctx, offsetsTimeout)
	defer cancel()
	byLeader := map[int32][]meta.PartitionKey{}
	for _, p := range parts {
		if l, ok := lc.Leader(p.Topic, p.Partition); ok {
			byLeader[l.Node] = append(byLeader[l.Node], p)
		}
	}
	out := make(map[meta.PartitionKey]Offsets, len(parts))
	for len(byLeader) > 0 && ctx.Err() == nil {
		asked, questions := map[int32][]meta.PartitionKey{}, map[int32][]byte{}
		for node, list := range byLeader {
			asked[node] = list[:min(len(list), maxOffsetsCall)]
			questions[node] = encodePartitions(asked[node])
			if byLeader[node] = list[len(asked[node]):]; len(byLeader[node]) == 0 {
				delete(byLeader, node)
			}
		}
		lc.peers.AskEach(ctx, offsetsTimeout, wire.KindOffsets, questions, func(node int32, answer []byte) {
			r := wire.Reader{Rest: answer}
			for _, p := range asked[node] {
				start, mark := r.Uvarint(), r.Uvarint()
				if r.Bad {
					break
				}
				if start > 0 {
					out[p] = Offsets{Start: int64(start - 1), HighWatermark: int64(mark)}
				}
			}
		})
	}
	return out
}

// encodePartitions encodes a request. The response has one row for each row of the request:
//
//	request:  topic ID (16 bytes) | partition uvarint
//	response: log start + 1 uvarint (0: not the leader) | high watermark uvarint
func encodePartitions(parts []meta.PartitionKey) []byte {
	b := make([]byte, 0, 18*len(parts))
	for _, p := range parts {
		b = append(b, p.Topic[:]...)
		b = binary.AppendUvarint(b, uint64(uint32(p.Partition)))
	}
	return b
}

// AnswerOffsets handles wire.KindOffsets. The function local returns the offsets of a partition that is led here.
func AnswerOffsets(payload []byte, local func(meta.PartitionKey) (o Offsets, leads bool)) ([]byte, error) {
	var out []byte
	for r := (&wire.Reader{Rest: payload}); len(r.Rest) > 0; {
		var k meta.PartitionKey
		copy(k.Topic[:], r.Bytes(len(k.Topic)))
		k.Partition = wire.Int32(r)
		if r.Bad {
			return nil, wire.ErrMalformed
		}
		start, mark := uint64(0), uint64(0)
		if o, leads := local(k); leads {
			start = uint64(o.Start) + 1
			mark = uint64(o.HighWatermark)
		}
		out = binary.AppendUvarint(binary.AppendUvarint(out, start), mark)
	}
	return out, nil
}
