package amqp10

import (
	"math"

	wire "github.com/balsa-broker/balsa/protocol/amqp10"
)

// This file slows publishers down without stopping the reader, so that their connections continue to receive. A link
// gets credit for as many messages as its destination has room for. The sizes of future messages are only estimated,
// so the session's window, which counts frames of a bounded size, limits what a wrong estimate can cost.
//
// Neither is ever taken back, because clients have already queued what they were granted.

const (
	// publishCredit bounds a publisher's credit and its messages without an outcome together.
	publishCredit = 4096
	// linkBytes bounds their estimated size.
	linkBytes = 16 << 20
	// assumedSize is the estimate for the messages of a new link. With ample memory, the link gets a credit of 128.
	assumedSize = 1 << 20
	// leastFrame is the lowest estimate for the frames of a session.
	leastFrame = 16 << 10
	// messageOverhead is about what a message needs in addition to its payload while it awaits its outcome.
	messageOverhead = 256
	// outgoingWindow is what the broker announces for its own transfers. The client's window limits them.
	outgoingWindow = math.MaxInt32
)

// recentSize estimates the next size in a series. It rises at once and falls slowly. It is 0 before the first.
type recentSize int64

func (r *recentSize) note(size int) { *r = max(recentSize(size), *r-*r/8, 1) }

// grantLocked renews the link's credit once half of it is used, if that at least doubles it.
func (in *incoming) grantLocked() {
	if in.credit > in.granted/2 || in.closing {
		return
	}

	room, size := int64(in.window-in.pending), int64(in.sizes)+messageOverhead
	switch {
	case in.management:
	case in.sizes == 0:
		size = assumedSize
		room = min(room, in.writer.Room()/size)
	default:
		room = min(room, in.writer.Room()/size, linkBytes/size-int64(in.pending))
	}

	switch {
	case room > 0 && room >= 2*int64(in.credit):
		in.setCreditLocked(uint32(room))

	// No outcome would renew the credit later, so the link waits in line with the destination's other publishers.
	case in.credit == 0 && in.pending == 0 && !in.inLine:
		in.inLine = true
		in.c.spawn(func() { in.awaitCredit(size) })
	}
}

func (in *incoming) awaitCredit(size int64) {
	if in.writer.AwaitTurn(in.ctx, size) != nil {
		return // The link is closing.
	}

	in.c.Mu.Lock()
	defer in.c.Mu.Unlock()
	in.inLine = false
	if in.credit == 0 && !in.closing {
		in.setCreditLocked(1)
	}
}

func (in *incoming) setCreditLocked(credit uint32) {
	in.credit = credit
	in.granted = credit
	in.sendFlowLocked()
}

// countSizeLocked is called for each frame, with the size of the current message so far.
func (in *incoming) countSizeLocked(size int) {
	in.sizeTag = 0
	if in.receiving {
		return
	}

	in.sizes.note(size)
	in.sizeTag = tag(min(size>>10+1, maxKiB)) << sizeShift
	in.s.unstored += in.sizeTag.size()
	in.grantLocked()
}

// windowLocked returns how many transfer frames the session's unstored messages leave room for. A session gets a fifth
// of the connection's bytes, so that a few stalled ones do not stop the reader.
func (s *session) windowLocked() uint32 {
	room := s.c.Session.Window()/5 - s.unstored
	if room <= 0 {
		return 0
	}
	return uint32(room/max(int64(s.frameSizes), leastFrame) + 1)
}

// countFrameLocked takes a transfer frame from the session's incoming window.
func (s *session) countFrameLocked(payload int, more bool) {
	s.nextIncoming++
	s.incomingWindow -= min(s.incomingWindow, 1) // A client that exceeds it is slowed by TCP.
	s.frameSizes.note(payload)
	s.renewWindowLocked()

	// The window closes only between messages. Half a message would be in the way of other clients' input.
	if s.incomingWindow == 0 && more && !s.ending {
		s.incomingWindow = 1
		s.sendFlowLocked(wire.Flow{})
	}
}

// renewWindowLocked renews the incoming window as grantLocked does the credit. If there is no room, a later outcome
// does so.
func (s *session) renewWindowLocked() {
	if s.incomingWindow > s.grantedWindow/2 || s.ending {
		return
	}

	if window := s.windowLocked(); window > 0 && window >= 2*s.incomingWindow {
		s.incomingWindow = window
		s.grantedWindow = window
		s.sendFlowLocked(wire.Flow{})
	}
}
