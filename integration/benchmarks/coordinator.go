//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

// committer is a group member that continuously consumes and commits.
type committer struct {
	cl    *kgo.Client
	mu    sync.Mutex
	acked map[int32]int64 // partition -> highest acknowledged commit
	// The field first is the acknowledgement time of the first commit that began after the time in the field mark. It
	// is zero until such a commit is acknowledged.
	mark, first time.Time
}

// after returns the acknowledgement time of the first commit that began after the given time. It returns false if no
// such commit has been acknowledged yet.
func (m *committer) after(at time.Time) (time.Time, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mark != at {
		m.mark, m.first = at, time.Time{}
	}
	return m.first, !m.first.IsZero()
}

func (m *committer) run(ctx context.Context) {
	for ctx.Err() == nil {
		poll, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		fs := m.cl.PollRecords(poll, 500)
		cancel()
		recs := fs.Records()
		if len(recs) == 0 {
			m.cl.AllowRebalance()
			continue
		}
		began := time.Now()
		commit, cancel := context.WithTimeout(ctx, 20*time.Second)
		err := m.cl.CommitRecords(commit, recs...)
		cancel()
		if err == nil {
			m.mu.Lock()
			if m.first.IsZero() && began.After(m.mark) {
				m.first = time.Now()
			}
			for _, r := range recs {
				m.acked[r.Partition] = max(m.acked[r.Partition], r.Offset+1)
			}
			m.mu.Unlock()
		}
		m.cl.AllowRebalance()
	}
}

// coordinatorKills repeatedly kills the coordinator of a group under load, and measures the time until every member has
// committed again.
func coordinatorKills(r *Run, name string, opts ...kgo.Opt) error {
	const partitions, members = 12, 4
	c, err := r.cluster(3, "cluster-"+strings.ReplaceAll(name, " ", "-"))
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(30*time.Second), "read", partitions, 3, nil); err != nil {
		return err
	}
	load, err := c.StartLoad("read", partitions, harness.LoadOptions{Producers: 2, InFlight: 64, Pace: time.Millisecond})
	if err != nil {
		return err
	}
	const group = "killed"
	watch, err := c.WatchOffsets(group)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(r.ctx)
	var wg sync.WaitGroup
	var all []*committer
	for range members {
		m := &committer{acked: map[int32]int64{}}
		m.cl, err = c.Client(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics("read"), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(100*time.Millisecond))...)
		if err != nil {
			stop()
			return err
		}
		all = append(all, m)
		wg.Go(func() { m.run(ctx) })
	}
	// since waits until every member has completed a commit that began after the given time, and returns the delay.
	since := func(ctx context.Context, at time.Time) (time.Duration, error) {
		for {
			worst, ok := time.Duration(0), true
			for _, m := range all {
				first, there := m.after(at)
				ok = ok && there
				worst = max(worst, first.Sub(at))
			}
			if ok {
				return worst, nil
			}
			if retry.Sleep(ctx, 2*time.Millisecond) != nil {
				return 0, fmt.Errorf("members do not commit: %w", ctx.Err())
			}
		}
	}
	err = func() error {
		if _, err := since(r.timeout(60*time.Second), time.Now()); err != nil {
			return err
		}
		a, err := c.Client()
		if err != nil {
			return err
		}
		defer a.Close()
		var gaps []float64
		for i := range r.rounds(50, 5) {
			found := kadm.NewClient(a).FindGroupCoordinators(r.timeout(20*time.Second), group)
			if err := found.Error(); err != nil {
				return err
			}
			n := c.Node(found[group].NodeID)
			if _, err := since(r.timeout(30*time.Second), time.Now()); err != nil {
				return err
			}
			// Only the new coordinator can acknowledge a commit that began after the broker had exited.
			at := time.Now()
			if err := n.Kill(); err != nil {
				return err
			}
			gone := time.Now()
			gap, err := since(r.timeout(60*time.Second), gone)
			if err != nil {
				return fmt.Errorf("kill %d: %w", i, err)
			}
			gaps = append(gaps, float64(gone.Sub(at)+gap)/1e6)
			if err := n.Start(); err != nil {
				return err
			}
			if err := c.WaitReady(r.timeout(60 * time.Second)); err != nil {
				return err
			}
			// All replicas must catch up, including those of the offsets topic. Otherwise the next kill could leave a single
			// up-to-date replica, and the measurement would include the wait for a second one.
			for _, topic := range []struct {
				name       string
				partitions int32
			}{{"read", partitions}, {"__consumer_offsets", 50}} {
				if err := c.WaitCaughtUp(r.timeout(60*time.Second), topic.name, topic.partitions); err != nil {
					return err
				}
			}
		}
		r.atMost(name+": time until every member commits again, median", "ms", median(gaps), 500, gaps)
		r.atMost(name+": time until every member commits again, 99th percentile", "ms", percentile(gaps, 0.99), 2000, nil)
		return nil
	}()
	stop()
	wg.Wait()
	checks, last, back := watch.Stop(r.timeout(30 * time.Second))
	acked := map[int32]int64{}
	for _, m := range all {
		for p, at := range m.acked {
			acked[p] = max(acked[p], at)
		}
	}
	a, e := c.Client()
	if e != nil {
		return errors.Join(err, e)
	}
	defer a.Close()
	final, e := kadm.NewClient(a).FetchOffsets(r.timeout(30*time.Second), group)
	if e != nil {
		return errors.Join(err, e)
	}
	lost := 0
	for p, at := range acked {
		if o, ok := final.Lookup("read", p); !ok || o.At < at {
			lost++
			err = errors.Join(err, fmt.Errorf("partition %d: %d was acknowledged as committed, %d is there (last seen %d)", p, at, o.At, last[group]["read"][p]))
		}
	}
	r.atMost(fmt.Sprintf("%s: committed offsets lost, in %d checks", name, checks), "", float64(lost), 0, nil)
	for _, m := range all {
		m.cl.Close()
	}
	return errors.Join(err, back, load.Stop(30*time.Second))
}

// coordinator measures both group protocols with the default heartbeat intervals. The clients retry after 10 ms, so a
// client with franz-go's default backoff sees longer pauses.
func coordinator(r *Run) error {
	return errors.Join(
		coordinatorKills(r, "Classic", kgo.Balancers(kgo.CooperativeStickyBalancer())),
		coordinatorKills(r, "KIP-848", kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer()),
	)
}
