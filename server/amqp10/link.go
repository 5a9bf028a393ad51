package amqp10

import (
	"bytes"
	"context"
	"sync"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/queue"
)

// link is what incoming and outgoing links have in common. One task opens a link, and another one closes it.
type link struct {
	c      *conn
	s      *session
	role   role
	name   string
	handle uint32
	size   int // of the attach frame

	ctx    context.Context // ends when the link begins to close
	cancel context.CancelFunc
	// busy counts the goroutines that use the role without the lock. It grows only under the lock, and before the link
	// begins to close.
	busy      sync.WaitGroup
	done      chan struct{} // closed when the link is closed
	temporary string        // the queue that ends with the link; written while the link opens

	// The connection's lock guards the fields below.
	attached, closing          bool
	reason                     error // why the broker closes the link, or nil
	detachSent, detachReceived bool
	suspended                  bool   // the client has detached the link without closing it
	count, credit              uint32 // delivery-count and link-credit
	drain, echo                bool
}

// role is the part of a link that depends on its direction.
type role interface {
	// open checks the client's attach frame, and fills in the reply. It may wait for other brokers.
	open(request, reply *wire.Attach) error
	// startLocked is called after the reply was queued.
	startLocked()
	flowLocked(*wire.Flow)
	// close frees what the link holds. Unsettled deliveries get the given outcome.
	close(queue.Outcome)
}

