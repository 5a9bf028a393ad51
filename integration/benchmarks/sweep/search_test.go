package sweep

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

var (
	syncTime = Condition{Name: "sync", Unit: " ms", Kind: Hardware, Ladder: []float64{0.5, 2, 8, 32}, Base: 2}
	loss     = Condition{Name: "loss", Kind: Hardware, Ladder: []float64{0, 0.01, 0.1}}
	clients  = Condition{Name: "clients", Kind: Demand, Ladder: []float64{1, 16, 256}, Base: 1}
	broker   = Condition{Name: "broker", Kind: Choice, Ladder: []float64{0, 1}}
)

// synthetic returns a load whose rate is the given function.
func synthetic(rate func(Point) float64) Load {
	return Load{
		Name: "synthetic", Unit: "records/s", Conditions: []Condition{syncTime, loss, clients, broker},
		Measure: func(_ context.Context, p Point) (float64, error) { return rate(p), nil },
	}
}

// dropsIf returns a rate that is lower by the factor if the condition holds.
func dropsIf(condition bool, factor float64) float64 {
	if condition {
		return 1000 / factor
	}
	return 1000
}

func findings(ctx context.Context, load Load, lines []Line) []Finding {
	var all []Finding
	search := New(load)
	for _, line := range lines {
		all = append(all, search.Sweep(ctx, line).Findings...)
	}
	return all
}

func TestACliffIsNarrowedToAQuarterDespiteNoise(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		along := []Condition{syncTime, clients}[seed%2]
		first, last := along.Ladder[0], along.Ladder[len(along.Ladder)-1]
		edge := first * math.Pow(last/first, random.Float64())

		// The cliff lies on a slope, and is seen as a rate and as a latency.
		isLatency := seed%4 >= 2
		load := synthetic(func(p Point) float64 {
			rate := dropsIf(p[along.Name] > edge, 4) / p[along.Name] * (0.95 + 0.1*random.Float64())
			if isLatency {
				return 1 / rate
			}
			return rate
		})
		load.IsLatency = isLatency

		found := findings(t.Context(), load, []Line{{Along: along}})
		if len(found) != 1 || found[0].Problem != Cliff {
			t.Fatalf("seed %d: %s has an edge at %g: got %+v, want one cliff", seed, along.Name, edge, found)
		}
		low, high := found[0].Good.Value, found[0].Bad.Value
		isStep := high/low < 1.27 || (along.Kind == Demand && high == low+1)
		if low > edge || high <= edge || !isStep {
			t.Fatalf("seed %d: got a cliff from %g to %g, want one step around %g", seed, low, high, edge)
		}
	}
}

func TestSlopesAndOutliersAreNotFindings(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		seen := map[string]bool{}
		load := synthetic(func(p Point) float64 {
			isOutlier := !seen[p.String()] && random.IntN(4) == 0
			seen[p.String()] = true
			return dropsIf(isOutlier, 10) / p["sync"] / p["clients"] / (1 + 1000*p["loss"])
		})
		if found := findings(t.Context(), load, slices.Concat(load.Singles(), load.Pairs(seed))); len(found) > 0 {
			t.Fatalf("seed %d: got %+v on a slope, want no findings", seed, found)
		}
	}
}

func TestFindings(t *testing.T) {
	for _, test := range []struct {
		name string
		rate func(Point) float64
		want []string
	}{
		{
			"a faster disk is worse",
			func(p Point) float64 { return dropsIf(p["sync"] < 2, 10) },
			[]string{"inversion: synthetic (records/s) by sync: 1000 at 2 ms, but 100 at 0.5 ms (10.0 times worse)"},
		},
		{
			"each slower disk is a little better",
			func(p Point) float64 { return 1000 + 50*math.Log2(2*p["sync"]) },
			[]string{"inversion: synthetic (records/s) by sync: 1300 at 32 ms, but 1000 at 0.5 ms (1.3 times worse)"},
		},
		{
			"another broker is slow",
			func(p Point) float64 { return dropsIf(p["broker"] == 1, 4) },
			[]string{"cliff: synthetic (records/s) by broker: 1000 at 0, but 250 at 1 (4.0 times worse)"},
		},
		{
			"two cliffs lie between two rungs",
			func(p Point) float64 { return dropsIf(p["clients"] > 5, 4) * dropsIf(p["clients"] > 1, 5) / 100 },
			[]string{
				"cliff: synthetic (records/s) by clients: 10000 at 1, but 2000 at 2 (5.0 times worse)",
				"cliff: synthetic (records/s) by clients: 2000 at 5, but 500 at 6 (4.0 times worse)",
			},
		},
		{
			"twice the clients cost a little more than half",
			func(p Point) float64 { return dropsIf(p["clients"] > 1, 2.2) },
			nil,
		},
		{
			"nothing gets through",
			func(p Point) float64 { return dropsIf(p["loss"] == 0.1, math.Inf(1)) },
			[]string{"failure: synthetic (records/s) by loss, at 0.1: the result is 0"},
		},
	} {
		load := synthetic(test.rate)
		search := New(load)
		var got []string
		for _, line := range load.Singles() {
			outcome := search.Sweep(t.Context(), line)
			for _, f := range outcome.Findings {
				got = append(got, outcome.Describe(f))
			}
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestOnlyPairsFindACliffThatNeedsTwoConditions(t *testing.T) {
	load := synthetic(func(p Point) float64 { return dropsIf(p["broker"] == 1 && p["sync"] > 5, 10) })
	if found := findings(t.Context(), load, load.Singles()); len(found) > 0 {
		t.Errorf("single conditions: got %+v, want no findings", found)
	}

	// One line crosses the edge along the syncs, and two cross it along the brokers.
	if found := findings(t.Context(), load, load.Pairs(1)); len(found) != 3 {
		t.Errorf("pairs: got %+v, want three cliffs", found)
	}
}

func TestAFlatLoadIsMeasuredOnceAtEachRung(t *testing.T) {
	measurements := 0
	load := synthetic(func(Point) float64 { measurements++; return 1 })
	findings(t.Context(), load, load.Singles())
	if want := 1 + 3 + 2 + 2 + 1; measurements != want {
		t.Errorf("got %d measurements, want %d: the base point and each other rung", measurements, want)
	}
}

func TestAFailureIsReportedOnceAndOnlyIfItRepeats(t *testing.T) {
	errRefused := errors.New("refused")
	for failures, want := range map[int]int{1: 0, 1000: 1} {
		load, left := synthetic(nil), failures
		load.Measure = func(_ context.Context, p Point) (float64, error) {
			if p.String() == Base(load.Conditions).String() && left > 0 {
				left--
				return 0, errRefused
			}
			return 1, nil
		}
		found := findings(t.Context(), load, load.Singles())
		if len(found) != want || (want > 0 && !errors.Is(found[0].Err, errRefused)) {
			t.Errorf("the base point fails %d times: got %+v, want %d failures", failures, found, want)
		}
	}
}

func TestAnInterruptionIsNotAFinding(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	measurements := 0
	load := synthetic(func(Point) float64 {
		measurements++
		cancel()
		return 0
	})
	if found := findings(ctx, load, load.Singles()); len(found) > 0 || measurements != 1 {
		t.Errorf("got %+v after %d measurements, want no findings after one", found, measurements)
	}
}
