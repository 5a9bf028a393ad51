package zeromq

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

var errStillFull = errors.New("the connection ended while the queue was full")

// maxRound limits the messages of which a sender keeps copies.
const maxRound = 256

// sender is the role for PUSH and PUB sockets.
//
// A full queue with reject-publish blocks a PUSH socket. Only the queue's leader knows whether it is full, so the
// messages for such a queue are published in rounds. A round has the messages of one read from the socket, and the next
// read waits until all of them are stored.
type sender struct {
	passive
	c *conn

	round   []*attempt
	checked *meta.Image // the metadata from which rejects was derived
	rejects bool
}

// attempt is a message of a round.
type attempt struct {
	c    *conn
	body zmtp.Message
	full atomic.Bool // the queue has refused the last try for lack of room
}

// Confirmed implements queue.Confirmer.
func (a *attempt) Confirmed(tags []uint64, err error) {
	if err != nil && refusal.KindOf(err) == refusal.Full {
		a.full.Store(true)
		return
	}
	a.c.Confirmed(tags, err)
}

func openSender(c *conn, t *meta.Topic) (role, error) { return &sender{c: c}, gateway.Writable(t) }

func (s *sender) message(m zmtp.Message, tooLarge error) error {
	if tooLarge != nil {
		return s.c.drop(tooLarge)
	}
	if !s.waitsForRoom() {
		return s.c.store(m, nil, s.c)
	}

	// The reader reuses its buffer. A large message ends the round, so it needs no copy.
	last := len(m.Data) > zmtp.MaxCommand || len(s.round) == maxRound-1
	if !last {
		m = zmtp.Message{Data: bytes.Clone(m.Data), Sizes: slices.Clone(m.Sizes)}
	}
	a := &attempt{c: s.c, body: m}
	s.round = append(s.round, a)
	if err := s.c.store(m, nil, a); err != nil || !last {
		return err
	}
	return s.beforeRead()
}

// waitsForRoom reports whether a message that the queue refuses is to be tried again. With reject-publish-dlx, every
// try would be dead-lettered.
func (s *sender) waitsForRoom() bool {
	if s.c.socketName != "PUSH" || !s.c.destination.HasLedger() {
		return false
	}
	if img := s.c.s.Node.Image(); img != s.checked {
		limits := options.ForQueue(img, s.c.e.topicID)
		s.checked = img
		s.rejects = limits != nil && limits.RejectPublish && !limits.DeadLetterRejected
	}
	return s.rejects
}

// beforeRead ends the round. It repeats the refused messages one at a time, which keeps their order.
func (s *sender) beforeRead() error {
	if len(s.round) == 0 {
		return nil
	}
	if err := s.awaitOutcomes(); err != nil {
		return err
	}
	for _, a := range s.round {
		if err := s.repeat(a); err != nil {
			return err
		}
	}
	s.round = nil
	return nil
}

// repeat publishes a message again for as long as the queue is full.
func (s *sender) repeat(a *attempt) error {
	if !a.full.Load() {
		return nil
	}
	c := s.c
	c.e.countBlocked(1)
	defer c.e.countBlocked(-1)

	pause := retry.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for a.full.Swap(false) {
		if !s.waitsForRoom() {
			return c.store(a.body, nil, c)
		}

		err := c.store(a.body, nil, a)
		if err == nil {
			err = s.awaitOutcomes()
		}
		if err == nil && a.full.Load() {
			c.link.Memory.Pause(true)
			err = pause.Wait(c.ctx)
			c.link.Memory.Pause(false)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *sender) awaitOutcomes() error {
	s.c.link.Memory.Pause(true)
	defer s.c.link.Memory.Pause(false)
	return s.c.session.AwaitStored(s.c.ctx)
}

// close counts the messages that were still waiting for room.
func (s *sender) close() {
	for _, a := range s.round {
		if a.full.Load() {
			_ = s.c.drop(errStillFull)
		}
	}
}
