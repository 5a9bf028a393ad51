package consumer

import (
	"slices"

	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// streamBuffer holds the messages that a stream consumer has read and its client has not taken. It knows the cursor of
// each, so that they can be read again. The zero value is empty.
type streamBuffer struct {
	list []rpc.Delivery // each Number is still the offset
	runs []streamRun    // divide the list
}

// streamRun is a series of messages that one cursor has read.
type streamRun struct {
	cursor *streamCursor
	count  int
}

func (b *streamBuffer) len() int { return len(b.list) }

// add appends deliveries, and returns the buffer's copy of them.
func (b *streamBuffer) add(c *streamCursor, list []rpc.Delivery) []rpc.Delivery {
	if len(list) == 0 {
		return nil
	}
	b.runs = append(b.runs, streamRun{c, len(list)})
	b.list = append(b.list, list...)
	return b.list[len(b.list)-len(list):]
}

// take removes up to limit deliveries, and adds the partition to their numbers.
func (b *streamBuffer) take(limit int) []rpc.Delivery {
	taken := slices.Clip(b.list[:min(limit, len(b.list))])
	for i := range taken {
		run := &b.runs[0]
		taken[i].Number |= uint64(run.cursor.partition) << numberBits
		run.count--
		if run.count == 0 {
			b.runs = b.runs[1:]
		}
	}

	b.list = b.list[len(taken):]
	if len(b.list) == 0 {
		*b = streamBuffer{} // The arrays would keep the taken messages in memory.
	}
	return taken
}
