package rpc

import (
	"testing"
	"time"
)

func TestAnswerSizeFollowsTheLink(t *testing.T) {
	for name, c := range map[string]struct {
		roundTrip      time.Duration
		bytesPerSecond int
		want           int
	}{
		"the same broker":       {0, 1e9, MinAnswerBytes},
		"a nearby broker":       {200 * time.Microsecond, 1e9, 1 << 20},
		"a distant broker":      {10 * time.Millisecond, 1e9, MaxAnswerBytes},
		"a distant, slow link":  {100 * time.Millisecond, 1e6, 256 << 10},
		"a link that is choked": {time.Second, 1e5, MinAnswerBytes},
	} {
		// Begin at both ends of the range.
		for _, s := range []AnswerSize{{}, {doublings: 6}} {
			for range 20 {
				bytes := s.Bytes(MaxAnswerBytes)
				transfer := time.Duration(bytes) * time.Second / time.Duration(c.bytesPerSecond)
				s.Observe(bytes, c.roundTrip+transfer, c.roundTrip)
			}
			if got := s.Bytes(MaxAnswerBytes); got != c.want {
				t.Errorf("%s: answers of %d bytes, want %d", name, got, c.want)
			}
			if got := s.Bytes(0); got != MinAnswerBytes {
				t.Errorf("%s: answers of %d bytes without room", name, got)
			}
		}
	}
}

// Further large answers would miss their deadlines, and occupy the link for nothing.
func TestAnswersAreSmallAndSingleAsSoonAsOneIsSlow(t *testing.T) {
	const roundTrip = 10 * time.Millisecond
	s := AnswerSize{doublings: 6}
	s.Observe(MinAnswerBytes, longestAnswer, roundTrip)
	if got := s.Bytes(MaxAnswerBytes); got != MinAnswerBytes || !s.Slow() {
		t.Errorf("after a slow answer, the next has %d bytes, and the link counts as slow: %t", got, s.Slow())
	}

	s.Observe(MinAnswerBytes, 2*roundTrip, roundTrip)
	if s.Slow() {
		t.Error("the link counts as slow after a quick answer")
	}
}
