package rpc

import "time"

const (
	// MinAnswerBytes is the size at which a nearby gateway's answer gets no more messages. A small answer soon makes
	// way for the messages of other queues.
	MinAnswerBytes = 64 << 10
	// MaxAnswerBytes is the largest such size, for a distant gateway.
	MaxAnswerBytes = 4 << 20

	// answerRoundTrips is how many round trips of the network an answer may take, from its request to its arrival.
	// The distance then costs at most a small part of the rate.
	answerRoundTrips = 8
	// longestAnswer keeps the answers on a slow link far below FreshFor.
	longestAnswer = 500 * time.Millisecond
)

// AnswerSize adapts the size of consecutive answers to the distance between two brokers. Few answers are in flight at a
// time, so a fixed size would limit the bytes for each round trip. Answers also shrink if the link or the leader's disk
// is slow. The zero value begins with MinAnswerBytes.
type AnswerSize struct {
	doublings int
	slow      bool
}

// Slow reports whether the last full answer took so long that several in a row could miss their deadlines.
func (s AnswerSize) Slow() bool { return s.slow }

// Bytes returns the size of the next answer. It exceeds the argument room only up to MinAnswerBytes.
func (s AnswerSize) Bytes(room int) int {
	return max(MinAnswerBytes, min(MinAnswerBytes<<s.doublings, room))
}

// Observe records an answer's size and duration, and the current round trip of the network.
func (s *AnswerSize) Observe(bytes int, took, roundTrip time.Duration) {
	if bytes < MinAnswerBytes {
		return // The request has waited for news.
	}

	size, allowed := MinAnswerBytes<<s.doublings, min(answerRoundTrips*roundTrip, longestAnswer)
	s.slow = took >= longestAnswer
	switch {
	case s.slow:
		s.doublings = 0
	case took >= allowed:
		s.doublings = max(s.doublings-1, 0)
	case 2*took < allowed && bytes >= size && size < MaxAnswerBytes:
		s.doublings++
	}
}

// WindowFor returns the bytes that a consumer needs in flight to read a gigabyte a second over this distance, within
// WindowBytes and MaxWindowBytes.
func WindowFor(roundTrip time.Duration) int {
	return int(min(max(roundTrip.Nanoseconds(), WindowBytes), MaxWindowBytes))
}
