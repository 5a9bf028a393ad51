//go:build benchmarks

package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
)

// contrast is a load under two settings, with a limit for the ratio of its results.
type contrast struct {
	figure, unit      string
	load              func(*probe) (float64, error)
	tested, reference setting
}

// compare measures both settings of each contrast in alternating runs, and judges the ratios of their medians.
func (b *testbed) compare(referenceName string, limit float64, contrasts []contrast) error {
	b.length *= 2

	var trials []trial
	var targets []target
	for _, k := range contrasts {
		trials = append(trials, func(c *comparison) error {
			s := k.tested
			if c.product == referenceName {
				s = k.reference
			}
			result, err := b.measure(c.ctx, s, k.load)
			if err == nil {
				c.add(k.figure, k.unit, result)
			}
			return err
		})
		targets = append(targets, target{k.figure, referenceName, limit})
	}

	// Both columns use the same cluster.
	run := func(t trial) error { return t(&comparison{Run: b.Run}) }
	err := b.alternate([]product{{report.Balsa, run}, {referenceName, run}}, trials...)
	return errors.Join(err, b.judge(b.result.Figures, targets...))
}

// unequalDisks checks that making some disks up to four times faster does not raise the latency of a busy partition.
func unequalDisks(r *Run) error {
	// Each entry says how many times faster than the slowest disk the leader's and the two followers' disks are.
	speeds := [][replicaCount]float64{{1.25, 1, 1}, {2, 1, 1}, {4, 1, 1}, {4, 2, 1}, {4, 4, 1}, {1, 4, 4}}

	// The producers send eight batches during each sync of the slowest disk.
	const producers, batchesPerSync = 32, 8
	var contrasts []contrast
	for _, slowest := range []time.Duration{4 * time.Millisecond, 20 * time.Millisecond} {
		disks := func(speed [replicaCount]float64) setting {
			sync := func(i int) time.Duration { return time.Duration(float64(slowest) / speed[i]) }
			return setting{
				leaderSync: sync(0), followerSync: sync(1), otherFollowerSync: sync(2),
				clients: producers, partitions: 1,
			}
		}
		load := func(p *probe) (float64, error) { return p.busyAt(batchesPerSync / slowest.Seconds()) }
		for _, speed := range speeds {
			s := disks(speed)
			figure := fmt.Sprintf("Median latency with syncs of %v at the leader, and %v and %v at the followers",
				s.leaderSync, s.followerSync, s.otherFollowerSync)
			contrasts = append(contrasts, contrast{figure, "ms", load, s, disks([replicaCount]float64{1, 1, 1})})
		}
	}
	return r.onTestbed("unequal-disks", func(b *testbed) error {
		return b.compare("all disks as slow as the slowest", 1.2, contrasts)
	})
}

// otherBroker checks that a queue's clients lose little by using another broker than the queue's leader.
func otherBroker(r *Run) error {
	var contrasts []contrast
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 10 * time.Millisecond} {
		near := settingAt(nil)
		near.roundTrip = roundTrip
		far := near
		far.hops = 1

		where := fmt.Sprintf(" messages of 1 KiB with %v between the brokers", roundTrip)
		contrasts = append(contrasts,
			contrast{"Publishing" + where, "messages/s", (*probe).publish, far, near},
			contrast{"Consuming" + where, "messages/s", (*probe).deliver, far, near})
	}
	return r.onTestbed("other-broker", func(b *testbed) error {
		return b.compare("a client at the leader", 0.8, contrasts)
	})
}
