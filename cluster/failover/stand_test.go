package failover

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
)

// elections is a network that records which replicas are asked to start an election, and gives preset answers.
type elections struct {
	calls  atomic.Int64
	raised atomic.Uint64
	answer func() error
}

func (e *elections) Call(context.Context, int32, wire.Kind, []byte) ([]byte, error) { return nil, nil }

func (e *elections) TimeoutNow(uint64) error {
	e.calls.Add(1)
	return e.answer()
}

func (e *elections) RaiseTerm(_, term uint64) error {
	e.raised.Store(term)
	return nil
}

type allAlive struct{}

func (allAlive) IsAlive(int32) bool { return true }

// openReplica opens the replica r1 of a group with these voters. The others are not there.
func openReplica(t *testing.T, disk *crashfs.FS, voters ...partition.Replica) (*partition.Partition, *raft.InmemTransport) {
	t.Helper()
	_, trans := raft.NewInmemTransport(raft.ServerAddress(r1.String()))
	p, err := partition.Open(partition.Options{
		Topic: "topic", TopicID: [16]byte{1}, Self: r1, Dir: "/data/topic-0", FS: disk, Sync: segment.NewSyncer(0),
		Votes: raft.NewInmemStore(), Bootstrap: voters, Logger: slog.New(slog.DiscardHandler),
		NewTransport: func(*partition.Group) (raft.Transport, error) { return trans, nil },
		Config: func() config.Topic {
			return config.Topic{SegmentBytes: 1 << 20, SegmentAge: time.Hour, IndexIntervalBytes: 4096, MaxMessageBytes: 1 << 20, MinInsyncReplicas: 1, Fsync: true}
		},
		OnLeader: func(*partition.Partition, bool, int32) {},
		Timing:   partition.Timing{Heartbeat: time.Minute, Election: time.Minute, Lease: 30 * time.Second, Commit: time.Second},
	})
	if err != nil {
		t.Fatal(err)
	}
	return p, trans
}

func driver(net network) *Driver {
	return New(net, allAlive{}, nil, r1.Node, timing.Settings{}.WithDefaults(), slog.New(slog.DiscardHandler))
}

// Only one election request is pending in Raft at a time. A second one that arrived after the victory would depose the
// winner.
func TestOneElectionAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := openReplica(t, crashfs.New(1), r1, r2)
		taken := make(chan struct{})
		net := &elections{answer: func() error { <-taken; return nil }}
		f, r := driver(net), &Replica{Self: r1}
		r.Running.Store(p)
		for range 3 {
			f.campaign([]*Replica{r})
			synctest.Wait()
		}
		if n := net.calls.Load(); n != 1 {
			t.Errorf("%d calls are under way", n)
		}
		if a, ok := f.answerFor(r); !ok || a.state != stateCandidate {
			t.Errorf("the others hear that it does not stand: %+v", a)
		}
		close(taken)
		synctest.Wait()
		f.campaign([]*Replica{r})
		synctest.Wait()
		if n := net.calls.Load(); n != 2 {
			t.Errorf("%d calls after the first was taken", n)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A replica that was down during an election would otherwise ask for votes that have already been cast.
func TestCandidateSkipsTheTermsOfItsVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := openReplica(t, crashfs.New(1), r1, r2)
		net := &elections{answer: func() error { return nil }}
		f, r := driver(net), &Replica{Self: r1}
		r.Running.Store(p)
		answers := map[partition.Replica]answer{
			r1: {state: stateFollower, term: 1, voter: true, lost: true},
			r2: {state: stateFollower, term: 2, voter: true, lost: true},
		}
		if f.conclude(&asked{o: &orphan{r: r}, term: 1, voters: []partition.Replica{r1, r2}, answers: answers}) {
			f.campaign([]*Replica{r})
		}
		synctest.Wait()
		if net.calls.Load() != 1 || net.raised.Load() != 2 {
			t.Errorf("%d elections after term %d, want one after term 2", net.calls.Load(), net.raised.Load())
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A replica that won during a round is not asked to start another election.
func TestWinnerDoesNotStandAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := openReplica(t, crashfs.New(1), r1)
		for p.Group().Raft().State() != raft.Leader {
			time.Sleep(time.Second)
		}
		net := &elections{answer: func() error { return nil }}
		f, r := driver(net), &Replica{Self: r1}
		r.Running.Store(p)
		f.campaign([]*Replica{r})
		synctest.Wait()
		if n := net.calls.Load(); n != 0 {
			t.Errorf("the leader was told to stand %d times", n)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A call that Raft did not take in time may still be in its inbox. It is waited for, but not once the replica was restarted.
func TestRestartedReplicaStandsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New(1)
		p, _ := openReplica(t, disk, r1, r2)
		net := &elections{answer: func() error { return transport.ErrTimeout }}
		f, r := driver(net), &Replica{Self: r1}
		r.Running.Store(p)
		for range 2 {
			f.campaign([]*Replica{r})
			synctest.Wait()
		}
		if n := net.calls.Load(); n != 1 {
			t.Errorf("%d calls, though the first may still be taken", n)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		p, _ = openReplica(t, crashfs.New(2), r1, r2)
		r.Running.Store(p)
		f.campaign([]*Replica{r})
		synctest.Wait()
		if n := net.calls.Load(); n != 2 {
			t.Errorf("%d calls: the restarted replica waits for what its predecessor was told", n)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A replica whose disk refuses to store, for whatever reason, is no candidate: it would win elections and keep the others waiting.
func TestReplicaThatStoresNothingIsNoCandidate(t *testing.T) {
	for _, refusal := range []error{syscall.EDQUOT, syscall.ENOSPC} {
		t.Run(refusal.Error(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New(1)
				p, trans := openReplica(t, disk, r1, r2)
				_, leader := raft.NewInmemTransport(raft.ServerAddress(r2.String()))
				leader.Connect(trans.LocalAddr(), trans)
				f, r := driver(&elections{}), &Replica{Self: r1}
				r.Running.Store(p)
				candidate := func() bool {
					a, ok := f.answerFor(r)
					return ok && a.voter
				}
				if !candidate() {
					t.Fatal("a sound replica is no candidate")
				}
				disk.SetHook(func(op crashfs.Op, name string) error {
					if strings.HasSuffix(name, ".log") && (op == crashfs.OpWrite || op == crashfs.OpAllocate) {
						return refusal
					}
					return nil
				})
				last := p.Group().LastIndex()
				term, _ := p.Group().Term(last)
				q := &raft.AppendEntriesRequest{
					ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r2.ServerID()), Addr: []byte(r2.String()),
					Term: term + 1, PrevLogEntry: last, PrevLogTerm: term,
					Entries: []*raft.Log{{Index: last + 1, Term: term + 1, Type: raft.LogNoop}},
				}
				var answer raft.AppendEntriesResponse
				if err := leader.AppendEntries(r1.ServerID(), trans.LocalAddr(), q, &answer); err == nil && answer.Success {
					t.Fatal("the disk took the entry")
				}
				if candidate() {
					t.Error("it would be elected, and store nothing")
				}
				disk.SetHook(nil)
				time.Sleep(11 * time.Second)
				if !candidate() {
					t.Error("it is no candidate though its disk works again")
				}
				if err := p.Close(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
