package transport

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Many groups wait for a slow broker with little memory. Neither broker buffers their entries, none is refused, and a
// small entry passes them.
func TestLeadersWaitForTheWindowOfASmallerBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait) // when the brokers are closed
		const window = 300 << 10
		n := newPipes(t)
		h := hangTest{t, n.mux(1, nil), n.mux(2, func(o *Options) { o.MaxInFlightBytes = window })}
		sending := &h.from.o.Memory.Sending
		sending.SetCeiling(2 << 20)
		well := h.group(63, false)
		testkit.Must(t, send(well, 1))
		for i := range uint64(60) {
			e := h.group(i+1, true)
			wg.Go(func() { _ = send(e, 100) })
		}
		time.Sleep(time.Second)
		if s := h.to.Stats(); s.WaitingBytes == 0 || s.WaitingBytes > window || s.Overloads > 0 || sending.Full() {
			t.Errorf("the leader holds %d bytes, and the follower has %+v", sending.Used(), s)
		}
		began := time.Now()
		testkit.Must(t, send(well, 1))
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("a small entry has waited for %v", waited)
		}
	})
}

func TestPartsThatFindNoMemoryAreReadAgain(t *testing.T) {
	n := newNetwork(t)
	small := func(o *Options) {
		o.MaxPartBytes, o.MaxInFlightBytes, o.Memory = 30<<10, 64<<10, memory.NewBudget(memory.Unlimited)
		o.Memory.Sending.SetCeiling(1)
	}
	h := hangTest{t, n.mux(1, small), n.mux(2, small)}
	testkit.Must(t, send(h.group(1, false), 250))
	if used := h.from.o.Memory.Sending.Used(); used != 0 {
		t.Errorf("%d bytes are still counted", used)
	}
}

// Raft repeats a refused request from its start, so a follower that refused parts within the window that it has offered
// would never catch up.
func TestPartsWithinTheWindowAreNeverRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait) // when the brokers are closed
		n := newPipes(t)
		h := hangTest{t, n.mux(1, nil), n.mux(2, func(o *Options) { o.MaxInFlightBytes = 1 << 20 })}
		h.to.o.Memory.Receiving.Add(h.to.o.Memory.Receiving.Limit()) // the entries of other peers
		e := h.group(1, true)
		q := &raft.AppendEntriesRequest{
			RPCHeader: header3(), Term: 1, Entries: entries(1, 1, strings.Repeat("x", 3<<20), "small"),
		}
		wg.Go(func() { _ = e.AppendEntries("", Address(2, e.replica^64), q, new(raft.AppendEntriesResponse)) })
		time.Sleep(time.Second)
		if refused := h.to.Stats().Overloads; refused > 0 {
			t.Errorf("%d parts were refused", refused)
		}
	})
}
