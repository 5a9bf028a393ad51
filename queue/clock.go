package queue

import "time"

// reading is what clock returned last. It counts for a millisecond: each message with a time to live asks.
type reading struct {
	at      time.Time
	ms      int64
	trusted bool
	alone   bool
}

// jitter is how far the median may step back because the clocks of others are not measured exactly.
const jitter = 1000 // ms

// clock is the median time of the living brokers, in ms since 1970. Nothing expires while it is not trusted (rule Q16). It never steps back
// by a little: a message would seem to be stored in the future.
func (s *Service) clock() (ms int64, trusted bool) {
	last := s.reading.Load()
	if last != nil && time.Since(last.at) < time.Millisecond {
		return last.ms, last.trusted
	}
	now, distrust := s.node.MedianTime()
	next := &reading{time.Now(), now.UnixMilli(), distrust == nil, s.alone()}
	if last != nil && next.ms < last.ms && last.ms-next.ms < jitter {
		next.ms = last.ms
	}
	if !s.reading.CompareAndSwap(last, next) {
		next = s.reading.Load() // another goroutine was first
	}
	return next.ms, next.trusted
}

// alone says that this broker hears no other one.
func (s *Service) alone() bool {
	for id := range s.node.Image().Brokers {
		if id != s.self && s.node.Alive(id) {
			return false
		}
	}
	return true
}

// clock is the time by which a leader decides. A leader that is cut off does not trust it: the median is its own clock then, and its
// commands may still be committed when the other replicas are back.
func (l *lead) clock() (ms int64, trusted bool) {
	ms, trusted = l.s.clock()
	if trusted && l.s.reading.Load().alone {
		t := l.s.node.Image().TopicsByID[l.key.Topic]
		trusted = t != nil && len(t.Partitions[l.key.Partition].Replicas) == 1
	}
	return ms, trusted
}

// frameTime is the time of a new frame. Without a trusted clock the ledger's time stands still.
func (l *lead) frameTime() int64 {
	if now, trusted := l.clock(); trusted {
		return now
	}
	return 0
}
