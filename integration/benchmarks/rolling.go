//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/integration/harness"
)

// rolling repeatedly restarts three brokers in turn with SIGTERM, under load. The write pause of a restart is the longest
// time without an acknowledgement on any partition that the broker led, from SIGTERM until it is in sync again.
func rolling(r *Run) error {
	const partitions = 6
	c, err := r.cluster(3, "cluster")
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.CreateTopic(r.timeout(30*time.Second), "rolling", partitions, 3, nil); err != nil {
		return err
	}
	load, err := c.StartLoad("rolling", partitions, harness.LoadOptions{Producers: 2, InFlight: 64, Pace: time.Millisecond, Readers: 1})
	if err != nil {
		return err
	}
	if err := load.WaitAcks(r.timeout(20 * time.Second)); err != nil {
		return err
	}
	var gaps, baseline []float64
	for range r.rounds(7, 2) {
		for _, n := range c.Nodes {
			if err := electPreferredLeaders(r.timeout(60*time.Second), c, "rolling"); err != nil {
				return err
			}
			var led []int32
			for p := range int32(partitions) {
				id, err := c.Leader(r.timeout(10*time.Second), "rolling", p)
				if err != nil {
					return err
				}
				if id == int32(n.ID) {
					led = append(led, p)
				}
			}
			if len(led) == 0 {
				return fmt.Errorf("broker %d leads nothing", n.ID)
			}
			longest := func() (gap float64) {
				for _, p := range led {
					gap = max(gap, float64(load.Gap(p))/1e6)
				}
				return gap
			}
			// The baseline: the pauses that occur in a second without a restart.
			load.ResetGaps()
			time.Sleep(time.Second)
			baseline = append(baseline, longest())
			load.ResetGaps()
			if err := n.Stop(); err != nil {
				return err
			}
			if err := n.Start(); err != nil {
				return err
			}
			if err := c.WaitReady(r.timeout(30 * time.Second)); err != nil {
				return err
			}
			if err := c.WaitCaughtUp(r.timeout(60*time.Second), "rolling", partitions); err != nil {
				return err
			}
			if err := load.WaitAcks(r.timeout(30 * time.Second)); err != nil {
				return err
			}
			gaps = append(gaps, longest())
		}
	}
	r.atMost("Write pause per restart, median", "ms", median(gaps), 100, gaps)
	r.atMost("Write pause per restart, maximum", "ms", percentile(gaps, 1), 2000, nil)
	r.info("Longest pause in a second without a restart, median", "ms", median(baseline), baseline)
	if _, err := load.Finish(r.timeout(3 * time.Minute)); err != nil {
		return err
	}
	r.info("Acknowledged records checked, none lost or duplicated, no client error", "", float64(load.History.Count()), nil)
	return nil
}

// electPreferredLeaders moves every partition of a topic to its preferred leader, so that each broker leads its share.
func electPreferredLeaders(ctx context.Context, c *harness.Cluster, topic string) error {
	cl, err := c.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	return harness.Until(ctx, 100*time.Millisecond, "wait for preferred leaders", func() error {
		details, err := adm.ListTopics(ctx, topic)
		if err != nil {
			return err
		}
		var set kadm.TopicsSet
		for _, p := range details[topic].Partitions {
			set.Add(topic, p.Partition)
		}
		results, err := adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
		for _, p := range results[topic] {
			if p.Err != nil && !errors.Is(p.Err, kerr.ElectionNotNeeded) {
				err = p.Err
			}
		}
		return err
	})
}
