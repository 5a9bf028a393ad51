package transport

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func three(t testing.TB, change func(*Options)) (*network, []*Mux) {
	n := newNetwork(t)
	var ms []*Mux
	for i := range int32(3) {
		ms = append(ms, n.mux(i+1, change))
	}
	return n, ms
}

func sameData(ms []*member) bool {
	want := ms[0].fsm.applied()
	for _, m := range ms[1:] {
		if !slices.Equal(want, m.fsm.applied()) {
			return false
		}
	}
	return true
}

func TestRaftGroupReplicates(t *testing.T) {
	_, muxes := three(t, nil)
	ms := group(t, muxes, 10, nil)
	l := leader(t, ms)
	var fs []raft.ApplyFuture
	for i := range 500 {
		fs = append(fs, l.raft.Apply(fmt.Appendf(nil, "%d", i), 0))
	}
	for _, f := range fs {
		testkit.Must(t, f.Error())
	}
	testkit.Until(t, "all replicas equal", func() bool { return len(ms[0].fsm.applied()) == 500 && sameData(ms) })
	for i, d := range l.fsm.applied() {
		if d != fmt.Sprint(i) {
			t.Fatalf("entry %d is %q", i, d)
		}
	}
	for _, m := range ms {
		if m == l {
			continue
		}
		_, replica, err := ParseAddress(raft.ServerAddress(m.id))
		testkit.Must(t, err)
		testkit.Until(t, "progress", func() bool {
			match, last, ok := l.e.Progress(replica)
			return ok && match == l.log.LastIndex() && time.Since(last) < time.Second
		})
	}
	testkit.Must(t, l.raft.LeadershipTransfer().Error())
	testkit.Until(t, "another leader", func() bool { return leader(t, ms) != l })
}

// A request larger than a part is split; the follower sees every entry once and in order, with a bounded number of
// bytes in flight.
func TestLargeEntriesAreSplit(t *testing.T) {
	_, muxes := three(t, func(o *Options) {
		o.MaxPartBytes, o.MaxFollowerBytes, o.MaxInFlightBytes = 10<<10, 64<<10, 96<<10
	})
	ms := group(t, muxes, 10, nil)
	l := leader(t, ms)
	var fs []raft.ApplyFuture
	for i := range 200 {
		size := 3 << 10
		if i%50 == 7 {
			size = 150 << 10 // larger than everything
		}
		fs = append(fs, l.raft.Apply([]byte(strings.Repeat(fmt.Sprint(i%10), size)), 0))
	}
	for _, f := range fs {
		testkit.Must(t, f.Error())
	}
	testkit.Until(t, "all replicas equal", func() bool { return len(ms[0].fsm.applied()) == 200 && sameData(ms) })
}

// A replica that was away catches up, and one far behind gets a snapshot.
func TestCatchUpAndSnapshot(t *testing.T) {
	n, muxes := three(t, nil)
	ms := group(t, muxes[:2], 10, nil)
	l := leader(t, ms)
	for i := range 50 {
		testkit.Must(t, l.raft.Apply(fmt.Appendf(nil, "%d", i), 0).Error())
	}
	testkit.Must(t, l.raft.Snapshot().Error())
	if l.log.FirstIndex() < 10 {
		t.Fatalf("the log was not compacted: %d", l.log.FirstIndex())
	}
	late := join(t, muxes[2], 12, &modelLog{}, nil, nil)
	testkit.Must(t, l.raft.AddNonvoter(late.id, raft.ServerAddress(late.id), 0, 0).Error())
	testkit.Until(t, "the new replica is equal", func() bool { return sameData([]*member{l, late}) })
	testkit.Must(t, l.raft.Apply([]byte("more"), 0).Error())
	testkit.Until(t, "the new replica is equal", func() bool { return sameData([]*member{l, late}) })
	if match, _, ok := l.e.Progress(12); !ok || match == 0 {
		t.Fatal("no progress of the new replica")
	}
	_ = n
}

