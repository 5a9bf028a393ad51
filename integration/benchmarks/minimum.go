//go:build benchmarks

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/emulate"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// leanOperation is an operation with the fewest round trips between brokers, and syncs, that it needs in a row.
// docs/design/latency.md derives these numbers.
type leanOperation struct {
	name              string
	roundTrips, syncs int
	hops              int                           // 1 if the client uses another broker than the leader
	latency           func(*probe) (float64, error) // the median, in milliseconds
}

var leanOperations = []leanOperation{
	{"Produce a record", 1, 1, 0, (*probe).produceOne},
	{"Confirm at the leader", 1, 1, 0, (*probe).confirmOne},
	{"Confirm at another broker", 2, 1, 1, (*probe).confirmOne},
	{"Confirm at another broker, 500 messages/s", 2, 1, 1, (*probe).confirmAtRate},
	{"RocketMQ send at the leader", 1, 1, 0, (*probe).sendOne},
	{"RocketMQ send at another broker", 2, 1, 1, (*probe).sendOne},
	{"Offset commit", 1, 1, 0, (*probe).commitOne},
	{"Transaction with one record", 3, 3, 0, (*probe).transactAfterPause},
	{"Transaction directly after another", 3, 3, 0, (*probe).transactInLoop},
	{"Share acknowledgement", 1, 1, 0, (*probe).acceptOne},
	{"Queue declaration at the controller", 2, 1, 0, (*probe).declareOne},
	{"Queue declaration at another broker", 3, 1, 1, (*probe).declareOne},
	{"Bind at the controller", 2, 1, 0, (*probe).bindOne},
	{"Bind at another broker", 3, 1, 1, (*probe).bindOne},
	{"`basic.get` at the leader", 1, 1, 0, (*probe).getOnly},
	{"`basic.get` at another broker", 2, 1, 1, (*probe).getOnly},
	{"`basic.get` at another broker, from a backlog", 2, 1, 1, (*probe).getFromBacklog},
	{"Request and direct reply at the leader", 1, 1, 0, (*probe).requestOne},
	{"Request and direct reply at another broker", 2, 1, 1, (*probe).requestOne},
}

// latencyOf measures an operation of one client, with one partition and the delays of a profile. As in the
// comparisons, the leader has the second disk.
func (b *testbed) latencyOf(o leanOperation, p emulate.Profile) (float64, error) {
	s := settingAt(nil)
	s.hops = o.hops
	s.roundTrip = p.RoundTrip
	s.followerSync = p.SyncDelays[0]
	s.leaderSync = p.SyncDelays[emulatedLeader-1]
	s.otherFollowerSync = p.SyncDelays[2]

	millis, err := b.measure(b.ctx, s, o.latency)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", o.name, err)
	}
	return millis, nil
}

// evenProfile returns a profile with equal disks.
func evenProfile(roundTrip, sync time.Duration) emulate.Profile {
	return emulate.Profile{RoundTrip: roundTrip, SyncDelays: slices.Repeat([]time.Duration{sync}, replicaCount)}
}

// besideMinimum measures each operation's latency, and computes its minimum from the delays that this run has.
func besideMinimum(r *Run) error {
	profile := emulate.Cloud()
	if r.profile == loopbackProfile {
		profile = evenProfile(0, 0)
	}

	return r.onTestbed("minimum", func(b *testbed) error {
		b.emulator.Set(profile)
		delays, err := probeDelays(profile, b.emulator.Launch, func() (float64, error) { return cheapestSync(b.dir) })
		if err != nil {
			return err
		}
		progress("   %s", delays.Evidence())
		b.emulator.Set(emulate.Profile{})

		// The operations take turns, so that a disturbance of the machine affects only one run of each.
		b.length /= 3
		var samples []report.Figure
		var problems []error
		for range b.rounds(report.Runs, 1) {
			for _, o := range leanOperations {
				millis, err := b.latencyOf(o, profile)
				if err != nil {
					problems = append(problems, err)
					continue
				}
				minimum := delays.Minimum(o.roundTrips, o.syncs)
				samples = append(samples, report.Figure{Name: o.name, Unit: "ms", Value: millis, Minimum: &minimum})
			}
		}

		for _, f := range report.Medians(samples) {
			b.record(f, nil)
		}
		return errors.Join(problems...)
	})
}

// cheapestSync returns the median seconds in which a block is overwritten and synced. An append would also change the
// file's metadata, which a broker can avoid.
func cheapestSync(dir string) (float64, error) {
	f, err := vfs.OS().OpenFile(filepath.Join(dir, "block"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()

	block, seconds := make([]byte, 4<<10), make([]float64, probeCount)
	for i := range seconds {
		began := time.Now()
		if _, err := f.WriteAt(block, 0); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
		seconds[i] = time.Since(began).Seconds()
	}
	return median(seconds), nil
}

// countTrips raises each delay in turn. The slope of an operation's latency is the number of those delays in a row.
func countTrips(r *Run) error {
	const base, stepMillis = 2 * time.Millisecond, 10
	const raised = base + stepMillis*time.Millisecond

	return r.onTestbed("trips", func(b *testbed) error {
		b.length /= 3
		for _, o := range leanOperations {
			usual, usualErr := b.latencyOf(o, evenProfile(base, base))
			far, farErr := b.latencyOf(o, evenProfile(raised, base))
			slow, slowErr := b.latencyOf(o, evenProfile(base, raised))
			if err := errors.Join(usualErr, farErr, slowErr); err != nil {
				return err
			}
			b.info(fmt.Sprintf("%s, at least %d", o.name, o.roundTrips), "round trips", (far-usual)/stepMillis, nil)
			b.info(fmt.Sprintf("%s, at least %d", o.name, o.syncs), "syncs", (slow-usual)/stepMillis, nil)
		}
		return nil
	})
}

// oneAtATime imposes the conditions, and returns the median duration of an operation in milliseconds. The function
// prepare, which may be nil, runs before each operation and is not timed. Neither is the first operation, which opens
// the connections.
func (p *probe) oneAtATime(prepare, operation func() error) (float64, error) {
	var millis []float64
	_, err := p.closedLoop(1, func(int) (int, error) {
		if prepare != nil {
			if err := prepare(); err != nil {
				return 0, err
			}
		}
		began := time.Now()
		err := operation()
		millis = append(millis, time.Since(began).Seconds()*1e3)
		return 1, err
	})
	if err != nil {
		return 0, err
	}
	return median(millis[1:]), nil
}

// rest waits until the work that follows an operation in the background has ended.
func (p *probe) rest() error {
	time.Sleep(3 * (p.roundTrip + p.otherFollowerSync + time.Millisecond))
	return p.ctx.Err()
}
