package transport

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// busyRaft is a follower that stores entry 2 until release is called. Requests are sent one after another, without
// waiting for their responses.
type busyRaft struct {
	*inboxTest
	busy    chan struct{}
	results []*bool
}

func newBusyRaft(t *testing.T, accepts func(*raft.AppendEntriesRequest) bool) *busyRaft {
	t.Helper()
	merging := func(o *Options) { o.MaxMergedBytes = 1000 }
	b := &busyRaft{inboxTest: inboxOn(t, newPipes(t), merging), busy: make(chan struct{})}
	b.answer = func(cmd any) (any, error) {
		<-b.busy
		if q, ok := cmd.(*raft.AppendEntriesRequest); ok {
			return &raft.AppendEntriesResponse{Term: q.Term, Success: accepts(q)}, nil
		}
		return &raft.RequestVoteResponse{Granted: true}, nil
	}

	b.send(appendReq(1, 1, "first"))
	return b
}

func acceptAll(*raft.AppendEntriesRequest) bool { return true }

func (b *busyRaft) send(q *raft.AppendEntriesRequest) {
	// The first requests of a term would use another connection, which alone prevents merging.
	for f := b.leader.follower(2); f.sentIn(q.Term) < openingRequests; {
		f.sent(q.Term, 0, time.Now())
	}

	success := new(bool)
	b.results = append(b.results, success)
	go func() {
		var resp raft.AppendEntriesResponse
		*success = b.leader.AppendEntries("", b.to, q, &resp) == nil && resp.Success
	}()
	synctest.Wait()
}

// release lets Raft continue. It returns the requests that Raft saw after the first, and which of them succeeded.
func (b *busyRaft) release() (seen []string, succeeded []bool) {
	close(b.busy)
	synctest.Wait()
	for _, cmd := range b.take()[1:] {
		if q, ok := cmd.(*raft.AppendEntriesRequest); ok {
			seen = append(seen, fmt.Sprintf("%d..%d commit %d", q.PrevLogEntry+1, lastEntry(q), q.LeaderCommitIndex))
		} else {
			seen = append(seen, "vote")
		}
	}
	for _, success := range b.results[1:] {
		succeeded = append(succeeded, *success)
	}
	return seen, succeeded
}

func committing(q *raft.AppendEntriesRequest, commit uint64) *raft.AppendEntriesRequest {
	q.LeaderCommitIndex = commit
	return q
}

func TestWaitingRequestsShareASync(t *testing.T) {
	otherPrevTerm := appendReq(3, 1, "b")
	otherPrevTerm.PrevLogTerm = 0
	laterTerm := appendReq(3, 2, "b")
	laterTerm.PrevLogTerm = 1

	for name, c := range map[string]struct {
		then []*raft.AppendEntriesRequest // after entry 3
		want []string
	}{
		"contiguous": {
			[]*raft.AppendEntriesRequest{committing(appendReq(3, 1, "b", "c"), 2), appendReq(5, 1, "d")},
			[]string{"3..6 commit 2"},
		},
		"commit index between entries": {
			[]*raft.AppendEntriesRequest{committing(appendReq(3, 1), 9), appendReq(3, 1, "b")},
			[]string{"3..4 commit 3"},
		},
		"gap": {
			[]*raft.AppendEntriesRequest{appendReq(4, 1, "c"), appendReq(5, 1, "d")},
			[]string{"3..3 commit 0", "5..6 commit 0"},
		},
		"empty request that entries have overtaken": {
			[]*raft.AppendEntriesRequest{committing(appendReq(2, 1), 9), appendReq(3, 1, "b")},
			[]string{"3..4 commit 2"},
		},
		"empty request after a gap": {
			[]*raft.AppendEntriesRequest{appendReq(4, 1)},
			[]string{"3..3 commit 0", "5..4 commit 0"},
		},
		"too large": {
			[]*raft.AppendEntriesRequest{appendReq(3, 1, string(make([]byte, 1000)))},
			[]string{"3..3 commit 0", "4..4 commit 0"},
		},
		"repeated": {
			[]*raft.AppendEntriesRequest{appendReq(2, 1, "a")},
			[]string{"3..3 commit 0", "3..3 commit 0"},
		},
		"other previous term": {
			[]*raft.AppendEntriesRequest{otherPrevTerm}, []string{"3..3 commit 0", "4..4 commit 0"},
		},
		"later term": {[]*raft.AppendEntriesRequest{laterTerm}, []string{"3..3 commit 0", "4..4 commit 0"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBusyRaft(t, acceptAll)
				b.send(appendReq(2, 1, "a"))
				for _, q := range c.then {
					b.send(q)
				}
				seen, succeeded := b.release()
				if !slices.Equal(seen, c.want) || slices.Contains(succeeded, false) {
					t.Errorf("Raft saw %q, want %q; succeeded: %v", seen, c.want, succeeded)
				}
			})
		})
	}
}

func TestNoRequestIsMergedAcrossAVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBusyRaft(t, acceptAll)
		b.send(appendReq(2, 1, "a"))
		go func() {
			vote := &raft.RequestVoteRequest{RPCHeader: header3(), Term: 2}
			testkit.Must(t, b.leader.RequestVote("", b.to, vote, &raft.RequestVoteResponse{}))
		}()
		synctest.Wait()
		b.send(appendReq(3, 1, "b"))

		want := []string{"3..3 commit 0", "vote", "4..4 commit 0"}
		if seen, _ := b.release(); !slices.Equal(seen, want) {
			t.Errorf("Raft saw %q, want %q", seen, want)
		}
	})
}

func TestMergedRequestsFailTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBusyRaft(t, func(q *raft.AppendEntriesRequest) bool { return q.PrevLogEntry != 2 })
		b.send(appendReq(2, 1, "a"))
		b.send(appendReq(3, 1, "b"))

		if seen, succeeded := b.release(); len(seen) != 1 || slices.Contains(succeeded, true) {
			t.Errorf("Raft saw %q; succeeded: %v", seen, succeeded)
		}
		if n := b.follower.received.Load(); n != 0 {
			t.Errorf("%d received bytes are still counted", n)
		}
	})
}