// TimeoutNow injected into a follower makes it the leader.
func TestInjectTimeoutNow(t *testing.T) {
	_, muxes := three(t, nil)
	ms := group(t, muxes, 10, nil)
	l := leader(t, ms)
	testkit.Must(t, l.raft.Barrier(0).Error())
	i := (slices.Index(ms, l) + 1) % 3
	testkit.Until(t, "the follower has everything", func() bool { return ms[i].log.LastIndex() == l.log.LastIndex() })
	testkit.Must(t, muxes[i].TimeoutNow(10+uint64(i)))
	testkit.Until(t, "it leads", func() bool { return ms[i].raft.State() == raft.Leader })
	if err := muxes[i].TimeoutNow(99); err == nil {
		t.Fatal("TimeoutNow for an unknown replica")
	}
}

// Connections break constantly. Every acknowledged entry ends up on every replica exactly once.
func TestRaftOverBreakingConnections(t *testing.T) {
	_, muxes := three(t, func(o *Options) { o.MaxPartBytes, o.ConnectWait = 4<<10, time.Second })
	ms := group(t, muxes, 10, nil)
	l := leader(t, ms)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
			}
			m := muxes[i%3]
			m.mu.RLock()
			for _, p := range m.peers {
				if l := p.connected(); l != nil {
					go l.fail(errors.New("cable cut"))
				}
			}
			m.mu.RUnlock()
		}
	}()
	acked := map[string]bool{}
	for i := range 400 {
		data := fmt.Sprintf("%d %s", i, strings.Repeat("x", 1<<10))
		if l.raft.Apply([]byte(data), time.Second).Error() == nil {
			acked[data] = true
		} else {
			l = leader(t, ms)
		}
	}
	close(stop)
	<-done
	testkit.Must(t, leader(t, ms).raft.Barrier(0).Error())
	testkit.Until(t, "all replicas equal", func() bool { return sameData(ms) })
	seen := map[string]int{}
	for _, d := range ms[0].fsm.applied() {
		seen[d]++
	}
	for d := range acked {
		if seen[d] != 1 {
			t.Fatalf("%.10q was acknowledged and is there %d times", d, seen[d])
		}
	}
	if len(acked) < 50 {
		t.Fatalf("only %d of 400 were acknowledged", len(acked))
	}
	t.Logf("%d acknowledged", len(acked))
	// Every byte in flight was given back.
	idle := func() bool {
		for _, r := range ms {
			r.e.mu.Lock()
			defer r.e.mu.Unlock()
			for _, f := range r.e.followers {
				if !f.inFlight.TryAcquire(r.m.o.MaxFollowerBytes) {
					return false
				}
				f.inFlight.Release(r.m.o.MaxFollowerBytes)
			}
			if r.m.o.Memory.Receiving.Used() != 0 {
				return false
			}
		}
		return true
	}
	testkit.Until(t, "nothing is in flight", idle)
}

// A pipeline refuses to serve a follower that is far behind: Raft would send it a few entries per CommitTimeout.
func TestPipelineLeavesLaggardsToSingleRequests(t *testing.T) {
	_, muxes := three(t, nil)
	ms := group(t, muxes, 10, nil)
	l := leader(t, ms)
	var fs []raft.ApplyFuture
	for i := range 2 * behindEntries {
		fs = append(fs, l.raft.Apply(fmt.Appendf(nil, "%d", i), 0))
	}
	for _, f := range fs {
		testkit.Must(t, f.Error())
	}
	other := ms[(slices.Index(ms, l)+1)%3]
	to, err := l.e.target(raft.ServerAddress(other.id))
	testkit.Must(t, err)
	testkit.Until(t, "this follower has the entries too", func() bool { // the commits needed only one
		to.follower.mu.Lock()
		defer to.follower.mu.Unlock()
		return to.follower.match == l.log.LastIndex()
	})
	p, err := l.e.AppendEntriesPipeline(other.id, raft.ServerAddress(other.id))
	testkit.Must(t, err)
	defer p.Close()
	req := &raft.AppendEntriesRequest{Term: l.raft.CurrentTerm(), PrevLogEntry: 3}
	if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); !errors.Is(err, errBehind) {
		t.Fatalf("want errBehind, got %v", err)
	}
	req.PrevLogEntry = l.log.LastIndex() - behindEntries
	_, err = p.AppendEntries(req, new(raft.AppendEntriesResponse))
	testkit.Must(t, err)
}

