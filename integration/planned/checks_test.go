//go:build integration

package planned

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"
)

// This file checks the manual's promises after each step. It never limits how long a client takes, except that the
// test gives up after a long time.

var patience = flag.Duration("patience", 90*time.Second, "how long the test waits for a client that has stalled")

const (
	// fewMessages is the progress of a receiver without a backlog. It exceeds what such a receiver holds.
	fewMessages = 10
	// highWaterMark is libzmq's default for SNDHWM and RCVHWM, and batchBytes the most that it writes at once.
	highWaterMark = 1000
	batchBytes    = 8 << 10
)

// await waits until a condition returns nil. It calls the condition with s.mu held, and fails at once after a fault.
func (s *scene) await(condition func() error) {
	s.Helper()
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		var fault, pending error
		s.locked(func() {
			pending = condition()
			fault = s.fault
		})
		switch {
		case fault != nil:
			s.Fatalf("a client has noticed the planned work: %v", fault)
		case pending == nil:
			return
		case time.Since(began) > *patience:
			s.Fatalf("after %v:\n%v", *patience, pending)
		}
	}
}

// mark is the state of a link at the end of a step.
type mark struct {
	sent, received int
	stored         int // the length of the link's stream
}

// check waits until every link has made progress since the step, and has kept its promise for all earlier messages.
func (s *scene) check() {
	s.Helper()
	marks := map[*link]mark{}
	s.locked(func() {
		for _, l := range s.links {
			m := mark{sent: l.sent, received: len(l.received)}
			if log := s.streams[l.destination]; log != nil {
				m.stored = len(log.ids)
			}
			marks[l] = m
		}
	})
	s.await(func() error {
		var pending []error
		for _, l := range s.links {
			pending = append(pending, s.caughtUp(l, marks[l]))
		}
		return errors.Join(pending...)
	})

	// These faults cannot heal, so they need no waiting.
	var faults []error
	s.locked(func() {
		for _, l := range s.links {
			switch l.kind {
			case pushes:
				faults = append(faults, s.checkPushed(l, marks[l]))
			case subscribes:
				faults = append(faults, s.checkSubscribed(l))
			default:
				l.checked = marks[l].sent
			}
		}
		s.deleted = ""
		for _, c := range s.clients {
			c.closing = false
			c.closed = false
		}
	})
	if err := errors.Join(faults...); err != nil {
		s.Fatal(err)
	}
	s.Step("all clients have made progress")
}

// closeConnections runs a step that closes the connections of some clients, once each, and waits until they notice.
func (s *scene) closeConnections(of func(*client) bool, step func()) {
	s.locked(func() {
		for _, c := range s.clients {
			c.closing = of(c)
		}
	})
	step()
	s.await(func() error {
		for _, c := range s.clients {
			// A socket that binds may be connected to another broker, and a caller may have just replaced its socket.
			socket := c.links["socket"]
			mayMiss := c.broker == nil || (socket != nil && socket.kind == calls)
			if c.closing && !c.closed && !mayMiss {
				return fmt.Errorf("%s has kept a connection that this step should close", c.name)
			}
		}
		return nil
	})
}

// caughtUp returns what a link has not done yet since a mark, or nil.
func (s *scene) caughtUp(l *link, m mark) error {
	switch l.kind {
	case pushes:
		return s.pushedBeyond(l, m)
	case confirms, calls:
		return s.answeredBeyond(l, m)
	case subscribes:
		return s.subscribedBeyond(l, m)
	}

	want := fewMessages
	if l.kind == pulls {
		want += highWaterMark
	}
	if got := len(l.received) - m.received; got < want {
		return fmt.Errorf("%s has received %d messages since the step, want at least %d", l, got, want)
	}
	return nil
}

// answeredBeyond requires an outcome for each message before the mark, and a successful message after it. A message
// that was accepted or stored must have been received, unless its queue was deleted.
func (s *scene) answeredBeyond(l *link, m mark) error {
	emptied := s.deleted == "replies" && l.destination == s.deleted
	for number := l.checked; number < m.sent; number++ {
		outcome, ok := l.outcomes[number]
		if !ok {
			return fmt.Errorf("%s has no outcome, although its connection has lasted", l.id(number))
		}
		if succeeded(outcome) && !emptied && !s.delivered[l.id(number)] {
			return fmt.Errorf("%s was %s, but no receiver has got it", l.id(number), outcome)
		}
	}

	for number := m.sent; number < l.sent; number++ {
		if succeeded(l.outcomes[number]) {
			return nil
		}
	}
	return fmt.Errorf("%s has sent %d messages since the step, and none has succeeded", l, l.sent-m.sent)
}

