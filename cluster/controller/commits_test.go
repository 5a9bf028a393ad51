package controller

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
)

// Raft would tell the followers of a commit after an hour, or with the next entry.
func TestACommandIsOneEntryAndIsAppliedEverywhere(t *testing.T) {
	testbed.Simulate(t, testACommandIsOneEntryAndIsAppliedEverywhere)
}

func testACommandIsOneEntryAndIsAppliedEverywhere(t *testing.T) {
	bs := startThreeTimed(t, Timing{Heartbeat: 2 * time.Second, Commit: time.Hour}, nil)
	for _, b := range bs {
		b.register()
	}
	for i := range 30 {
		b := bs[i%3]
		before, term := b.Image().Version, b.Raft().Term
		b.propose(topic(fmt.Sprint("t", i), 1))
		version := b.Image().Version
		for _, other := range bs {
			if err := other.WaitVersion(testContext(t), version); err != nil {
				t.Fatal(err)
			}
		}
		if i > 0 && version != before+1 && b.Raft().Term == term {
			t.Fatalf("the command has the index %d, the one before it %d", version, before)
		}
	}
}

// sentRequests is a pipeline that records its requests.
type sentRequests struct {
	raft.AppendPipeline
	sent []string
}

func (p *sentRequests) AppendEntries(
	q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.sent = append(p.sent, fmt.Sprintf("%d entries after %d/%d, commit %d",
		len(q.Entries), q.PrevLogEntry, q.PrevLogTerm, q.LeaderCommitIndex))
	return nil, nil
}

func TestRule4PipelineSendsOnlyCommitsOfItsOwnTerm(t *testing.T) {
	out := &sentRequests{}
	p := &commitPipeline{AppendPipeline: out, commits: &commits{}}
	commit := func(index, term uint64) {
		p.commits.newest.Store(&entryID{index, term})
		p.sendCommit()
	}
	send := func(index uint64) {
		p.AppendEntries(&raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: index - 1, PrevLogTerm: 2, LeaderCommitIndex: 4,
			Entries: []*raft.Log{{Index: index, Term: 2}},
		}, nil)
	}
	commit(4, 2) // no request has been sent, so the follower's position is unknown
	send(5)
	commit(5, 2)
	commit(5, 2) // the follower has it already
	commit(6, 2) // the follower lacks the entry
	send(6)
	send(7)
	commit(8, 3) // the next leader has committed other entries at the indexes 7 and 8
	send(8)
	want := []string{
		"1 entries after 4/2, commit 4", "0 entries after 5/2, commit 4", "0 entries after 5/2, commit 5",
		"1 entries after 5/2, commit 6", "0 entries after 6/2, commit 6",
		"1 entries after 6/2, commit 6", "1 entries after 7/2, commit 4",
	}
	if !slices.Equal(out.sent, want) {
		t.Errorf("sent %q, want %q", out.sent, want)
	}
}

// startAtLightLevel starts three registered brokers, and returns one that is not the leader.
func startAtLightLevel(t *testing.T, opt func(*Options)) *testBroker {
	bs := startThree(t, opt)
	for _, b := range bs {
		b.register()
	}
	b := others(bs, leaderOf(t, bs))[0]
	b.propose(meta.FinalizeFeatures{
		Levels: map[string]int16{meta.FeatureMetadata: meta.MetadataLevel, meta.FeatureBalsa: meta.LightLevel},
	})
	return b
}

func TestProposeAllIsOneEntry(t *testing.T) {
	b := startAtLightLevel(t, nil)
	deleted := topic("deleted", 1)
	b.propose(deleted)
	b.propose(meta.DeleteTopics{IDs: []meta.TopicID{deleted.ID}})
	cmds := []meta.Command{deleted, nil, topic("elsewhere", 7)}
	for i := range 100 {
		cmds = append(cmds, topic(fmt.Sprint("topic-", i), 1))
	}
	before, term := b.Image().Version, b.Raft().Term
	errs := b.ProposeAll(testContext(t), cmds)
	if !errors.Is(errs[0], meta.ErrInvalid) || errs[1] != nil || !errors.Is(errs[2], meta.ErrInvalidAssignment) ||
		errors.Join(errs[3:]...) != nil {
		t.Errorf("errors: %v", errs)
	}
	if img := b.Image(); img.TopicCount() != 100 || (img.Version != before+1 && b.Raft().Term == term) {
		t.Errorf("%d topics in %d entries", img.TopicCount(), img.Version-before)
	}
}

func TestSequenceIsRepeatedAfterALostAnswer(t *testing.T) {
	var lose atomic.Bool
	b := startAtLightLevel(t, func(o *Options) {
		o.forwarded = func(err error) error {
			if err == nil && lose.Swap(false) {
				return errors.New("the answer is lost")
			}
			return err
		}
	})
	old := topic("old", 1)
	b.propose(old)
	lose.Store(true)
	errs := b.ProposeAll(testContext(t), []meta.Command{meta.DeleteTopic{ID: old.ID}, topic("new", 1)})
	if names := b.Image().TopicNames(); errors.Join(errs...) != nil || !slices.Equal(names, []string{"new"}) {
		t.Errorf("errors %v, topics %v", errs, names)
	}
}

func TestEntriesOfProposeAllAreLimited(t *testing.T) {
	small := slices.Repeat([]meta.Command{meta.DeleteTopic{}}, meta.MaxSequence+1)
	large := meta.SetClusterID{ClusterID: string(make([]byte, sequenceBytes*2/5))}
	huge := meta.SetClusterID{ClusterID: string(make([]byte, 2*sequenceBytes))}
	for _, c := range []struct {
		cmds []meta.Command
		want []int
	}{
		{small, []int{meta.MaxSequence, 1}},
		{[]meta.Command{large, large, large, huge, nil, small[0], large}, []int{2, 1, 1, 2}},
	} {
		var sizes []int
		for _, share := range shareEntries(c.cmds) {
			sizes = append(sizes, len(share))
		}
		if !slices.Equal(sizes, c.want) {
			t.Errorf("entries with %v commands, want %v", sizes, c.want)
		}
	}
}
