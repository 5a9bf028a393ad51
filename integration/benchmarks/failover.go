//go:build benchmarks

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/harness"
)

func ready(r *Run) error {
	var s []float64
	for i := range r.rounds(10, 3) {
		c, err := harness.New(harness.Options{Nodes: 1, Dir: filepath.Join(r.dir, fmt.Sprint(i))})
		if err != nil {
			return err
		}
		start := time.Now()
		err = c.Start(r.timeout(20 * time.Second))
		s = append(s, time.Since(start).Seconds())
		c.Close()
		if err != nil {
			return err
		}
	}
	r.atMost("Time from start until ready, maximum", "s", percentile(s, 1), 3, s)
	return nil
}

func stopAll(r *Run) error {
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(30*time.Second), "stop", 12, 3, nil); err != nil {
		return err
	}
	var s []float64
	for _, n := range c.Nodes {
		start := time.Now()
		if err := n.Stop(); err != nil {
			return err
		}
		s = append(s, time.Since(start).Seconds())
	}
	r.atMost("Time from SIGTERM until exit, maximum", "s", percentile(s, 1), 3, s)
	return nil
}

// faultGaps repeatedly applies a fault to the leader of a partition under load. For each round it returns the longest
// time without an acknowledgement on that partition, in milliseconds. If net is nil, the brokers run on loopback.
func faultGaps(r *Run, rounds int, net *harness.Network, fault func(n *harness.Node) error, undo func(n *harness.Node) error) ([]float64, error) {
	const partitions = 6
	c, err := r.start(harness.Options{Nodes: 3, Dir: filepath.Join(r.dir, "cluster"), Net: net})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(30*time.Second), "gap", partitions, 3, nil); err != nil {
		return nil, err
	}
	load, err := c.StartLoad("gap", partitions, harness.LoadOptions{Producers: 2, InFlight: 64, Pace: time.Millisecond, Readers: 1})
	if err != nil {
		return nil, err
	}
	if err := load.WaitAcks(r.timeout(20 * time.Second)); err != nil {
		return nil, err
	}
	var gaps []float64
	for i := range rounds {
		p := int32(i % partitions)
		id, err := c.Leader(r.timeout(10*time.Second), "gap", p)
		if err != nil {
			return gaps, err
		}
		n := c.Node(id)
		time.Sleep(300 * time.Millisecond)
		load.ResetGaps()
		if err := fault(n); err != nil {
			return gaps, err
		}
		if err := load.WaitAcks(r.timeout(30 * time.Second)); err != nil {
			return gaps, fmt.Errorf("round %d: %w", i, err)
		}
		time.Sleep(100 * time.Millisecond)
		gaps = append(gaps, float64(load.Gap(p))/1e6)
		if err := undo(n); err != nil {
			return gaps, err
		}
		if err := c.WaitReady(r.timeout(30 * time.Second)); err != nil {
			return gaps, err
		}
		if err := c.WaitInSync(r.timeout(60*time.Second), "gap", p); err != nil {
			return gaps, err
		}
	}
	if _, err := load.Finish(r.timeout(3 * time.Minute)); err != nil {
		return gaps, err
	}
	r.info("Acknowledged records checked, none lost or duplicated", "", float64(load.History.Count()), nil)
	return gaps, nil
}

func failover(r *Run) error {
	gaps, err := faultGaps(r, r.rounds(50, 5), nil,
		func(n *harness.Node) error { return n.Kill() },
		func(n *harness.Node) error { return n.Start() })
	r.atMost("Write pause, median", "ms", median(gaps), 200, gaps)
	r.atMost("Write pause, 99th percentile", "ms", percentile(gaps, 0.99), 1000, nil)
	return err
}

func frozen(r *Run) error {
	gaps, err := faultGaps(r, r.rounds(10, 2), nil,
		func(n *harness.Node) error { return n.Pause() },
		func(n *harness.Node) error { return n.Resume() })
	r.atMost("Write pause including the client's timeout of 1.5 s, maximum", "ms", percentile(gaps, 1), 5000, gaps)
	return err
}