// pushedBeyond requires that a message after the mark is stored.
func (s *scene) pushedBeyond(l *link, m mark) error {
	log := s.streams[l.destination]
	for number := m.sent; number < l.sent; number++ {
		if _, ok := log.positions[l.id(number)]; ok {
			return nil
		}
	}
	return fmt.Errorf("%s has sent %d messages since the step, and none is stored", l, l.sent-m.sent)
}

// checkPushed requires that the messages before the mark are stored in order. If a broker has closed the connection,
// the socket may have discarded one run of messages, and one that binds may have overtaken itself at another broker.
func (s *scene) checkPushed(l *link, m mark) error {
	log := s.streams[l.destination]
	binds := l.client.broker == nil
	mayOvertake := binds && l.client.closed

	var lost []int
	previous := -1
	if position, ok := log.positions[l.id(l.checked-1)]; ok {
		previous = position
	}
	for number := l.checked; number < m.sent; number++ {
		position, ok := log.positions[l.id(number)]
		if !ok {
			lost = append(lost, number)
			continue
		}
		if position < previous && !mayOvertake {
			return fmt.Errorf("%s is record %d, but an earlier message is record %d", l.id(number), position, previous)
		}
		previous = position
	}
	l.checked = m.sent
	if len(lost) == 0 {
		return nil
	}

	first, last := lost[0], lost[len(lost)-1]
	loss := fmt.Sprintf("%s has lost %d of its messages from %d to %d", l, len(lost), first, last)
	discardable := batchBytes/len(l.id(first)) + 1
	if binds {
		discardable += highWaterMark
	}
	switch {
	case !l.client.closed:
		return fmt.Errorf("%s, although its connection has lasted", loss)
	case last-first >= len(lost):
		return fmt.Errorf("%s, but one disconnect explains only one gap", loss)
	case len(lost) > discardable:
		return fmt.Errorf("%s, but its socket discards at most %d", loss, discardable)
	}
	s.Step("%s", loss)
	return nil
}

// subscribedBeyond requires that a subscriber has got a message that the test had not read at the mark.
func (s *scene) subscribedBeyond(l *link, m mark) error {
	log := s.streams[l.destination]
	if len(l.received)-m.received >= fewMessages {
		// The test's own consumer must have caught up too, because checkSubscribed needs the positions.
		for _, id := range l.received[m.received:] {
			if position, ok := log.positions[id]; ok && position >= m.stored {
				return nil
			}
		}
	}
	return fmt.Errorf("%s has received %d messages since the step, want at least %d and one from record %d on",
		l, len(l.received)-m.received, fewMessages, m.stored)
}

// checkSubscribed requires the order of the stream, and allows one gap for each connection that has ended.
func (s *scene) checkSubscribed(l *link) error {
	log := s.streams[l.destination]
	for l.checked = max(l.checked, 1); l.checked < len(l.received); l.checked++ {
		position, ok := log.positions[l.received[l.checked]]
		if !ok {
			return nil // the next step checks the rest
		}
		previous := log.positions[l.received[l.checked-1]]
		if position == previous+1 {
			continue
		}
		l.gaps++
		if position <= previous || l.gaps > l.client.disconnects {
			return fmt.Errorf("%s has got record %d after record %d; this is break %d after %d disconnects",
				l, position, previous, l.gaps, l.client.disconnects)
		}
	}
	return nil
}

// checkOutcomes requires that no message was delivered whose outcome says that it was not stored. It also counts
// the outcomes, so that a long run shows how often messages get none.
func (s *scene) checkOutcomes() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.links {
		for number, outcome := range l.outcomes {
			if refused(outcome) && s.delivered[l.id(number)] {
				s.Errorf("%s has the outcome %q, but a receiver has got it", l.id(number), outcome)
			}
			program, _, _ := strings.Cut(l.client.name, "-")
			word, _, _ := strings.Cut(outcome, " ")
			s.Saw(program + ": " + word)
		}
	}
}
