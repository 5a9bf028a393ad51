//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/openloop"
	"github.com/balsa-broker/balsa/internal/retry"
)

// largeGroup tracks which partitions are assigned to the members of one group, all of which run in this process.
type largeGroup struct {
	mu      sync.Mutex
	owned   map[int32]int // partition -> the number of members that own it
	members map[*kgo.Client]map[int32]bool
}

func (w *largeGroup) change(cl *kgo.Client, topic string, parts map[string][]int32, by int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range parts[topic] {
		w.owned[p] += by
		if w.members[cl] == nil {
			w.members[cl] = map[int32]bool{}
		}
		if by > 0 {
			w.members[cl][p] = true
		} else {
			delete(w.members[cl], p)
		}
	}
}

// balanced reports whether each partition has exactly one owner, and no member has more than its share.
func (w *largeGroup) balanced(partitions, members int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p := range int32(partitions) {
		if w.owned[p] != 1 {
			return false
		}
	}
	most, n := (partitions+members-1)/members, 0
	for _, ps := range w.members {
		if len(ps) > most {
			return false
		}
		if len(ps) > 0 {
			n++
		}
	}
	return n == members
}

func (w *largeGroup) join(c *harness.Cluster, group, topic string, opts ...kgo.Opt) (*kgo.Client, error) {
	ready := make(chan struct{})
	var cl *kgo.Client
	change := func(by int) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, parts map[string][]int32) {
			<-ready
			w.change(cl, topic, parts, by)
		}
	}
	var err error
	cl, err = c.Client(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
		kgo.MetadataMinAge(time.Second), kgo.FetchMaxWait(10*time.Second), kgo.DisableFetchSessions(),
		kgo.OnPartitionsAssigned(change(1)), kgo.OnPartitionsRevoked(change(-1)), kgo.OnPartitionsLost(change(-1)))...)
	close(ready)
	return cl, err
}

func (w *largeGroup) wait(ctx context.Context, partitions, members int) error {
	for !w.balanced(partitions, members) {
		if retry.Sleep(ctx, 5*time.Millisecond) != nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			have := 0
			for _, n := range w.owned {
				if n == 1 {
					have++
				}
			}
			return fmt.Errorf("%d of %d partitions have one member: %w", have, partitions, ctx.Err())
		}
	}
	return nil
}

// rebalances measures the time from a member leaving or joining until every partition is assigned again, as reported by
// the clients' callbacks. The members run in this process, so the result includes their CPU time.
//
// A rebalance synchronizes the members' heartbeats, so each leave or join is delayed by a random part of the heartbeat
// interval. If target is 0, the result has no target and only ten rebalances are measured.
func rebalances(r *Run, c *harness.Cluster, name string, target float64, heartbeat time.Duration, opts ...kgo.Opt) error {
	const members, partitions = groupMembers, groupPartitions
	w := &largeGroup{owned: map[int32]int{}, members: map[*kgo.Client]map[int32]bool{}}
	var all []*kgo.Client
	defer func() {
		var wg sync.WaitGroup
		for _, cl := range all {
			wg.Go(cl.Close)
		}
		wg.Wait()
	}()
	for range members {
		cl, err := w.join(c, "large-"+name, "large", opts...)
		if err != nil {
			return err
		}
		all = append(all, cl)
	}
	if err := w.wait(r.timeout(3*time.Minute), partitions, members); err != nil {
		return err
	}
	var samples []float64
	changes := r.rounds(50, 5)
	if target == 0 {
		changes = 5
	}
	for range changes {
		leaver := all[0]
		all = all[1:]
		time.Sleep(rand.N(heartbeat))
		start := time.Now()
		leaver.Close()
		if err := w.wait(r.timeout(time.Minute), partitions, members-1); err != nil {
			return err
		}
		samples = append(samples, time.Since(start).Seconds())
		time.Sleep(rand.N(heartbeat))
		start = time.Now()
		cl, err := w.join(c, "large-"+name, "large", opts...)
		if err != nil {
			return err
		}
		all = append(all, cl)
		if err := w.wait(r.timeout(time.Minute), partitions, members); err != nil {
			return err
		}
		samples = append(samples, time.Since(start).Seconds())
	}
	r.info(name+": median", "s", median(samples), nil)
	of := name + ": 99th percentile"
	if target > 0 {
		r.atMost(of, "s", percentile(samples, 0.99), target, samples)
	} else {
		r.info(of, "s", percentile(samples, 0.99), samples)
	}
	return nil
}

