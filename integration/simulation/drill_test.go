//go:build linux

package simulation

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"
)

var (
	drills = flag.Int("drills", 1, "how often TestDrill runs, with consecutive seeds from $BALSA_SEED on")
	tiered = flag.Int("tiered", 1, "how often TestTieredSimulation runs, with consecutive seeds from $BALSA_SEED on")
)

// forSeeds runs a subtest for each of count consecutive seeds.
func forSeeds(t *testing.T, count int, f func(t *testing.T, seed uint64)) {
	first, err := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	if err != nil {
		first = 2 // This seed has three brokers in all tests, which costs least.
	}
	for i := range uint64(count) {
		t.Run(fmt.Sprint("seed=", first+i), func(t *testing.T) {
			setSeed(t, first+i)
			f(t, first+i)
		})
	}
}

func runDrill(t *testing.T, p DrillPlan) {
	t.Helper()
	p.Dir, p.Logger, p.Timing = tempDir(t), testLogger(), Slower(2)
	p.Latency, p.SyncTime = time.Millisecond, 4*time.Millisecond
	bubble(t, func(t *testing.T) {
		log, err := RunDrill(p)
		t.Log("\n" + log)
		if err != nil {
			t.Error(err)
		}
	})
}

// TestDrill restores backups that were made under faults onto other numbers of brokers.
func TestDrill(t *testing.T) {
	forSeeds(t, *drills, func(t *testing.T, seed uint64) {
		length := 20 * time.Second
		if testing.Short() {
			length = 8 * time.Second
		}
		p := DrillPlan{
			Seed: seed, Brokers: 3, Length: length, Pace: 150 * time.Millisecond,
			RestoreOn: [][]int{{1, 4}, {2, 5}, {4, 1}}[seed%3], RestoreFaults: true,
		}
		if seed%4 == 3 {
			p.Brokers, p.RestoreOn = 5, []int{2, 3}
		}
		if seed%2 == 1 { // Nearly every request wakes its partition.
			p.Sleep = 100 * time.Millisecond
		}
		p.Faults = DrillSchedule(seed, p.Brokers, length)
		runDrill(t, p)
	})
}

// TestRulesT8AndT9SlowLinks makes backups while the links of each broker are slow in turn. That broker takes each step
// of a backup later than the others, and clients complete work in between. `make mutation-tests` shows that the restored
// clusters are inconsistent without either rule.
func TestRulesT8AndT9SlowLinks(t *testing.T) {
	wholeOnly(t)
	const turn = 4 * time.Second
	p := DrillPlan{
		Seed: 1, Brokers: 3, Length: 3 * turn, Pace: 40 * time.Millisecond,
		RestoreOn: []int{1, 1, 1, 1, 1, 1},
	}
	for slow := range 3 {
		for _, other := range []int{(slow + 1) % 3, (slow + 2) % 3} {
			at := time.Duration(slow) * turn
			p.Faults = append(p.Faults, Fault{At: at, For: turn, Kind: Lag, A: other, B: slow})
		}
	}
	runDrill(t, p)
}

// TestTieredSimulation runs random schedules of all faults, and those of the bucket, against a tiered topic.
func TestTieredSimulation(t *testing.T) {
	forSeeds(t, *tiered, func(t *testing.T, seed uint64) {
		length := 10 * time.Minute
		if testing.Short() {
			length = 3 * time.Minute
		}
		p := planOf(seed, length)
		p.Bucket = &Bucket{}
		if r := sound(t, p); len(r.Bad) == 0 && r.Store.Uploaded == 0 {
			t.Errorf("the run has not used the bucket: %+v", r.Store)
		}
	})
}
