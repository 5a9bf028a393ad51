//go:build linux

package simulation

import (
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// TestMain runs the tests on one thread. Few goroutines are runnable at the same simulated instant, so further threads
// mostly search for work. The race detector still finds races, because it follows the order of synchronization.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400) // The live heap is small, and each collection scans and shrinks thousands of stacks.
	m.Run()
}

// wholeOnly leaves a test out under -short, which is how the race detector runs: it is slow here, and TestSimulation brings it to the
// same code.
func wholeOnly(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short")
	}
}

// tempDir is a folder in memory where there is one.
func tempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "balsa-sim-") //nolint:usetesting // memory is faster than a disk
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// startCluster starts brokers a millisecond apart; they end with the bubble.
func startCluster(t *testing.T, o Options) *Cluster {
	t.Helper()
	o.Latency, o.Logger = time.Millisecond, testLogger()
	c, err := New(o)
	if err != nil {
		t.Fatalf("seed %d: %v", o.Seed, err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		time.Sleep(recoveryLimit) // what waits for a time limit of its own gets there before the bubble ends
	})
	if err := c.WaitReady(recoveryLimit); err != nil {
		t.Fatalf("seed %d: start: %v", o.Seed, err)
	}
	return c
}

func testLogger() *slog.Logger {
	level := slog.LevelInfo
	switch os.Getenv("BALSA_TEST_LOG") {
	case "":
		return slog.New(slog.DiscardHandler)
	case "debug":
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
}

// bubble runs f in simulated time. After a failure it prints the command that repeats the test with the same seeds.
func bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	failedBefore := t.Failed()
	defer func() {
		if t.Failed() && !failedBefore {
			t.Log("to repeat:", repeatCommand(t))
		}
	}()
	simnet.Test(t, f)
}

// repeatCommand runs the test several times, because a seed does not determine the order of goroutines.
func repeatCommand(t *testing.T) string {
	var words []string
	for _, name := range []string{"BALSA_SEED", "BALSA_SIM_LENGTH", "BALSA_SIM_HOURS", "BALSA_CRASH"} {
		if value := os.Getenv(name); value != "" {
			words = append(words, name+"="+value)
		}
	}
	words = append(words, "go test ./integration/simulation -count=5")
	if testing.Short() {
		words = append(words, "-short")
	}
	pattern := strings.NewReplacer("/", "$/^", "'", ".").Replace(regexp.QuoteMeta(t.Name()))
	return fmt.Sprintf("%s -run '^%s$'", strings.Join(words, " "), pattern)
}

// setSeed makes repeatCommand select one of the seeds that a test runs.
func setSeed(t *testing.T, seed uint64) {
	t.Setenv("BALSA_SEED", fmt.Sprint(seed))
	t.Setenv("BALSA_SIM_HOURS", "")
}

func simulate(t *testing.T, p Plan) (r Report) {
	t.Helper()
	p.Dir, p.Logger = tempDir(t), testLogger()
	// Two threads interleave goroutines differently. The short tests run under the race detector, which has aborted
	// with "ThreadSanitizer: CHECK failed" on several threads.
	if p.Seed%9 == 2 && !testing.Short() {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	}
	began := time.Now()
	bubble(t, func(t *testing.T) {
		var err error
		if r, err = Run(p); err != nil {
			t.Error(err)
		}
	})
	t.Logf("%v in %v", r, time.Since(began).Round(time.Millisecond))
	return r
}

// sound is simulate without a violation.
func sound(t *testing.T, p Plan) Report {
	t.Helper()
	r := simulate(t, p)
	if len(r.Bad) > 0 {
		t.Errorf("%d violations; to repeat: %s", len(r.Bad), repeatCommand(t))
	}
	return r
}

// Without faults everything is acknowledged and read.
func TestCalm(t *testing.T) {
	r := sound(t, Plan{
		Seed: 1, Brokers: 3, Policy: "fsync", Length: time.Minute, MeanGap: time.Hour, Partitions: 4,
		Pace: time.Second,
	})
	if r.Acked < 100 || r.Commits < 8 || r.Fetches < 4 || r.Changes < 100 || r.Gets < 10 {
		t.Fatalf("%d records acknowledged, %d offsets committed, %d fetched, %d changes and %d gets checked", r.Acked,
			r.Commits, r.Fetches, r.Changes, r.Gets)
	}
}

// Disks that say "synced" and are not lose acknowledged records when the power of all goes: the simulation must see it.
func TestLyingDisksAreFound(t *testing.T) {
	r := simulate(t, Plan{
		Seed: 7, Brokers: 3, Policy: "fsync", Disk: func(f vfs.FS) vfs.FS { return lyingFS{f} },
		Length: time.Minute, Partitions: 2, Pace: time.Second,
		Schedule: []Fault{{At: 30 * time.Second, For: time.Second, Kind: PowerAll}},
	})
	if len(r.Bad) == 0 {
		t.Fatal("no violation")
	}
}

// lyingFS syncs no segment, and no journal.
type lyingFS struct{ vfs.FS }

func (l lyingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := l.FS.OpenFile(name, flag, perm)
	if err == nil && (strings.HasSuffix(name, ".log") || strings.Contains(name, "journal-")) {
		f = lyingFile{f}
	}
	return f, err
}

type lyingFile struct{ vfs.File }

func (lyingFile) Sync() error { return nil }

