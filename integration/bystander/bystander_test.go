//go:build integration

package bystander

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var (
	firstSeed = flag.Int64("seed", -1, "the first seed; by default, the start of the deck that $BALSA_SEED selects")
	seeds     = flag.Uint64("seeds", seedsPerDeck, "the number of consecutive seeds")
	limits    = flag.String("limits", "256", "the memory limits to test, in MiB")
	troubles  = flag.String("troubles", "", "instead of a seed's rounds, one round with these troubles, such as a,b; "+
		`"each" tests every trouble alone`)
	outage    = flag.String("outage", "", fmt.Sprint("instead of a seed's outages, one of ", Outages))
	patience  = flag.Duration("patience", 90*time.Second, "the time after which a step counts as hung")
	useGroups = flag.Bool("cgroups", true, "use control groups if possible, instead of --memory-limit")
	faulty    = flag.String("faulty", "", "a binary from harness.BuildFaulty for the spare; by default, one is built")
)

// progressWindows is how many windows of new messages each bystander must complete during a round.
const progressWindows = 4

func TestMain(m *testing.M) {
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// TestPrerequisites fills the build cache, so that no compiler runs beside the brokers of other tests.
func TestPrerequisites(t *testing.T) { faultyBinary(t) }

func faultyBinary(t *testing.T) string {
	if *faulty != "" {
		return *faulty
	}
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux")
	}
	binary, err := harness.BuildFaulty(t.TempDir())
	testkit.Must(t, err)
	return binary
}

// While several troubles last, every bystander must make progress and keep its connections. Every message of a
// bystander must be acknowledged and read, slow readers must get their backlog, and no broker may exceed its memory.
func TestBystandersMakeProgress(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux")
	}
	runs := selectedRuns(t)

	spareBinary := ""
	hangs := func(m Mix) bool { return m.NeedsOutage() && m.Outage == HungDisk }
	if slices.ContainsFunc(runs, func(r run) bool { return slices.ContainsFunc(r.mixes, hangs) }) {
		spareBinary = faultyBinary(t)
	}

	for _, r := range runs {
		if slices.ContainsFunc(r.mixes, hangs) {
			r.spareBinary = spareBinary
		}
		t.Run(r.name, r.test)
	}
}

// A run is some rounds on one cluster.
type run struct {
	name        string
	seed        uint64
	limitBytes  int
	mixes       []Mix
	spareBinary string // "" selects the binary under test
}

// selectedRuns returns the runs that the flags select.
func selectedRuns(t *testing.T) (runs []run) {
	first := uint64(*firstSeed)
	if *firstSeed < 0 {
		deck, _ := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
		first = deck % 1_000_000 * seedsPerDeck
	}

	for text := range strings.SplitSeq(*limits, ",") {
		mib, err := strconv.Atoi(text)
		testkit.Must(t, err)
		for seed := first; seed < first+*seeds; seed++ {
			r := run{name: fmt.Sprintf("%dMiB-seed%d", mib, seed), seed: seed, limitBytes: mib << 20, mixes: deal(seed)}
			for i := range r.mixes {
				r.mixes[i].Outage = cmp.Or(Outage(*outage), r.mixes[i].Outage)
			}

			switch *troubles {
			case "":
				runs = append(runs, r)
			case "each":
				for _, trouble := range Troubles {
					runs = append(runs, r.only(trouble))
				}
			default:
				found, err := Find(*troubles)
				testkit.Must(t, err)
				runs = append(runs, r.only(found...))
			}
		}
	}
	return runs
}

// only returns a run with a single round.
func (r run) only(troubles ...*Trouble) run {
	r.name += "-" + troubles[0].Name
	r.mixes = []Mix{{troubles, r.mixes[0].Outage}}
	return r
}

func (r run) test(t *testing.T) {
	cluster, s := r.prepare(t)
	step := func(what string, f func(context.Context) error) {
		t.Helper()
		began := time.Now()
		ctx, cancel := context.WithTimeoutCause(t.Context(), *patience, fmt.Errorf("no success within %v", *patience))
		defer cancel()
		if err := f(ctx); err != nil {
			t.Fatalf("failed to %s:\n%v", what, err)
		}
		t.Logf("%4.1f s: %s", time.Since(began).Seconds(), what)
	}

	step("start the bystanders", s.Start)
	for _, mix := range r.mixes {
		s.Sample()
		var round *Round
		step(fmt.Sprint("begin ", mix), func(ctx context.Context) (err error) {
			round, err = s.Begin(ctx, mix)
			return err
		})
		step(fmt.Sprint("make progress beside ", mix), func(ctx context.Context) error {
			return s.AwaitProgress(ctx, progressWindows)
		})
		step(fmt.Sprint("end ", mix), round.End)

		byWait := func(a, b Sample) int { return cmp.Compare(a.LongestWait, b.LongestWait) }
		slowest := slices.MaxFunc(s.Sample(), byWait)
		t.Logf("the longest wait was %v, of %s", slowest.LongestWait.Round(time.Millisecond), slowest.Bystander)
	}
	step("read all messages of the bystanders", s.Finish)

	for _, n := range cluster.Nodes {
		n.CheckPeakForTest(t, r.limitBytes)
	}
}

// prepare starts the brokers, and plans the scenario.
func (r run) prepare(t *testing.T) (*harness.Cluster, *Scenario) {
	// A follower that is down stays in sync for the whole test. Otherwise a stall could end unnoticed after 30 s.
	settings := append([]string{"replica.lag.time.max.ms=3600000", "balsa.amqp.listen="}, Settings...)
	options := harness.Options{Nodes: 3, RocketMQ: true, GRPC: true, Set: settings}
	cluster := harness.StartForTest(t, options, (*harness.Cluster).AllowZeroMQ, func(c *harness.Cluster) {
		for _, n := range c.Nodes {
			n.ConfineForTest(t, r.limitBytes, *useGroups)
		}
	})
	brokers := slices.Clone(cluster.Nodes)

	rng := rand.New(rand.NewPCG(r.seed, 1))
	first := rng.IntN(len(brokers))
	t.Logf("clients connect to broker %d; to repeat: make bystanders SEED=%d TIMES=1 LIMITS=%d",
		brokers[first].ID, r.seed, r.limitBytes>>20)
	product := Balsa(cluster, first, r.limitBytes, func(spare *harness.Node) {
		spare.Binary = r.spareBinary
		spare.ConfineForTest(t, r.limitBytes, *useGroups)
	})

	o := Options{Rand: rng, Logf: t.Logf, OnFailure: func() { logMemory(t, brokers) }}
	for _, mix := range r.mixes {
		o.Troubles = append(o.Troubles, mix.Troubles...)
	}
	s := New(t.Context(), product, o)
	t.Cleanup(s.Close)
	failIfKilled(t, s, brokers)
	return cluster, s
}

// failIfKilled ends the scenario as soon as one of the brokers has ended.
func failIfKilled(t *testing.T, s *Scenario, brokers []*harness.Node) {
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for retry.Sleep(t.Context(), 100*time.Millisecond) == nil {
			if i := slices.IndexFunc(brokers, func(n *harness.Node) bool { return !n.Running() }); i >= 0 {
				s.Fail(fmt.Errorf("broker %d has ended", brokers[i].ID))
				return
			}
		}
	}()
}
