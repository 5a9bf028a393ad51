package listener

import (
	"testing"
	"time"
)

// tunedSocket is a socket whose receive buffer doubles with each read, up to 32 MiB.
type tunedSocket struct {
	distance time.Duration
	size     int64
	stopped  bool
}

func (s *tunedSocket) receiveBuffer() int64        { return s.size }
func (s *tunedSocket) roundTrip() time.Duration    { return s.distance }
func (s *tunedSocket) allowGrowth(allowed bool)    { s.stopped = !allowed }
func (s *tunedSocket) limitUnsent(int64)           {}
func (s *tunedSocket) fixReceiveBuffer(size int64) { s.size = size }

func newBuffers(count int) (list []*receiveBuffer) {
	for range count {
		list = append(list, &receiveBuffer{socket: &tunedSocket{size: initialReceiveBuffer}})
	}
	return list
}

// flood lets the clients send at the same time.
func flood(r *receiveBuffers, allowance int64, buffers ...*receiveBuffer) {
	for range 20 {
		for _, b := range buffers {
			if s := b.socket.(*tunedSocket); !s.stopped {
				s.size = min(2*s.size, 32*mib)
			}
			r.check(b, allowance)
		}
	}
}

func TestOnlyNearClientsOfASmallBrokerGetAFixedBuffer(t *testing.T) {
	for _, c := range []struct {
		distance time.Duration
		size     int64
		tuned    bool
	}{{time.Millisecond, mib, false}, {50 * time.Millisecond, mib, true}, {time.Millisecond, 6 * mib, true}} {
		s := &tunedSocket{distance: c.distance}
		if got := limitBuffers(s, c.size); got != c.tuned || (s.size == c.size) == c.tuned {
			t.Errorf("%+v: the buffer has %d bytes, and tuned is %v", c, s.size, got)
		}
	}
}

func TestDistantClientsShareTheAllowance(t *testing.T) {
	const allowance = 12 * mib
	var r receiveBuffers
	far := newBuffers(24)
	flood(&r, allowance, far...)
	if r.total > 2*allowance || r.total < allowance/2 {
		t.Errorf("24 buffers have %d bytes, want between half and twice %d", r.total, allowance)
	}

	for _, b := range far[1:] {
		r.resize(b, 0)
	}
	flood(&r, allowance, far[0])
	if got := far[0].size; got < allowance/2 || r.count != 1 {
		t.Errorf("the last of %d buffers has %d bytes, want one with at least %d", r.count, got, allowance/2)
	}
}

func TestKernelTunesReceiveBuffersWhileMemoryIsAmple(t *testing.T) {
	var r receiveBuffers
	flood(&r, 2048*mib, newBuffers(16)...)
	if want := int64(16 * 32 * mib); r.total != want {
		t.Errorf("16 buffers have %d bytes, want the kernel's limit of %d", r.total, want)
	}
}
