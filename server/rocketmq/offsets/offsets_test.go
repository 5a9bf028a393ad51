package offsets

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var topic = &meta.Topic{Name: "orders", ID: meta.TopicID{1}}

// coordinator has the offset of one partition. A commit takes a second.
type coordinator struct {
	mu      sync.Mutex
	offset  int64
	commits int
	code    int16 // the error of all requests
}

func (c *coordinator) ask(_ context.Context, _ string, request kmsg.Request) (kmsg.Response, error) {
	commit, commits := request.(*kmsg.OffsetCommitRequest)
	if commits {
		time.Sleep(time.Second)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !commits {
		offset := c.offset
		if c.code != 0 {
			offset = -1
		}
		return &kmsg.OffsetFetchResponse{ErrorCode: c.code, Topics: []kmsg.OffsetFetchResponseTopic{
			{Partitions: []kmsg.OffsetFetchResponseTopicPartition{{Offset: offset}}},
		}}, nil
	}
	if c.code == 0 {
		c.offset = commit.Topics[0].Partitions[0].Offset
		c.commits++
	}
	return &kmsg.OffsetCommitResponse{Topics: []kmsg.OffsetCommitResponseTopic{
		{Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: c.code}}},
	}}, nil
}

func (c *coordinator) set(offset int64, code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offset, c.code = offset, code
}

func (c *coordinator) expect(t *testing.T, offset int64, commits int) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.offset != offset || c.commits != commits {
		t.Fatalf("the offset is %d after %d commits, want %d after %d", c.offset, c.commits, offset, commits)
	}
}

func run(t *testing.T, test func(*testing.T, *Store, *coordinator)) {
	synctest.Test(t, func(t *testing.T) {
		c := &coordinator{offset: -1}
		s := New(c.ask, slog.New(slog.DiscardHandler))
		defer s.Close(t.Context())
		test(t, s, c)
	})
}

func TestOffsetsOfPullsShareACommit(t *testing.T) {
	run(t, func(t *testing.T, s *Store, c *coordinator) {
		for offset := range int64(100) {
			s.Note("g", topic, 0, offset)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Minute)
		c.expect(t, 99, 1)
		s.Note("g", topic, 0, 100)
		s.Close(t.Context())
		c.expect(t, 100, 2)
	})
}

func TestRuleR8FetchAndFlushWaitForEarlierCommits(t *testing.T) {
	run(t, func(t *testing.T, s *Store, c *coordinator) {
		s.Update("g", topic, 0, 5)
		synctest.Wait() // the commit is in flight
		s.Note("g", topic, 0, 6)
		if offset, found, err := s.Fetch(t.Context(), "g", topic, 0); offset != 6 || !found || err != nil {
			t.Fatalf("fetched %d, %v, %v", offset, found, err)
		}
		s.Update("g", topic, 0, 7)
		synctest.Wait()
		testkit.Must(t, s.Flush(t.Context(), "g"))
		c.expect(t, 7, 3)
	})
}

func TestRuleR9UnchangedOffsetIsCommittedEveryHour(t *testing.T) {
	run(t, func(t *testing.T, s *Store, c *coordinator) {
		for range 3 * 60 {
			s.Note("g", topic, 0, 5)
			s.Update("g", topic, 0, 5)
			time.Sleep(time.Minute)
		}
		c.expect(t, 5, 3)
	})
}

func TestSameOffsetIsCommittedAgainIfOthersMayHaveChangedIt(t *testing.T) {
	run(t, func(t *testing.T, s *Store, c *coordinator) {
		testkit.Must(t, s.Update("g", topic, 0, 5).Wait(t.Context()))
		c.set(0, 0) // a reset through another broker
		_, _, err := s.Fetch(t.Context(), "g", topic, 0)
		testkit.Must(t, errors.Join(err, s.Update("g", topic, 0, 5).Wait(t.Context())))
		c.expect(t, 5, 2)
		c.set(0, 0)
		testkit.Must(t, s.Commit("g", topic, 0, 5).Wait(t.Context()))
		c.expect(t, 5, 3)

		c.set(5, kerr.UnknownMemberID.Code)
		if err := s.Update("g", topic, 0, 6).Wait(t.Context()); !errors.Is(err, errKafkaGroup) {
			t.Fatal(err)
		}
		c.set(5, 0)
		testkit.Must(t, s.Update("g", topic, 0, 6).Wait(t.Context()))
		c.expect(t, 6, 4)
	})
}

func TestRuleR3FetchOutlastsAMovingCoordinator(t *testing.T) {
	run(t, func(t *testing.T, s *Store, c *coordinator) {
		c.set(5, kerr.NotCoordinator.Code)
		time.AfterFunc(10*time.Second, func() { c.set(5, 0) })
		if offset, found, err := s.Fetch(t.Context(), "g", topic, 0); offset != 5 || !found || err != nil {
			t.Fatalf("fetched %d, %v, %v", offset, found, err)
		}
	})
}
