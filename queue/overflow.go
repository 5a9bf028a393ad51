package queue

import (
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
)

// exactLimit reports whether the queue refuses exactly the messages that would exceed its limits. As in RabbitMQ, a classic queue does,
// and a quorum queue may accept a few more.
func (l *limits) exactLimit() bool {
	return l != nil && l.refuses && !l.quorum && (l.maxLength >= 0 || l.maxBytes >= 0)
}

// room tells whether the first message of a batch fits into the queue, and for how many messages in a row the same holds. The caller
// holds l.admission until the batch is stored, so that no other gateway takes the same room.
func (l *lead) room(limits *limits, b record.Batch) (fits bool, count int32) {
	messages := int64(b.Count())
	if limits.maxLength >= 0 {
		l.view(func(book *ledger.Ledger) { messages = min(messages, limits.maxLength-book.Ready()) })
	}
	if messages <= 0 {
		return false, b.Count()
	}
	if limits.maxBytes < 0 {
		return true, int32(messages)
	}
	l.weigh(limits)
	bytes := limits.maxBytes - l.tending.bytes.Load()
	_ = record.ForEach(b, record.Limits{}, func(r *record.Record) bool { // the batch was checked
		size := int64(len(r.Value))
		if count == 0 {
			fits = size <= bytes
		}
		if fits != (size <= bytes) {
			return false
		}
		count++
		if fits {
			bytes -= size
		}
		return !fits || int64(count) < messages
	})
	return fits, count
}

// leadingLetters tells whether the first message of a batch is a dead letter, and for how many messages in a row the same holds.
func (l *lead) leadingLetters(b record.Batch) (letters bool, count int32) {
	parser := l.parser()
	_ = record.ForEach(b, record.Limits{}, func(r *record.Record) bool { // the batch was checked
		letter := parser.Parse(r).Letter
		if count > 0 && letter != letters {
			return false
		}
		letters = letter
		count++
		return true
	})
	return letters, count
}
