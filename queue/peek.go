package queue

import (
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

// Peeked is a message that was read without taking it.
type Peeked struct {
	Offset  int64
	Message message.Message
}

// peekBytes is the size at which Peek takes no further message.
const peekBytes = 8 << 20

// Peek returns up to limit messages of a partition that no consumer holds, in the order in which they will be delivered or forwarded. There are fewer if
// they are large. The queue does not notice. led is false if this broker does not lead the partition.
func (s *Service) Peek(key meta.PartitionKey, limit int) (list []Peeked, led bool, err error) {
	l := s.leadOf(key)
	if l == nil || !l.leads() {
		return nil, false, nil
	}
	var ranges []ledger.Range
	var end int64
	l.awaitScreened(l.ctx)
	l.view(func(book *ledger.Ledger) {
		if end = book.End(); !l.forwards {
			ranges = book.OldestReady(int64(limit), knownBelow(book))
			return
		}
		book.EachDelayed(func(offset, _ int64) bool {
			ranges = append(ranges, ledger.Range{First: uint64(offset), Last: uint64(offset)})
			return len(ranges) < limit
		})
	})
	size := 0
	for _, r := range ranges {
		for offset := int64(r.First); offset <= int64(r.Last) && size < peekBytes; offset++ {
			m, err := l.messages.read(l, offset, end)
			if errors.Is(err, errNoMessage) { // a marker of a transaction, or it was settled meanwhile
				continue
			}
			if err != nil {
				return nil, true, err
			}
			size += m.message.Size()
			list = append(list, Peeked{offset, m.message})
		}
	}
	return list, true, nil
}