// cut isolates the leader from the other brokers and from the clients. It needs root for the network namespaces.
func cut(r *Run) error {
	if err := harness.NetworkUnavailable(); err != nil {
		return err
	}
	net, err := harness.NewNetwork()
	if err != nil {
		return err
	}
	defer net.Close()
	gaps, err := faultGaps(r, r.rounds(10, 2), net,
		func(n *harness.Node) error { return net.Isolate(n.ID) },
		func(*harness.Node) error { return net.Heal() })
	r.atMost("Write pause including the client's timeout of 1.5 s, maximum", "ms", percentile(gaps, 1), 5000, gaps)
	return err
}

// slowLoad starts a light load on a new topic of one partition, "slow", and returns the metadata of that partition.
func (r *Run) slowLoad(c *harness.Cluster) (load *harness.Load, before kadm.PartitionDetail, err error) {
	if err := c.CreateTopic(r.timeout(30*time.Second), "slow", 1, 3, nil); err != nil {
		return nil, before, err
	}
	load, err = c.StartLoad("slow", 1, harness.LoadOptions{Producers: 1, InFlight: 16, Pace: 5 * time.Millisecond})
	if err != nil {
		return nil, before, err
	}
	if err := load.WaitAcks(r.timeout(20 * time.Second)); err != nil {
		return nil, before, err
	}
	before, err = c.Partition(r.timeout(10*time.Second), "slow", 0)
	return load, before, err
}

// slowLeader freezes a leader for 90 % of the time. This must not cause an election.
func slowLeader(r *Run) error {
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	load, before, err := r.slowLoad(c)
	if err != nil {
		return err
	}
	n := c.Node(before.Leader)
	end := time.Now().Add(time.Duration(r.rounds(60, 10)) * time.Second)
	for time.Now().Before(end) {
		if err := syscall.Kill(n.Pid(), syscall.SIGSTOP); err != nil {
			return err
		}
		time.Sleep(180 * time.Millisecond)
		if err := syscall.Kill(n.Pid(), syscall.SIGCONT); err != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
	after, err := c.Partition(r.timeout(10*time.Second), "slow", 0)
	if err != nil {
		return err
	}
	r.atMost("Leader elections", "", float64(after.LeaderEpoch-before.LeaderEpoch), 0, nil)
	if before.Leader != after.Leader {
		return fmt.Errorf("leadership moved from %d to %d", before.Leader, after.Leader)
	}
	return load.Stop(30 * time.Second)
}

// slowDisk adds two seconds to each fsync of a leader. Writes must continue, and the delay must not cause an election.
func slowDisk(r *Run) error {
	bin, err := harness.BuildFaulty(r.dir)
	if err != nil {
		return err
	}
	c, err := r.start(harness.Options{Nodes: 3, Dir: filepath.Join(r.dir, "cluster"), Binary: bin})
	if err != nil {
		return err
	}
	defer c.Close()
	load, before, err := r.slowLoad(c)
	if err != nil {
		return err
	}
	n := c.Node(before.Leader)
	seconds := r.rounds(60, 15)
	acked := load.History.Count()
	load.ResetGaps()
	if err := n.SetFaults(harness.Faults{SyncDelay: 2 * time.Second}); err != nil {
		return err
	}
	time.Sleep(time.Duration(seconds) * time.Second)
	after, err := c.Partition(r.timeout(10*time.Second), "slow", 0)
	if err != nil {
		return err
	}
	r.info("Records acknowledged", "", float64(load.History.Count()-acked), nil)
	r.atMost("Write pause, maximum", "s", load.Gap(0).Seconds(), 10, nil)
	r.atMost(fmt.Sprintf("Leader elections in %d s", seconds), "", float64(after.LeaderEpoch-before.LeaderEpoch), 0, nil)
	if err := n.SetFaults(harness.Faults{}); err != nil {
		return err
	}
	if before.Leader != after.Leader {
		return fmt.Errorf("leadership moved from %d to %d", before.Leader, after.Leader)
	}
	if err := load.WaitAcks(r.timeout(30 * time.Second)); err != nil {
		return err
	}
	_, err = load.Finish(r.timeout(3 * time.Minute))
	return err
}

func dirSize(dir string) int64 {
	var sum int64
	_ = filepath.Walk(dir, func(_ string, i os.FileInfo, err error) error {
		if err == nil {
			if st, ok := i.Sys().(*syscall.Stat_t); ok {
				sum += st.Blocks * 512
			}
		}
		return nil
	})
	return sum
}
