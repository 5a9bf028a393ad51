package transport

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/internal/testkit"
)

const backlog = 3 * time.Second

// congested delays what is written to a control or data connection after its handshake.
type congested struct {
	net.Conn
	class connClass
}

func (c *congested) Write(b []byte) (int, error) {
	switch c.class {
	case 0:
		h, _ := parseHello(b[4:])
		c.class = h.class
	case classControl, classData:
		time.Sleep(backlog)
	}
	return c.Conn.Write(b)
}

func TestElectionPassesTheBacklogOfALink(t *testing.T) {
	const poll, other = 7, 8
	synctest.Test(t, func(t *testing.T) {
		n := newPipes(t)
		it := inboxOn(t, n, func(o *Options) {
			o.ElectionKinds = []uint8{poll}
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				nc, err := n.dial(ctx, addr)
				return &congested{Conn: nc}, err
			}
		})
		call := func(kind uint8) func() error {
			it.follower.m.Handle(kind, func(context.Context, int32, []byte) ([]byte, error) { return nil, nil })
			return func() error {
				_, err := it.leader.m.Call(t.Context(), 2, kind, nil)
				return err
			}
		}
		vote := func() error {
			q := &raft.RequestVoteRequest{RPCHeader: header3(), Term: 1}
			return it.leader.RequestVote("", it.to, q, &raft.RequestVoteResponse{})
		}
		send := func(q *raft.AppendEntriesRequest) func() error {
			return func() error { return it.leader.AppendEntries("", it.to, q, &raft.AppendEntriesResponse{}) }
		}
		half := strings.Repeat("x", maxOpeningBytes/2)
		for _, step := range []struct {
			name   string
			do     func() error
			passes bool
		}{
			{"a poll", call(poll), true},
			{"another call", call(other), false},
			{"a vote", vote, true},
			{"the first request", send(appendReq(1, 1)), true},
			{"the second request", send(appendReq(1, 1, "a", half)), true},
			{"the third request", send(appendReq(3, 1, "b")), false},
			{"the first request of the next term", send(appendReq(4, 2, "c")), true},
			{"a large entry", send(appendReq(5, 2, half+half)), false},
			{"many entries", send(appendReq(6, 3, half, half, half)), false},
		} {
			began := time.Now()
			testkit.Must(t, step.do())
			if took := time.Since(began); (took < backlog) != step.passes {
				t.Errorf("%s took %v, want it to pass the backlog: %t", step.name, took, step.passes)
			}
		}
	})
}

func TestOpeningsOfManyGroupsShareALimit(t *testing.T) {
	it := newInboxTest(t, nil)
	l := &link{lanes: []*conn{{}}, election: &conn{}, openingBytes: semaphore.NewWeighted(maxOpeningBytesInFlight)}
	q := appendReq(1, 1, strings.Repeat("x", maxOpeningBytes*9/10))
	for range 2 {
		var ends []func()
		for i := range 10 {
			c, end := it.leader.appendConn(l, &follower{}, q)
			if ends = append(ends, end); (c == l.election) != (i < maxOpeningBytesInFlight/maxOpeningBytes) {
				t.Errorf("request %d uses the election connection: %v", i, c == l.election)
			}
		}
		for _, end := range ends {
			end()
		}
	}
}

func TestElectionConnectionMayBeSilentForLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const silence = 3 * time.Second
		n := newPipes(t)
		m := n.mux(1, func(o *Options) {
			o.SilenceTimeout = silence
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				nc, err := n.dial(ctx, addr)
				return &muted{Conn: nc}, err
			}
		})
		n.mux(2, func(o *Options) { o.SilenceTimeout = silence })
		m.Connect(2)
		for want := range uint64(2) {
			time.Sleep(2 * silence)
			if lost := m.Stats().Lost; lost != want {
				t.Errorf("%d links were lost, want %d", lost, want)
			}
		}
	})
}

// muted discards what is written to an election connection after its handshake.
type muted struct {
	net.Conn
	class connClass
}

func (c *muted) Write(b []byte) (int, error) {
	switch c.class {
	case 0:
		h, _ := parseHello(b[4:])
		c.class = h.class
	case classElection:
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestPipelineBeginsAfterTheOpening(t *testing.T) {
	it := newInboxTest(t, nil)
	it.leaderLog.logs = []raft.Log{{Index: 1}, {Index: 2}, {Index: 3}}
	for i, step := range []struct {
		q    *raft.AppendEntriesRequest
		want error
	}{
		{appendReq(1, 1), raft.ErrPipelineReplicationNotSupported},
		{appendReq(1, 1, "b"), nil},
		{appendReq(3, 2), nil}, // no entries wait in this term
	} {
		testkit.Must(t, it.leader.AppendEntries("", it.to, step.q, &raft.AppendEntriesResponse{}))
		if _, err := it.leader.AppendEntriesPipeline("", it.to); !errors.Is(err, step.want) {
			t.Errorf("after request %d: %v, want %v", i, err, step.want)
		}
	}
}
