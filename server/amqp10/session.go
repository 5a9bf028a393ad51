package amqp10

import (
	"maps"
	"math/big"
	"slices"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

// session is one session of a connection. The broker uses the client's channel and handle numbers as its own. Counters
// of 32 bits wrap around.
type session struct {
	c       *conn
	channel uint16
	done    chan struct{} // closed when the broker has sent its end frame

	// streamsDeadline belongs to the reader goroutine. See awaitStreams.
	streamsDeadline time.Time

	// The connection's lock guards the fields below.
	links                map[uint32]*link
	everAttached         big.Int // a bit for each handle that has had a link
	openingStreams       int     // receivers of streams whose attach is not answered yet
	ending               bool    // either side has ended the session, so frames are ignored
	endSent, endReceived bool

	nextIncoming, nextOutgoing uint32     // these count transfer frames
	window                     uint32     // how many more transfer frames the client accepts
	incomingWindow             uint32     // how many more the broker accepts
	grantedWindow              uint32     // its value when it was last renewed
	unstored                   int64      // the sizes in the tags of the messages that have no outcome yet
	frameSizes                 recentSize // of the client's transfer frames
	holder                     *outgoing  // the link whose current message did not fit into the window
	stalled                    bool       // a link waits for the window, or for the holder
	windowOpened               func()     // set while deliveries wait for the window

	nextDelivery uint64 // its low 32 bits are the next delivery ID
	unsettled    amqpconn.Unacked[outgoing]
	overdue      *time.Timer // set while there may be unsettled deliveries
	responses    responses
}

func (c *conn) begin(f *wire.Frame) error {
	b, err := wire.ReadBegin(f.Fields)
	if err != nil {
		return err
	}
	if f.Channel > c.ChannelMax {
		return wire.Errorf(wire.FramingError, "channel %d is above the channel-max of %d", f.Channel, c.ChannelMax)
	}
	c.Mu.Lock()
	old := c.sessions[f.Channel]
	inUse := old != nil && !old.endReceived
	c.Mu.Unlock()
	if inUse {
		return wire.Errorf(wire.IllegalState, "channel %d already has a session", f.Channel)
	}
	if old != nil { // a client may reuse a number without waiting for the reply
		if err := c.Await(old.done); err != nil {
			return err
		}
	}
	return c.AddChannel(func() {
		s := &session{
			c: c, channel: f.Channel, done: make(chan struct{}), links: map[uint32]*link{},
			nextIncoming: b.NextOutgoingID, window: b.IncomingWindow, frameSizes: frameMax,
		}
		s.incomingWindow = s.windowLocked()
		s.grantedWindow = s.incomingWindow
		c.sessions[f.Channel] = s

		reply := wire.Begin{
			RemoteChannel: wire.Append(nil, f.Channel), HandleMax: min(b.HandleMax, handleMax),
			IncomingWindow: s.incomingWindow, OutgoingWindow: outgoingWindow,
		}
		c.sendLocked(f.Channel, reply.Encode())
		if err := c.Session.AdmitState(); err != nil {
			c.sessions[f.Channel].endLocked(err)
		}
	})
}

func (s *session) handle(f *wire.Frame) error {
	switch f.Performative {
	case wire.DescribesTransfer:
		s.awaitStreams()
		return s.transfer(f)
	case wire.DescribesDisposition:
		return s.disposition(f.Fields)
	case wire.DescribesAttach:
		return s.attach(f.Fields)
	case wire.DescribesFlow:
		s.c.delivering.Lock()
		defer s.c.delivering.Unlock()
	}
	s.c.Mu.Lock()
	defer s.c.Mu.Unlock()
	switch f.Performative {
	case wire.DescribesFlow:
		return s.flowLocked(f.Fields)
	case wire.DescribesDetach:
		return s.detachLocked(f.Fields)
	case wire.DescribesEnd:
		s.endReceived = true
		s.endLocked(nil)
		s.forgetLocked()
		return nil
	}
	return wire.Errorf(wire.IllegalState, "the performative %#x may not come in a session", f.Performative)
}

func (s *session) flowLocked(fields wire.Value) error {
	w, err := wire.ReadFlow(fields)
	if err != nil || s.ending {
		return err
	}

	// A flow frame for a link that has just ended is harmless, and is ignored below.
	if w.HasLink && (w.Handle > handleMax || s.everAttached.Bit(int(w.Handle)) == 0) {
		s.endLocked(wire.Errorf(wire.UnattachedHandle, "handle %d has no link", w.Handle))
		return nil
	}

	s.window = remaining(w.IncomingWindow, s.nextOutgoing-w.NextIncomingID)
	if s.window > 0 {
		s.noteWindowOpenedLocked()
	}
	s.resumeLocked()
	if l := s.links[w.Handle]; w.HasLink && l != nil && !l.closing {
		l.role.flowLocked(&w)
		l.echo = l.echo || w.Echo
		l.echoLocked()
	} else if w.Echo && !w.HasLink {
		s.sendFlowLocked(wire.Flow{})
	}
	return nil
}

func (s *session) noteWindowOpenedLocked() {
	if s.windowOpened != nil {
		s.windowOpened()
		s.windowOpened = nil
	}
}

// remaining subtracts from a window or credit what the client had not received when it sent its flow frame.
func remaining(granted, inFlight uint32) uint32 {
	if int32(inFlight) < 0 { // the client claims to have received more than was sent
		return granted
	}
	return granted - min(granted, inFlight)
}

// resumeLocked wakes the links that were waiting for the window.
func (s *session) resumeLocked() {
	switch {
	case s.window == 0:
	case s.holder != nil:
		s.holder.wakeLocked()
	case s.stalled:
		s.stalled = false
		for _, l := range s.links {
			if o, ok := l.role.(*outgoing); ok && l.credit > 0 {
				o.wakeLocked()
			}
		}
	}
}

func (s *session) sendFlowLocked(w wire.Flow) {
	w.NextIncomingID, w.NextOutgoingID = s.nextIncoming, s.nextOutgoing
	w.IncomingWindow = s.incomingWindow
	w.OutgoingWindow = outgoingWindow
	s.c.sendLocked(s.channel, w.Encode())
}

func (s *session) sendDispositionLocked(d *wire.Disposition) {
	if c := s.c; !s.endSent && !s.endReceived && !c.Final && !c.Ended {
		c.Out = wire.AppendDisposition(c.Buffer(), s.channel, d)
		c.StartWriter()
	}
}

// endLocked closes all links, and then sends the end frame.
func (s *session) endLocked(err error) {
	if s.ending {
		return
	}
	s.ending = true
	s.c.Changed.Broadcast()
	s.noteWindowOpenedLocked()
	reason, links := s.c.report("session", err), slices.Collect(maps.Values(s.links))
	for _, l := range links {
		l.closeLocked(nil)
	}
	if s.overdue != nil {
		s.overdue.Stop()
	}
	s.c.spawn(func() {
		defer close(s.done)
		for _, l := range links {
			<-l.done
		}
		s.c.locked(func() {
			for _, l := range links {
				l.forgetLocked()
			}
			if s.endReceived || reason != nil { // otherwise the connection is closing, which the client must learn first
				s.c.sendLocked(s.channel, wire.Composite(wire.DescribesEnd, reason))
			}
			s.endSent = true
			s.forgetLocked()
		})
	})
}

// forgetLocked frees the channel once both sides have ended the session.
func (s *session) forgetLocked() {
	if s.endSent && s.endReceived {
		delete(s.c.sessions, s.channel)
	}
}