// heldTerm is a stable store that keeps Raft waiting after it has taken a term.
type heldTerm struct {
	raft.StableStore
	term      atomic.Uint64
	held, let chan struct{}
}

func (s *heldTerm) SetUint64(key []byte, v uint64) error {
	err := s.StableStore.SetUint64(key, v)
	if string(key) == "CurrentTerm" && s.term.CompareAndSwap(v, 0) {
		close(s.held)
		<-s.let
	}
	return err
}

// A heartbeat meets a candidate, and sets its term to what it is; meanwhile it votes in a newer one. The leader that was voted
// out must not have another entry acknowledged.
func TestVoteDuringAHeartbeat(t *testing.T) {
	_, muxes := three(t, nil)
	old, err := muxes[0].Register(1, 1, &modelLog{})
	testkit.Must(t, err)
	next, err := muxes[2].Register(3, 3, &modelLog{})
	testkit.Must(t, err)
	var servers []raft.Server
	for i := range 3 {
		a := Address(int32(i+1), uint64(i+1))
		servers = append(servers, raft.Server{ID: raft.ServerID(a), Address: a})
	}
	s := &heldTerm{StableStore: raft.NewInmemStore(), held: make(chan struct{}), let: make(chan struct{})}
	r := joinOn(t, muxes[1], 2, &modelLog{}, servers, func(c *raft.Config) {
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = 100*time.Millisecond, 100*time.Millisecond, 100*time.Millisecond
	}, s)
	send := func(entries ...*raft.Log) (resp raft.AppendEntriesResponse) {
		q := &raft.AppendEntriesRequest{RPCHeader: header3(), Term: 2, Entries: entries}
		if len(entries) > 0 {
			q.PrevLogEntry, q.PrevLogTerm = 1, 1
		}
		testkit.Must(t, old.AppendEntries(r.id, raft.ServerAddress(r.id), q, &resp))
		return resp
	}
	if !send().Success {
		t.Fatal("the leader is refused")
	}
	testkit.Until(t, "the replica stands for election", func() bool { return r.raft.State() == raft.Candidate })
	s.term.Store(2)
	go func() {
		_ = old.AppendEntries(r.id, raft.ServerAddress(r.id), &raft.AppendEntriesRequest{RPCHeader: header3(), Term: 2}, new(raft.AppendEntriesResponse))
	}()
	<-s.held
	var vote raft.RequestVoteResponse
	voted := make(chan error, 1)
	go func() {
		q := &raft.RequestVoteRequest{RPCHeader: header3(), Term: 3, LastLogIndex: 9, LastLogTerm: 2, LeadershipTransfer: true} // also when the heartbeat was first
		voted <- next.RequestVote(r.id, raft.ServerAddress(r.id), q, &vote)
	}()
	testkit.Until(t, "Raft has the vote", func() bool {
		r.e.answers.mu.Lock()
		defer r.e.answers.mu.Unlock()
		return len(voted) > 0 || r.e.answers.running && len(r.e.consumer) == 0
	})
	time.Sleep(100 * time.Millisecond) // it waits for the heartbeat
	close(s.let)
	testkit.Must(t, <-voted)
	if !vote.Granted {
		t.Fatalf("no vote: %+v", vote)
	}
	if resp := send(entries(2, 2, "x")...); resp.Success || r.raft.CurrentTerm() < 3 {
		t.Fatalf("it voted in term 3, and took an entry in term 2: %+v", resp)
	}
}
