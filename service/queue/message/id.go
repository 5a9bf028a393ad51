package message

import "bytes"

// HeaderDeduplication holds the ID by which a queue recognizes a duplicate.
const HeaderDeduplication = "x-deduplication-header"

// HeaderRedriven counts how often a message was moved out of a dead-letter queue.
const HeaderRedriven = "balsa-redriven"

// DeduplicationID returns the text by which a queue recognizes a duplicate, or "" if the message is never one. With
// orMessageID, a message without HeaderDeduplication is known by its message ID.
//
// A dead-lettered or redriven message has none. It may return to a queue that has seen it, and must not be dropped.
func (m *Message) DeduplicationID(orMessageID bool) string {
	if m.Letter || (!orMessageID && !bytes.Contains(m.Properties, []byte(HeaderDeduplication))) {
		return ""
	}

	var f Fields
	f.Read(m)
	if _, redriven := f.Get(HeaderRedriven); redriven {
		return ""
	}
	id, _ := f.Get(HeaderDeduplication)
	if id == "" && orMessageID {
		id, _ = f.Get(HeaderID)
	}
	return id
}