// groups measures rebalances with the default settings. A KIP-848 member learns of a change only with its next
// heartbeat, every 5 s by default. Moving a partition takes up to two intervals: one to revoke it and one to assign it.
// The target for KIP-848 therefore applies to an interval of 500 ms, where the time spent in the coordinator becomes
// visible.
func groups(r *Run) error {
	kip848 := []kgo.Opt{kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer()}
	return errors.Join(
		withGroupTopic(r, "as-installed", nil, func(c *harness.Cluster) error {
			return errors.Join(
				rebalances(r, c, "Classic, cooperative", 5, 3*time.Second, kgo.Balancers(kgo.CooperativeStickyBalancer())),
				rebalances(r, c, "Classic, eager", 5, 3*time.Second, kgo.Balancers(kgo.RangeBalancer())),
				rebalances(r, c, "KIP-848, heartbeats every 5 s (default)", 0, 5*time.Second, kip848...),
			)
		}),
		withGroupTopic(r, "frequent", []string{"group.consumer.min.heartbeat.interval.ms=500", "group.consumer.heartbeat.interval.ms=500"}, func(c *harness.Cluster) error {
			return rebalances(r, c, "KIP-848, heartbeats every 500 ms", 2, 500*time.Millisecond, kip848...)
		}),
	)
}

const groupMembers, groupPartitions = 200, 400

// withGroupTopic runs f on a new cluster that has the topic of the large group.
func withGroupTopic(r *Run, name string, set []string, f func(*harness.Cluster) error) error {
	c, err := r.cluster(3, name, set...)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(60*time.Second), "large", groupPartitions, 3, nil); err != nil {
		return err
	}
	return f(c)
}

func commits(r *Run) error { return errors.Join(committers(r, 1), committers(r, 8)) }

// committers makes 1,000 groups commit the offsets of some partitions once a second. Each group has its own client,
// because a broker answers the requests of a connection in order.
func committers(r *Run, partitions int32) error {
	c, err := r.cluster(3, fmt.Sprintf("committers-%d", partitions))
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(60*time.Second), "committed", 8, 3, nil); err != nil {
		return err
	}
	const n = 1000
	var clients []*kgo.Client
	for range n {
		cl, err := c.Client()
		if err != nil {
			return err
		}
		defer cl.Close()
		clients = append(clients, cl)
	}
	meta, err := kadm.NewClient(clients[0]).ListTopics(r.timeout(30*time.Second), "committed")
	if err != nil {
		return err
	}
	var commits, failed, waited atomic.Int64 // waited is the sum of the latencies, in nanoseconds
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(r.ctx)
	for g := range n {
		wg.Go(func() {
			cl := clients[g]
			start := time.Now().Add(time.Duration(g) * time.Second / n) // spread over the second
			openloop.Each(ctx, start, 1, 0, func(i int64, _ time.Time) bool {
				req := kmsg.NewPtrOffsetCommitRequest()
				req.Group, req.Generation = fmt.Sprintf("committer-%d", g), -1
				rt := kmsg.NewOffsetCommitRequestTopic()
				rt.Topic, rt.TopicID = "committed", [16]byte(meta["committed"].ID)
				for p := range partitions {
					rp := kmsg.NewOffsetCommitRequestTopicPartition()
					rp.Partition, rp.Offset = p, i+1
					rt.Partitions = append(rt.Partitions, rp)
				}
				req.Topics = append(req.Topics, rt)
				at := time.Now()
				resp, err := req.RequestWith(ctx, cl)
				for i := 0; err == nil && i < len(resp.Topics[0].Partitions); i++ {
					err = kerr.ErrorForCode(resp.Topics[0].Partitions[i].ErrorCode)
				}
				if err == nil {
					commits.Add(1)
					waited.Add(int64(time.Since(at)))
				} else if ctx.Err() == nil {
					failed.Add(1)
				}
				return true
			})
		})
	}
	defer wg.Wait()
	defer stop()
	time.Sleep(15 * time.Second) // until every group exists and has found its coordinator
	seconds := r.rounds(300, 30)
	failed.Store(0)
	before, done, wait, start := cpuSeconds(c.Nodes), commits.Load(), waited.Load(), time.Now()
	var disk []float64
	for range seconds / 10 {
		time.Sleep(10 * time.Second)
		for _, n := range c.Nodes {
			disk = append(disk, float64(offsetsSize(n))/(1<<20))
		}
	}
	took := time.Since(start).Seconds()
	used, done, wait := (cpuSeconds(c.Nodes)-before)/took, commits.Load()-done, waited.Load()-wait
	of := fmt.Sprintf("Commits of %d partitions: ", partitions)
	r.atLeast(of+"rate", "commits/s", float64(done)/took, 950, nil)
	r.atMost(of+"failures", "", float64(failed.Load()), 0, nil)
	r.info(of+"latency, mean", "ms", float64(wait)/float64(max(done, 1))/1e6, nil)
	r.atMost(of+"CPU", "cores", used, 0.3, nil)
	r.info(of+"CPU time per commit", "µs", used*took/float64(max(done, 1))*1e6, nil)
	r.atMost(of+"disk space of `__consumer_offsets` on one broker, maximum", "MiB", percentile(disk, 1), 50, disk)
	return nil
}

// offsetsSize returns the disk space of a broker's replicas of __consumer_offsets.
func offsetsSize(n *harness.Node) (sum int64) {
	dirs, _ := filepath.Glob(filepath.Join(n.Dir, "topics", "__consumer_offsets-*"))
	for _, d := range dirs {
		sum += dirSize(d)
	}
	return sum
}
