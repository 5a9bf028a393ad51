package controller

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// limited is a single broker whose cluster may have 5 topics and 12 partitions.
type limited struct {
	*testBroker
	stalled atomic.Bool // the log stores nothing
}

func startLimited(t *testing.T) *limited {
	l, m := &limited{}, members(1)[0]
	l.testBroker = newNet(t).start(m, t.TempDir(), hidden, func(o *Options) {
		o.Limits = func() meta.Policy { return meta.Policy{MaxTopics: 5, MaxPartitions: 12} }
		o.OnStore = func() {
			for l.stalled.Load() && t.Context().Err() == nil {
				runtime.Gosched()
			}
		}
	})
	testkit.Must(t, l.Bootstrap(t.Context(), []Member{m}, "", nil))
	l.register()
	return l
}

func (l *limited) pending() int {
	l.creating.mu.Lock()
	defer l.creating.mu.Unlock()
	return len(l.creating.pending)
}

func wide(name string, partitions int) meta.CreateTopic {
	c := topic(name, 1)
	for len(c.Partitions) < partitions {
		c.Partitions = append(c.Partitions, []int32{1})
	}
	return c
}

func isOverLimit(err error) bool {
	refused, ok := errors.AsType[*meta.Error](err)
	return ok && refused.Code == kerr.PolicyViolation.Code
}

func TestConcurrentCreationsKeepTheLimits(t *testing.T) {
	for _, c := range []struct{ each, wantTopics int }{{each: 1, wantTopics: 5}, {each: 4, wantTopics: 3}} {
		l := startLimited(t)

		// No request sees the result of another, because none is stored until all have been checked.
		const requests = 10
		var wg sync.WaitGroup
		var refused atomic.Int64
		l.stalled.Store(true)
		for i := range requests {
			wg.Go(func() {
				if _, err := l.Propose(testContext(t), wide(fmt.Sprint("topic-", i), c.each)); isOverLimit(err) {
					refused.Add(1)
				}
			})
		}
		testkit.Until(t, "the excess is refused", func() bool { return int(refused.Load()) == requests-c.wantTopics })
		l.stalled.Store(false)
		wg.Wait()
		if got := l.Image().TopicCount(); got != c.wantTopics {
			t.Errorf("requests for %d partitions each created %d topics, want %d", c.each, got, c.wantTopics)
		}
	}
}

func TestLimitsCountEachPartitionOnce(t *testing.T) {
	l, ctx := startLimited(t), testContext(t)
	first := wide("first", 8)
	grow := func(from int32, more int) meta.Command {
		return meta.CreatePartitions{Topic: first.ID, From: from, Partitions: wide("", more).Partitions}
	}
	l.propose(meta.FinalizeFeatures{
		Levels: map[string]int16{meta.FeatureMetadata: meta.MetadataLevel, meta.FeatureBalsa: meta.OldestLevel},
	})
	l.propose(first)

	// Retries add nothing, and a refusal does not stop the commands behind it.
	errs := l.ProposeAll(ctx, []meta.Command{first, grow(8, 3), grow(8, 3), wide("large", 2), wide("small", 1)})
	for i, err := range errs {
		if want := i == 3; isOverLimit(err) != want || (!want && err != nil) {
			t.Errorf("command %d returned %v, want a refusal only of command 3", i, err)
		}
	}
	if _, err := l.Propose(ctx, grow(11, 1)); !isOverLimit(err) {
		t.Errorf("adding the 13th partition returned %v, want a refusal", err)
	}
}

func TestCreationCountsAfterItsRequestHasEnded(t *testing.T) {
	l := startLimited(t)
	l.stalled.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = l.Propose(ctx, wide("abandoned", 12)) })
	testkit.Until(t, "the creation is pending", func() bool { return l.pending() == 1 })
	cancel()
	wg.Wait()

	if _, err := l.Propose(testContext(t), wide("next", 1)); !isOverLimit(err) {
		t.Errorf("a creation behind one that may still be applied returned %v, want a refusal", err)
	}
	l.stalled.Store(false)
	testkit.Until(t, "nothing is pending", func() bool { return l.pending() == 0 })
}
