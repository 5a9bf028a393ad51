//go:build linux

package simulation

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestMirrorUnderFaults runs the same few schedules by default. BALSA_SIM_HOURS=n runs n simulated hours with new
// seeds, and BALSA_SEED=s runs the schedule of one seed, or starts the hours with it.
func TestMirrorUnderFaults(t *testing.T) {
	seed, err := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	hours, _ := strconv.ParseFloat(os.Getenv("BALSA_SIM_HOURS"), 64)
	runs := 2
	if err == nil || testing.Short() {
		runs = 1
	}
	if hours > 0 && err != nil {
		seed = rand.Uint64N(1e9)
	}
	for simulated := 0.0; !t.Failed() && (runs > 0 || simulated < hours); runs-- {
		setSeed(t, seed)
		plan := planOf(seed, 10*time.Minute)
		if testing.Short() {
			plan.Length = 2 * time.Minute
		}
		plan.Dir, plan.Logger = tempDir(t), testLogger()
		plan.Brokers, plan.MeanGap = 3, min(plan.MeanGap, 40*time.Second)
		bubble(t, func(t *testing.T) {
			r, err := RunMirror(plan)
			t.Log(r)
			if err != nil || len(r.Bad) > 0 {
				t.Fatalf("%d violations, error: %v", len(r.Bad), err)
			}
			if r.Compared == 0 {
				t.Error("no records were compared during the faults")
			}
			simulated += r.Simulated.Hours()
		})
		seed++
	}
}

func TestMirrorCommandWaitsForTheNextController(t *testing.T) {
	wholeOnly(t)
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		p, err := NewPair(Options{
			Seed: 1, Brokers: 3, Dir: dir, Policy: "fsync", Latency: time.Millisecond, Logger: testLogger(),
		})
		testkit.Must(t, err)
		defer func() { testkit.Must(t, p.Close()) }()
		controller := p.Target.any().Controller()
		p.link(p.Source.Brokers, func(from, to string) { p.Source.net.Delay(from, to, 100*time.Millisecond) })
		other, created := p.Target.Brokers[controller%3].Process().Mirrors, make(chan error, 1)
		go func() {
			settings := map[string]string{"bootstrap.servers": p.Source.kafkaAddresses()[0]}
			_, err := other.Create(t.Context(), api.NewMirror{Name: mirrorName, Settings: settings})
			created <- err
		}()
		time.Sleep(100 * time.Millisecond) // the creation is waiting for the source
		testkit.Must(t, p.Target.Brokers[controller-1].Kill(false))
		testkit.Must(t, <-created)
		testkit.Must(t, p.Target.Heal())
		testkit.Must(t, p.Target.WaitReady(recoveryLimit))
		testkit.Must(t, p.AwaitComplete())

		controller = p.Target.any().Controller()
		testkit.Must(t, p.Target.Brokers[controller-1].Kill(false))
		time.Sleep(10 * time.Millisecond) // the connections break
		service := p.Target.up()[0].Process().Mirrors
		_, err = service.Change(t.Context(), mirrorName, api.MirrorPause, api.MirrorChange{})
		testkit.Must(t, err)
	})
}

// With flush.policy=replicated, a power loss of all brokers truncates the source. The clusters are cut off from each
// other until the source has written other records beyond the end of the copy.
func TestMirrorStopsWhenItsSourceLosesRecords(t *testing.T) {
	wholeOnly(t)
	dir := tempDir(t)
	bubble(t, func(t *testing.T) {
		p, err := NewPair(Options{
			Seed: 1, Brokers: 3, Dir: dir, Policy: "replicated", Latency: time.Millisecond, Logger: testLogger(),
		})
		testkit.Must(t, err)
		defer func() { testkit.Must(t, p.Close()) }()
		ctx, cancel := context.WithTimeout(t.Context(), recoveryLimit)
		defer cancel()
		const partitions = 4
		topic, err := p.Source.CreateTopic(ctx, "orders", partitions)
		testkit.Must(t, err)
		copies, err := p.CreateMirror(topic.Name)
		testkit.Must(t, err)
		writeFor := func(d time.Duration, then func()) {
			stop := make(chan struct{})
			var writers sync.WaitGroup
			for part := range int32(partitions) {
				writers.Go(func() { new(writer).run(p.Source, topic.ID, part, stop) })
			}
			time.Sleep(d)
			then()
			close(stop)
			writers.Wait()
		}
		// Chance decides what a power loss destroys, so it is repeated until the source lacks a copied record.
		diverged := map[int32]map[int64]string{}
		for len(diverged) == 0 {
			writeFor(time.Second, func() {
				p.link(p.Source.Brokers, p.Source.net.Cut)
				for _, b := range p.Source.Brokers {
					testkit.Must(t, b.Kill(true))
				}
			})
			testkit.Must(t, p.Source.Heal())
			testkit.Must(t, p.Source.wait(recoveryLimit, func() error { return p.Source.CheckReplicated(topic.ID) }))
			for part := range int32(partitions) {
				copied := readAll(t, p.Target, copies[0].ID, part)
				if len(copied) > len(readAll(t, p.Source, topic.ID, part)) {
					diverged[part] = copied
				}
			}
			writeFor(3*time.Second, func() {})
			p.link(p.Source.Brokers, p.Source.net.Heal)
			now := time.Now()
			testkit.Must(t, p.AwaitStatus("exactly the diverged partitions stop", func(m *api.Mirror) bool {
				return m.Stopped == len(diverged) && (m.Stopped == partitions || m.CompleteUpTo.After(now))
			}))
		}
		for part := range int32(partitions) {
			want := diverged[part]
			if want == nil {
				want = readAll(t, p.Source, topic.ID, part)
			}
			if got := readAll(t, p.Target, copies[0].ID, part); !maps.Equal(got, want) {
				t.Errorf("partition %d has %d records, want %d; diverged: %v",
					part, len(got), len(want), diverged[part] != nil)
			}
		}
	})
}
