package report

import (
	"strings"
	"testing"
)

// measured returns a product's figure for the README from the values of its runs.
func measured(name, product, unit string, runs ...float64) Figure {
	var samples []Figure
	for _, v := range runs {
		samples = append(samples, Figure{Name: name, Product: product, Unit: unit, Value: v, Headline: true})
	}
	return Medians(samples)[0]
}

func TestOnlyADifferenceBeyondTheNoiseIsAWinOrALoss(t *testing.T) {
	opposite := map[Outcome]Outcome{Win: Loss, Loss: Win, Tie: Tie, Undecided: Undecided}
	for _, c := range []struct {
		name, unit   string
		ours, theirs []float64
		want         Outcome
	}{
		{"a higher rate", "records/s", []float64{190, 200, 210}, []float64{90, 100, 110}, Win},
		{"a higher latency", "ms", []float64{190, 200, 210}, []float64{90, 100, 110}, Loss},
		{"overlapping ranges", "records/s", []float64{105, 200, 210}, []float64{90, 100, 110}, Tie},
		{"touching ranges", "records/s", []float64{110, 200, 210}, []float64{90, 100, 110}, Tie},
		{"just under the minimum", "records/s", []float64{114, 114, 114}, []float64{100, 100, 100}, Tie},
		{"the minimum", "records/s", []float64{115, 115, 115}, []float64{100, 100, 100}, Win},
		{"two zeros", "ms", []float64{0, 0, 0}, []float64{0, 0, 0}, Tie},
		{"a missing run", "records/s", []float64{200, 200}, []float64{90, 100, 110}, Undecided},
	} {
		ours, theirs := measured("", Balsa, c.unit, c.ours...), measured("", "Kafka", c.unit, c.theirs...)
		if got := ours.Against(theirs); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		if got := theirs.Against(ours); got != opposite[c.want] {
			t.Errorf("%s, for the other product: got %q, want %q", c.name, got, opposite[c.want])
		}
	}
}

func TestPagesMarkTiesAndDoNotListThemAsLosses(t *testing.T) {
	sections := map[string]*Result{"partitions": {Figures: []Figure{
		measured("Rate", Balsa, "records/s", 9, 20, 21), measured("Rate", "Kafka", "records/s", 9, 10, 11),
		measured("Pause", Balsa, "ms", 9, 20, 21), measured("Pause", "Kafka", "ms", 9, 10, 11),
	}}}
	for _, file := range []string{"README.md", "docs/benchmarks.md"} {
		wantRows(t, write(t, sections, file),
			"| Rate | 20 records/s | 10 records/s | tie |", "| Pause | 20 ms | 10 ms | tie |")
	}
	wantRows(t, write(t, sections, "docs/benchmarks.md"), "Balsa loses no row of the tables above.")
}

func TestRowOfThreeProductsHasBothOutcomes(t *testing.T) {
	figures := []Figure{
		measured("Latency", Balsa, "ms", 9, 10, 11), measured("Latency", "A", "ms", 1, 2, 12),
		measured("Latency", "B", "ms", 4, 5, 6),
	}
	wantRows(t, table(figures, ""), "| Latency | 10 ms | 2 ms | 5 ms | tie against A; loss against B |")
	if got, want := strings.Join(losses(figures), ""), "| Latency | 10 ms | B: 5 ms |\n"; got != want {
		t.Errorf("the losses are %q, want %q", got, want)
	}
}
