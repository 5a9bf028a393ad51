package link

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// fakeSource and fakeSink are connections. Only the methods that a window calls exist.
type (
	fakeSource struct {
		source
		acked func(tag uint64)
	}
	fakeSink struct {
		sink
		owed []*message
	}
)

func (s *fakeSource) ack(receipts []receipt) {
	for _, r := range receipts {
		s.acked(r.tag)
	}
}

// windowWalk drives a window with a model of a queue and a destination. A message's tag is its number.
type windowWalk struct {
	t      *testing.T
	random *rand.Rand
	w      *window
	from   *fakeSource
	to     *fakeSink
	lost   []*fakeSink // their late outcomes must have no effect

	acked, delivered uint64 // the source has the messages above acked, and has delivered those up to delivered
	stored           map[uint64]bool
}

func (k *windowWalk) connectSource() {
	k.delivered = k.acked
	k.from = &fakeSource{acked: func(tag uint64) {
		if tag != k.acked+1 || !k.stored[tag] {
			k.t.Fatalf("message %d is acknowledged after %d, and is stored: %v", tag, k.acked, k.stored[tag])
		}
		k.acked = tag
	}}
	k.w.attach(k.from, math.MaxInt64)
}

func (k *windowWalk) deliver() {
	if k.from == nil && k.w.isEmpty() {
		k.connectSource()
	}
	if k.from != nil && k.delivered-k.acked < 20 {
		k.delivered++
		testkit.Must(k.t, k.w.admit(k.t.Context(), 10))
		k.w.add(k.from, &message{receipt: receipt{tag: k.delivered}, properties: []byte{0, 0}}, true)
	}
}

// send does what the sending goroutine would do without waiting.
func (k *windowWalk) send() {
	if k.to == nil {
		k.to = &fakeSink{}
		k.w.connect(k.to)
	}
	unsent := slices.ContainsFunc(k.w.held[k.w.next:], func(m *message) bool { return !m.stored })
	switch {
	case k.w.refused && k.w.inFlight == 0:
		k.w.rewind()
	case !k.w.refused && unsent && k.w.inFlight < k.w.limit:
		batch, err := k.w.take(context.Background(), nil)
		testkit.Must(k.t, err)
		k.to.owed = append(k.to.owed, batch...)
	}
}

// answer gives one message an outcome, in any order.
func (k *windowWalk) answer(to *fakeSink, refusal error) {
	if to == nil || len(to.owed) == 0 {
		return
	}
	at := k.random.IntN(len(to.owed))
	m := to.owed[at]
	to.owed = slices.Delete(to.owed, at, at+1)
	if refusal == nil {
		k.stored[m.receipt.tag] = true
	}
	k.w.settle(to, m, refusal)
	k.w.advance()
}

func (k *windowWalk) fault() {
	failure := errors.New("failure")
	switch k.random.IntN(4) {
	case 0:
		k.answer(k.to, failure)
	case 1:
		k.w.detach()
		k.from = nil
	case 2:
		k.w.disconnect(failure)
		k.lost, k.to = append(k.lost, k.to), nil
	case 3:
		for _, late := range k.lost {
			k.answer(late, failure)
		}
	}
}

// Whatever fails, a message is acknowledged only after it is stored, acknowledgements keep their order, the link
// continues once the faults end, and all memory is released.
func TestWindowUnderFaults(t *testing.T) {
	for seed := range uint64(200) {
		pool := memory.NewPool(1 << 20)
		k := &windowWalk{
			t: t, random: rand.New(rand.NewPCG(seed, 0)), w: newWindow(pool.NewOwner()), stored: map[uint64]bool{},
		}
		steps := []func(){k.deliver, k.deliver, k.send, k.send, func() { k.answer(k.to, nil) }}
		for range 1000 {
			if steps[k.random.IntN(len(steps))](); k.random.IntN(20) == 0 {
				k.fault()
			}
		}

		before := k.acked
		for range 1000 {
			steps[k.random.IntN(len(steps))]()
		}
		k.w.detach()
		k.w.clear()
		if k.acked < before+50 || pool.Used() != 0 {
			t.Fatalf("seed %d: %d messages moved after the faults, and %d bytes remain",
				seed, k.acked-before, pool.Used())
		}
	}
}

func TestWindowKeepsAProbeOfALostSource(t *testing.T) {
	k := &windowWalk{t: t, w: newWindow(memory.NewPool(1 << 20).NewOwner())}
	for range 5 {
		k.deliver()
	}
	k.w.detach()
	if len(k.w.held) != 1 || k.w.held[0].receipt.tag != 1 {
		t.Errorf("the window has %d messages, want the first, so that the link does not consume again", len(k.w.held))
	}
}
