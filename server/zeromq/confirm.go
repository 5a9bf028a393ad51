package zeromq

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// confirmer is the role for REQ and DEALER sockets on a confirming endpoint. It answers each message with its outcome,
// in the order of the messages.
type confirmer struct {
	passive
	c      *conn
	bytes  atomic.Int64 // the memory of the pending answers
	shrunk chan struct{}

	mu      sync.Mutex // guards pending, and the text of each answer
	pending []*answer
}

type answer struct {
	owner    *confirmer
	envelope []byte
	text     string // empty until the outcome is known
}

// answerCost is the memory of an answer, apart from its envelope.
const answerCost = 128

func (a *answer) cost() int64 { return int64(len(a.envelope) + answerCost) }

func (r *confirmer) message(m zmtp.Message, tooLarge error) error {
	envelope, body, err := splitRequest(m)
	if err != nil {
		return err
	}

	// A peer that does not read its answers must not fill the broker's memory with them.
	for r.bytes.Load() > r.c.session.Window() {
		select {
		case <-r.shrunk:
		case <-r.c.ctx.Done():
			return r.c.ctx.Err()
		}
	}

	a := &answer{owner: r, envelope: envelope}
	if !r.expect(a) {
		return nil
	}
	if tooLarge != nil {
		a.Confirmed([]uint64{0}, tooLarge)
		return nil
	}
	return r.c.store(body, nil, a)
}

// expect returns false while the connection drains. A message is then not stored, because its sender would get no
// answer and repeat it.
func (r *confirmer) expect(a *answer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.c.draining.Load() {
		return false
	}
	r.bytes.Add(a.cost())
	r.pending = append(r.pending, a)
	return true
}

func (r *confirmer) busy() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pending) > 0
}

// Confirmed implements queue.Confirmer.
func (a *answer) Confirmed(tags []uint64, err error) {
	r, text := a.owner, "stored"
	r.c.Confirmed(tags, err)
	// Neither answer is true of an unknown outcome. The engine also confirms what it discards with a deleted queue.
	if _, deleted := r.c.e.topic(); deleted != nil || errors.Is(err, rpc.ErrUnknownOutcome) {
		r.c.end(cmp.Or(deleted, err))
		return
	}
	if err != nil {
		text = "refused: " + reasonOf(err)
	}
	r.mu.Lock()
	a.text = text
	r.mu.Unlock()
	r.c.wake()
}

func (r *confirmer) appendOutput(b []byte) ([]byte, int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.pending) > 0 && r.pending[0].text != "" {
		a := r.pending[0]
		r.pending[0], r.pending = nil, r.pending[1:]
		b = zmtp.AppendFrame(append(b, a.envelope...), []byte(a.text), false)
		r.bytes.Add(-a.cost())
		signal(r.shrunk)
	}
	return b, 0, nil
}