// TestSimulation runs random schedules. By default few and short ones, always the same; BALSA_SIM_HOURS=n runs at least
// n simulated hours under new seeds, BALSA_SEED=s the one schedule of that seed, both the schedules of s, s+1 and so on.
// BALSA_SIM_LENGTH=3m selects the short schedule of BALSA_SEED, as the default run has it.
func TestSimulation(t *testing.T) {
	seed, errSeed := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	if hours, err := strconv.ParseFloat(os.Getenv("BALSA_SIM_HOURS"), 64); err == nil {
		next := func() uint64 { return rand.Uint64N(1e9) }
		if errSeed == nil {
			next = func() uint64 { seed++; return seed - 1 }
		}
		long(t, hours, next)
		return
	}
	if errSeed == nil {
		p := campaign(seed)
		if length, err := time.ParseDuration(os.Getenv("BALSA_SIM_LENGTH")); err == nil {
			p = planOf(seed, length)
		}
		sound(t, p)
		return
	}
	length := 10 * time.Minute
	if testing.Short() {
		length = 3 * time.Minute
	}
	t.Setenv("BALSA_SIM_LENGTH", length.String())
	var accepted, annotated int64
	for seed := range uint64(3) {
		setSeed(t, seed)
		r := sound(t, planOf(seed, length))
		accepted, annotated = accepted+r.Accepted, annotated+r.Annotated
	}
	if accepted == 0 || annotated == 0 {
		t.Errorf("AMQP 1.0 was not exercised: %d messages accepted, %d annotated", accepted, annotated)
	}
}

// shapes of simulations: storms are found among them, and quiet hours. The less happens, the more time the cluster takes to
// notice, and the longer a fault lasts, so that most are noticed.
var shapes = []struct {
	gap, long time.Duration // between faults; of a fault
	slower    int
}{
	{15 * time.Second, 8 * time.Second, 4},
	{time.Minute, 12 * time.Second, 6},
	{time.Minute, 12 * time.Second, 6},
	{time.Minute, 12 * time.Second, 6},
	{3 * time.Minute, 20 * time.Second, 10},
}

// planOf draws the shape of a simulation from its seed.
func planOf(seed uint64, length time.Duration) Plan {
	rng := rand.New(rand.NewPCG(seed, 5))
	shape := shapes[rng.IntN(len(shapes))]
	p := Plan{
		Seed: seed, Brokers: 3, Policy: "fsync", Latency: time.Duration(rng.Int64N(int64(2 * time.Millisecond))),
		Length: length, MeanGap: shape.gap, MeanFor: shape.long, Partitions: 1 + rng.Int32N(4), Pace: 7 * time.Second,
	}
	if rng.IntN(4) > 0 {
		p.SyncTime = time.Duration(rng.Int64N(int64(8 * time.Millisecond)))
	}
	if rng.IntN(3) == 0 {
		p.Brokers = 5
	}
	if rng.IntN(4) == 0 {
		p.Policy = "replicated"
	}
	p.Timing = Slower(shape.slower)
	if rng.IntN(16) == 0 { // the settings of the product, at four times the cost
		p.Timing, p.MeanFor = timing.Settings{}, 8*time.Second
	}
	// With a short sleep time, nearly every request of the load wakes a partition.
	switch seed % 7 {
	case 5:
		p.Sleep = NeverSleep
	case 6: // the product's default
	default:
		p.Sleep = time.Duration(50+rng.IntN(150)) * time.Millisecond
	}
	if rng.IntN(2) == 0 { // Without a pause between their steps, moves and repairs rarely last until the next fault.
		p.Timing.MemberPause = p.Timing.WithDefaults().Members
	}
	if rng.IntN(4) > 0 {
		p.UnequalSyncs = time.Duration([]int{4, 20, 80}[rng.IntN(3)]) * time.Millisecond
	}
	// Snapshots of the metadata are taken and sent within the hour.
	p.Timing.Controller.SnapshotThreshold, p.Timing.Controller.TrailingLogs = 64, 32
	return p
}

// campaign is what a seed does when many are run: an hour of faults, or, every second one, a day in which little happens. What goes
// wrong only in time, or only after a long rest, is found there.
func campaign(seed uint64) Plan {
	p := planOf(seed, time.Hour)
	if seed%2 == 0 {
		p.Brokers, p.Partitions = 3, 1 // five brokers cost three times as much, four partitions twice
		p.Length, p.MeanGap, p.MeanFor, p.Pace, p.Timing = 24*time.Hour, time.Hour, 30*time.Second, time.Minute, Slower(10)
	}
	return p
}

// long runs simulations until there are enough hours, and sums them up. It ends at the first violation.
func long(t *testing.T, hours float64, seed func() uint64) {
	total := Report{Faults: map[Kind]int{}}
	var quiet time.Duration
	began := time.Now()
	for runs := 1; total.Simulated.Hours() < hours; runs++ {
		p := campaign(seed())
		setSeed(t, p.Seed)
		r := sound(t, p)
		total.Simulated += r.Simulated
		if p.Length > time.Hour {
			quiet += r.Simulated
		}
		total.Acked += r.Acked
		total.Operations += r.Operations
		total.Commits += r.Commits
		total.Fetches += r.Fetches
		total.Terms += r.Terms
		total.Sleeps += r.Sleeps
		total.Wakes += r.Wakes
		for k, n := range r.Faults {
			total.Faults[k] += n
		}
		if len(r.Bad) > 0 || t.Failed() {
			return
		}
	}
	faults := 0
	for _, n := range total.Faults {
		faults += n
	}
	t.Logf("%.1f cluster-hours, %.1f of them quiet, %d faults %v, %d records acknowledged, %d operations, "+
		"%d offsets committed, %d fetched, %d terms, %d sleeps, %d wakes, no violation, in %v",
		total.Simulated.Hours(), quiet.Hours(), faults, total.Faults, total.Acked, total.Operations, total.Commits,
		total.Fetches, total.Terms, total.Sleeps, total.Wakes, time.Since(began).Round(time.Second))
}
