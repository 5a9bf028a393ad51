package kafka

import (
	"sync/atomic"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol"
)

// producedFrame is the memory of a Produce request. It is freed as soon as all batches are committed, because the
// response may have to wait much longer: for min.insync.replicas, or for the connection's earlier requests.
type producedFrame struct {
	frame   atomic.Pointer[protocol.Frame] // nil once it is freed
	owner   *memory.Owner
	charged int64

	users  atomic.Int32 // the appends that still need it
	failed atomic.Bool
}

// takeFrame moves the frame and its charge from a request whose appends have all started.
func (c *produceCall) takeFrame(r *request) {
	f := &c.frame
	f.frame.Store(r.frame)
	f.owner = r.owner
	f.charged = r.charged
	c.bytes = len(r.frame.B)

	r.frame, r.body = nil, nil
	r.charged = 0

	// The extra user keeps the frame until all appends are counted.
	f.users.Store(1)
	leave := f.leave
	for i := range c.parts {
		p := &c.parts[i]
		p.data = nil
		if p.pending != nil {
			f.users.Add(1)
			p.pending.AfterCommit(leave)
		}
	}
	f.leave(true)
}

// leave is called when one append is committed or has failed.
func (f *producedFrame) leave(committed bool) {
	if !committed {
		f.failed.Store(true)
	}
	if f.users.Add(-1) == 0 {
		f.free(!f.failed.Load())
	}
}

// free returns the charge. Only the first call has an effect. Unless all batches are committed, replication may still
// be reading the frame, so it is not reused.
func (f *producedFrame) free(committed bool) {
	frame := f.frame.Swap(nil)
	switch {
	case frame == nil:
	case committed:
		frame.Release()
		f.owner.Release(f.charged)
	default:
		f.owner.Withdraw(f.charged)
	}
}
