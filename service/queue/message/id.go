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

// HeaderRocketMQ is the first header of a record that a RocketMQ client has sent.
const HeaderRocketMQ = "rocketmq"

// HasKey reports whether a search for a key finds a record with the given key and name of the first header. A RocketMQ
// client joins the keys of a message with spaces, and each of them counts.
func HasKey(key []byte, firstHeader string, wanted []byte) bool {
	if firstHeader == HeaderRocketMQ && len(wanted) > 0 {
		for word := range bytes.SplitSeq(key, []byte(" ")) {
			if bytes.Equal(word, wanted) {
				return true
			}
		}
	}
	return key != nil && bytes.Equal(key, wanted)
}
