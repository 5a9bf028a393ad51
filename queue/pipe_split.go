package queue

// A leader stores or refuses a batch as a whole. A classic queue that refuses messages when it is full must not exceed its limit, so
// its leader asks the pipe to split a batch of which only some messages fit (see overflow.go). A queue that has reached
// x-max-delayed does the same to separate dead letters from the messages that it refuses.

import (
	"encoding/binary"
	"errors"

	"github.com/balsa-broker/balsa/protocol/record"
)

// splitError says that nothing was stored, and how many messages from the start of the batch are to be sent by themselves.
type splitError struct{ count int32 }

func (splitError) Error() string { return "queue: the batch has to be split" }

func splitAnswer(count int32) []byte {
	return binary.AppendUvarint([]byte{byte(appendSplit)}, uint64(count))
}

func readSplit(answer []byte) error {
	count, _ := binary.Uvarint(answer)
	return splitError{max(int32(count), 1)}
}

// deliver sends a batch, in parts if the leader asks for that, and tells the publishers the outcomes.
func (p *pipe) deliver(out *outgoing) {
	err := p.send(out)
	split, ok := errors.AsType[splitError](err)
	if !ok {
		p.finish(out, err)
		return
	}
	for rest, size := *out, split.count; rest.count > 0; {
		part, behind := rest.cut(min(size, rest.count))
		err := p.send(&part)
		if split, ok := errors.AsType[splitError](err); ok {
			size = split.count
			continue
		}
		p.finish(&part, err)
		// While the queue makes room, parts stay near the size that fitted. Otherwise the whole rest would be sent for each of them.
		rest, size = behind, 2*part.count
		if err != nil {
			size = rest.count
		}
	}
}

// finish tells the publishers the outcome of a batch, or routes it again if its queue was deleted.
func (p *pipe) finish(out *outgoing, err error) {
	if errors.Is(err, errDeleted) {
		p.reroute(out)
	} else {
		out.confirm(err)
	}
}

// cut returns the first n messages as a batch of their own, and the others. It does not change o. The others share the memory of o,
// and serve only to be cut again.
func (o *outgoing) cut(n int32) (first, rest outgoing) {
	first = outgoing{batch: make([]byte, record.HeaderSize), count: n, tags: o.tags[:n], flags: o.flags}
	rest = outgoing{batch: o.batch, count: o.count - n, tags: o.tags[n:], flags: o.flags}
	for delta := range n {
		var size int
		first.batch, size = appendRenumbered(first.batch, rest.batch[record.HeaderSize:], delta)
		rest.batch = rest.batch[size:]
	}
	left := int(n)
	for _, r := range o.runs {
		taken := min(left, r.count)
		left -= taken
		if taken > 0 {
			first.runs = append(first.runs, run{r.c, taken})
		}
		if taken < r.count {
			rest.runs = append(rest.runs, run{r.c, r.count - taken})
		}
	}
	return first, rest
}

// appendRenumbered appends the first of some records with another offset delta. It also returns the size of the original.
//
//	length (varint), attributes (1), timestamp delta (varint), offset delta (varint), key, value, headers
func appendRenumbered(dst, records []byte, delta int32) (out []byte, size int) {
	length, lengthSize := binary.Varint(records)
	body := records[lengthSize : lengthSize+int(length)]
	_, timeSize := binary.Varint(body[1:])
	_, deltaSize := binary.Varint(body[1+timeSize:])
	head, tail := body[:1+timeSize], body[1+timeSize+deltaSize:]
	number := binary.AppendVarint(make([]byte, 0, binary.MaxVarintLen32), int64(delta))
	dst = binary.AppendVarint(dst, int64(len(head)+len(number)+len(tail)))
	return append(append(append(dst, head...), number...), tail...), lengthSize + len(body)
}
