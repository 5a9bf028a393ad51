package transport

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// hangTest is a leader's broker and a follower's, with replicas i and i^64 of some groups.
type hangTest struct {
	t        *testing.T
	from, to *Mux
}

// group whose follower answers at once, or (hangs) whose Raft never looks at its inbox.
func (h hangTest) group(i uint64, hangs bool) *Endpoint {
	h.t.Helper()
	l, err := h.from.Register(1, i, &modelLog{})
	testkit.Must(h.t, err)
	f, err := h.to.Register(2, i^64, &modelLog{})
	testkit.Must(h.t, err)
	if !hangs {
		go func() {
			for {
				select {
				case rpc := <-f.Consumer():
					q := rpc.Command.(*raft.AppendEntriesRequest)
					rpc.Respond(&raft.AppendEntriesResponse{Term: q.Term, Success: true}, nil)
				case <-f.ctx.Done():
					return
				}
			}
		}()
	}
	return l
}

// send n entries of 1 KiB.
func send(e *Endpoint, n int) error {
	data := strings.Split(strings.Repeat(strings.Repeat("x", 1<<10)+" ", n-1)+strings.Repeat("x", 1<<10), " ")
	q := &raft.AppendEntriesRequest{RPCHeader: header3(), Term: 1, Entries: entries(1, 1, data...)}
	return e.AppendEntries("", Address(2, e.replica^64), q, new(raft.AppendEntriesResponse))
}

// What a group's Raft does not take fills that group's share of the memory, not that of all.
func TestHangingGroupKeepsItsShare(t *testing.T) {
	n := newNetwork(t)
	h := hangTest{t, n.mux(1, nil), n.mux(2, func(o *Options) {
		o.MaxFollowerBytes, o.MaxInFlightBytes, o.Memory = 16<<10, 64<<20, memory.NewBudget(memory.Unlimited)
		o.Memory.Receiving.SetCeiling(100 << 10)
	})}
	stuck, well := h.group(1, true), h.group(2, false)
	refused := make(chan error, 40)
	for range cap(refused) {
		go func() { refused <- send(stuck, 5) }()
	}
	for range cap(refused) - 6 { // six are in the limit
		if err := <-refused; !errors.Is(err, ErrOverloaded) {
			t.Fatal(err)
		}
	}
	testkit.Must(t, send(well, 5))
	testkit.Must(t, send(well, 50)) // more than a group may hold, but alone
}

// Hanging followers occupy the connection's window only temporarily, and never the controller's window.
func TestHangingFollowersLeaveTheConnection(t *testing.T) { synctest.Test(t, testHangingFollowers) }

func testHangingFollowers(t *testing.T) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait) // when the brokers are closed
	n := newPipes(t)
	small := func(o *Options) { o.MaxPartBytes, o.MaxFollowerBytes, o.MaxInFlightBytes = 1<<10, 16<<10, 48<<10 }
	h := hangTest{t, n.mux(1, small), n.mux(2, small)}
	well, controller := h.group(9, false), h.group(ControllerBit|9, false)
	testkit.Must(t, send(well, 1))
	for i := range uint64(4) {
		e := h.group(i+1, true)
		wg.Go(func() {
			for e.ctx.Err() == nil {
				_ = send(e, 200)
				time.Sleep(time.Second)
			}
		})
	}
	time.Sleep(time.Second)
	start := time.Now()
	testkit.Must(t, send(controller, 20))
	if took := time.Since(start); took > time.Second {
		t.Errorf("the controller waited for %v", took)
	}
	time.Sleep(31 * time.Second) // what was sent first has timed out
	var longest time.Duration
	for range 600 {
		start := time.Now()
		testkit.Must(t, send(well, 20))
		longest = max(longest, time.Since(start))
		time.Sleep(time.Second)
	}
	if longest > time.Second {
		t.Errorf("another group waited for %v", longest)
	}
}

// A follower that refuses entries, as its disk is full, is not sent all that Raft would have it take, time and again.
func TestRefusedPartIsTheLast(t *testing.T) {
	n := newNetwork(t)
	small := func(o *Options) { o.MaxPartBytes, o.MaxFollowerBytes = 1<<10, 16<<10 }
	h := hangTest{t, n.mux(1, small), n.mux(2, small)}
	l := h.group(1, true)
	f, err := h.to.endpoint(1 ^ 64)
	testkit.Must(t, err)
	var got atomic.Int64
	go func() {
		for {
			select {
			case rpc := <-f.Consumer():
				q := rpc.Command.(*raft.AppendEntriesRequest)
				got.Add(int64(len(q.Entries)))
				rpc.Respond(&raft.AppendEntriesResponse{Term: q.Term}, nil)
			case <-f.ctx.Done():
				return
			}
		}
	}()
	for _, most := range []int64{16, 1, 1} { // a window, then a part
		testkit.Must(t, send(l, 200))
		if n := got.Swap(0); n > most {
			t.Errorf("%d entries were sent, not %d", n, most)
		}
	}
}
