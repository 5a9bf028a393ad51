package queue

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/router"
)

// Publish sends a message to the queues and streams that its exchange chooses. routed is false if there is none; then c hears nothing. The
// error is a *refusal.Error if the message can go nowhere. The message is copied. What one goroutine publishes keeps its order in each queue.
// It waits while the broker has no metadata lease.
func (s *Service) Publish(vhost string, m *message.Message, c Confirmer, tag uint64) (routed bool, err error) {
	if err := s.AwaitLease(s.ctx); err != nil {
		return false, err
	}
	return s.publish(vhost, m, nil, c, tag)
}

// publish is Publish, but leaves out the queues for which without returns true. It may be nil.
func (s *Service) publish(vhost string, m *message.Message, without func(queue string) bool, c Confirmer, tag uint64) (routed bool, err error) {
	if err := s.checkSize(m); err != nil {
		return false, err
	}
	if id, ok := mailboxBroker(m.RoutingKey); ok && m.Exchange == "" {
		known := s.node.Image().Brokers[id] != nil
		if known {
			s.reply(id, m, c, tag)
		}
		return known, nil
	}
	list := targets.Get().(*[]router.Target)
	to, err := (*list)[:0], error(nil)
	defer func() {
		clear(to) // so that they hold no metadata
		*list = to
		targets.Put(list)
	}()
	if m.Letter {
		to, err = router.RouteLetter(s.node.Image(), vhost, m, to)
	} else {
		to, err = router.Route(s.node.Image(), vhost, m, to)
	}
	if err != nil {
		return false, unroutable(err, vhost, m.Exchange)
	}
	to = slices.DeleteFunc(to, func(t router.Target) bool {
		return s.ownerStopped(t.Topic) || (without != nil && t.Topic.Queue != nil && without(t.Topic.Queue.Name))
	})
	if len(to) > 0 && message.MayDelay(m.Properties) {
		if err = s.delayed(vhost, m, to); err != nil {
			return false, err
		}
	}
	if !m.Letter && slices.ContainsFunc(to, func(t router.Target) bool { return t.Topic.Queue.Half() }) {
		if m, err = checkHalf(m); err != nil {
			return false, err
		}
	}
	s.send(to, m, c, tag)
	return len(to) > 0, nil
}

// checkHalf refuses a message that a half queue cannot use. A half message counts for x-max-delayed, and a decision does not.
func checkHalf(m *message.Message) (*message.Message, error) {
	_, decision, err := m.Half()
	if err != nil {
		return nil, refusal.Errorf(refusal.Invalid, "a queue of half messages refuses the message: %v", err)
	}
	counted := *m
	counted.Undecided = decision == ""
	return &counted, nil
}

// send gives a message to the pipes of its targets.
func (s *Service) send(to []router.Target, m *message.Message, c Confirmer, tag uint64) {
	var letter *letterConfirmer
	if len(to) > 1 {
		letter, _ = c.(*letterConfirmer)
		all := &shared{c: c, tag: [1]uint64{tag}}
		all.left.Store(int32(len(to)))
		c = all
	}
	for i := range to {
		t, c := &to[i], c
		if letter != nil {
			copied := letterCopy{c, &letter.takenBy, meta.PartitionKey{Topic: t.Topic.ID}}
			if copied.taken() {
				c.Confirmed([]uint64{tag}, nil)
				continue
			}
			c = copied
		}
		key := meta.PartitionKey{Topic: t.Topic.ID}
		var recordKey []byte
		if t.Keyed {
			recordKey = []byte(t.Key)
		}
		if n := len(t.Topic.Partitions); n > 1 && t.Keyed {
			key.Partition = router.Partition(t.Key, n)
		} else if n > 1 {
			key.Partition = int32(s.turn.Add(1) / messagesInTurn % uint64(n))
		}
		s.pipeTo(key, recordKey, waitingIn(t.Topic, cmp.Or(t.Message, m)), c, tag)
	}
}

// waitingIn returns a message as one target takes it. Only a half queue holds a half message back: a stream takes no delayed message at all.
func waitingIn(t *meta.Topic, m *message.Message) *message.Message {
	if !m.Undecided || !t.Queue.Half() {
		return m
	}
	waiting := *m
	waiting.Delayed = true
	return &waiting
}

// targets has lists for the router, so that a message needs no new one.
var targets = sync.Pool{New: func() any { return new([]router.Target) }}

// messagesInTurn is how many messages without a key follow each other in one partition: batches should not become small.
const messagesInTurn = 64

// unroutable is what a client is told of an exchange that takes no message.
func unroutable(err error, vhost, exchange string) error {
	switch {
	case errors.Is(err, router.ErrNoExchange):
		return noExchange(vhost, exchange)
	case errors.Is(err, router.ErrInternal):
		return refusal.Errorf(refusal.Forbidden, "cannot publish to internal exchange '%s' in vhost '%s'", exchange, vhost)
	}
	return refusal.Errorf(refusal.Invalid, "%v", err)
}

// recordOverhead is room for a message's names and for the record and batch around it.
const recordOverhead = 2 << 10

// deathRoom is room for the headers of a dead letter: a message that was published must fit when it dies.
const deathRoom = 64 << 10

func (s *Service) pipeTo(key meta.PartitionKey, recordKey []byte, m *message.Message, c Confirmer, tag uint64) {
	for !s.pipeOf(key).publish(recordKey, m, c, tag) {
	}
}

func (s *Service) pipeOf(key meta.PartitionKey) *pipe {
	s.pipeMu.RLock()
	p := s.pipes[key]
	s.pipeMu.RUnlock()
	if p != nil {
		return p
	}
	s.pipeMu.Lock()
	defer s.pipeMu.Unlock()
	if p = s.pipes[key]; p == nil {
		p = &pipe{s: s, key: key, producerID: -1, largest: largestBatch{bytes: maxMessage}}
		if t := s.node.Image().TopicsByID[key.Topic]; t != nil {
			p.queue, p.temporary = t.Queue, t.Temporary()
		}
		s.pipes[key] = p
	}
	return p
}

// dropIdlePipes lets go of the pipes that were not used for long.
func (s *Service) dropIdlePipes() {
	s.pipeMu.Lock()
	defer s.pipeMu.Unlock()
	for key, p := range s.pipes {
		if p.retire() {
			delete(s.pipes, key)
		}
	}
}

// shared confirms a message to its publisher when all targets have it.
type shared struct {
	c    Confirmer
	tag  [1]uint64
	left atomic.Int32
	err  atomic.Pointer[error]
}

// Confirmed is called by each target's pipe.
func (s *shared) Confirmed(tags []uint64, err error) {
	if err != nil {
		s.err.Store(&err)
	}
	if s.left.Add(-int32(len(tags))) > 0 {
		return
	}
	if failed := s.err.Load(); failed != nil {
		err = *failed
	}
	s.c.Confirmed(s.tag[:], err)
}