func (s *session) attach(fields wire.Value) error {
	a, err := wire.ReadAttach(bytes.Clone(fields))
	if err != nil {
		return err
	}
	c := s.c
	c.Mu.Lock()
	old := s.links[a.Handle]
	reused := old != nil && old.detachReceived
	c.Mu.Unlock()
	if reused { // a client may reuse a number without waiting for the reply
		if err := c.Await(old.done); err != nil {
			return err
		}
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	switch {
	case s.ending:
	case a.Handle > handleMax:
		return wire.Errorf(wire.FramingError, "handle %d is above the handle-max of %d", a.Handle, handleMax)
	case s.links[a.Handle] != nil:
		s.endLocked(wire.Errorf(wire.HandleInUse, "handle %d is in use", a.Handle))
	case c.links >= maxLinks || c.attachBytes+len(fields) > maxAttachBytes:
		s.endLocked(wire.Errorf(wire.ResourceLimitExceeded,
			"a connection may have %d links, with attach frames of %d bytes in total", maxLinks, maxAttachBytes))
	default:
		s.addLinkLocked(&a, len(fields))
	}
	return nil
}

func (s *session) addLinkLocked(a *wire.Attach, size int) {
	c := s.c
	l := &link{c: c, s: s, name: a.Name, handle: a.Handle, size: size, done: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(c.Ctx)
	if a.Receiver {
		l.role = &outgoing{link: l}
	} else {
		l.role, l.count = &incoming{link: l, writer: c.Session.Writer("transfer")}, a.DeliveryCount
	}
	s.links[l.handle] = l
	s.everAttached.SetBit(&s.everAttached, int(l.handle), 1)
	c.links++
	c.attachBytes += size

	stream := a.Receiver && c.isStream(a.Source)
	if stream {
		s.openingStreams++
		s.streamsDeadline = time.Now().Add(amqpconn.FlushTime)
	}

	l.busy.Add(1)
	c.spawn(func() {
		defer l.busy.Done()
		l.answer(a)
		if stream {
			c.locked(s.streamOpenedLocked)
		}
	})
}

// isStream reports whether the source of an attach frame is a stream. Errors are left to the link's task.
func (c *conn) isStream(source wire.Value) bool {
	from, _ := wire.ReadTerminus(source)
	d, _ := parseAddress(from.Address)
	q, exists := c.Queues.Queue(c.VHost, d.key)
	return exists && !q.Topic.HasLedger()
}

func (s *session) streamOpenedLocked() {
	s.openingStreams--
	s.c.Changed.Broadcast()
}

// awaitStreams keeps a message from overtaking the session's earlier attach of a stream receiver, which would start
// behind it. The wait holds up the whole connection, so it is short.
func (s *session) awaitStreams() {
	if s.streamsDeadline.IsZero() {
		return
	}

	s.c.AwaitChange(time.Until(s.streamsDeadline), func() bool { return s.openingStreams == 0 })
	s.streamsDeadline = time.Time{}
}

// answer opens the link, or refuses it with an attach frame that has neither source nor target.
func (l *link) answer(a *wire.Attach) {
	reply := wire.Attach{
		Name: a.Name, Handle: a.Handle, Receiver: !a.Receiver, SendMode: a.SendMode, Source: a.Source, Target: a.Target,
	}
	if a.Receiver && a.SendMode == wire.SendSettled {
		reply.ReceiveMode = a.ReceiveMode // It has no effect on such a link.
	}

	err := l.c.Session.AdmitState()
	switch {
	case err != nil:
	case a.Resumes:
		err = wire.Errorf(wire.NotImplemented, "links cannot be resumed")
	case a.ReceiveMode != wire.ReceiveFirst && a.SendMode != wire.SendSettled:
		err = wire.Errorf(wire.NotImplemented, "the receiver settle mode 'second' is not supported")
	default:
		err = l.role.open(a, &reply)
	}
	if err != nil {
		reply.Source, reply.Target = nil, nil
	}
	l.c.Mu.Lock()
	defer l.c.Mu.Unlock()
	if (l.s.ending || l.c.Gone()) && !l.detachReceived {
		return
	}
	l.c.sendLocked(l.s.channel, reply.Encode())
	l.attached = true
	if err != nil {
		l.closeLocked(err)
	} else if !l.closing {
		l.role.startLocked()
		l.echoLocked()
	}
}

// declareTemporary creates the queue for a dynamic source or target.
func (l *link) declareTemporary() error {
	info, err := l.c.Session.DeclareQueue(l.c.Ctx, queue.Declare{VHost: l.c.VHost, Exclusive: true})
	l.temporary = info.Name
	return err
}

func (l *link) activeLocked() bool { return l.attached && !l.closing }

// echoLocked answers a request for the link's state, which may arrive before the link is attached.
func (l *link) echoLocked() {
	if !l.echo || !l.attached {
		return
	}

	if o, ok := l.role.(*outgoing); ok && o.consumer != nil {
		o.countAvailableLocked()
		return
	}
	l.echo = false
	l.sendFlowLocked()
}

func (l *link) sendFlowLocked() { l.s.sendFlowLocked(l.stateLocked()) }

func (l *link) stateLocked() wire.Flow {
	return wire.Flow{HasLink: true, Handle: l.handle, DeliveryCount: l.count, Credit: l.credit, Drain: l.drain}
}

func (s *session) detachLocked(fields wire.Value) error {
	handle, closed, err := wire.ReadDetach(fields)
	if l := s.links[handle]; err == nil && l != nil && !s.ending {
		l.detachReceived, l.suspended = true, !closed
		l.closeLocked(nil)
		s.c.Changed.Broadcast() // The link may already be closing, and waiting for the client.
		if l.detachSent {
			l.forgetLocked()
		}
	}
	return err
}

// fail closes the link with an error.
func (l *link) fail(err error) { l.c.locked(func() { l.closeLocked(err) }) }

// closeLocked stops the link at once. It sends the detach frame when the queue has taken the link's messages back.
func (l *link) closeLocked(err error) {
	if l.closing {
		return
	}
	l.closing = true
	l.reason = err
	l.cancel()
	c, reason, withSession := l.c, l.c.report("link", err), l.s.ending
	outcome := queue.Released
	if withSession && !c.forced {
		outcome = queue.Abandoned
	}
	c.spawn(func() {
		defer close(l.done)
		l.busy.Wait()
		l.role.close(outcome)
		l.deleteTemporary()
		c.locked(func() {
			if !withSession && l.attached {
				closed := !l.suspended || reason != nil
				c.sendLocked(l.s.channel, wire.Composite(wire.DescribesDetach, l.handle, closed, reason))
			}
			l.detachSent = true
			if l.detachReceived {
				l.forgetLocked()
			}
		})
	})
}

func (l *link) deleteTemporary() {
	if c := l.c; l.temporary != "" && c.Ctx.Err() == nil {
		c.Session.DropExclusive(c.Ctx, c.VHost, l.temporary)
	}
}

// forgetLocked frees the handle.
func (l *link) forgetLocked() {
	if l.s.links[l.handle] == l {
		delete(l.s.links, l.handle)
		l.c.links--
		l.c.attachBytes -= l.size
	}
}
