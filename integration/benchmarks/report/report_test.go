package report

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestQuantity(t *testing.T) {
	for value, want := range map[float64]string{
		0: "0 s", 0.0065492: "0.00655 s", 3.9999: "4 s", 57.24: "57.2 s", 999.7: "1,000 s", 1235600: "1,240,000 s", -123456: "-123,000 s",
	} {
		if got := Quantity(value, "s"); got != want {
			t.Errorf("%v: got %q, want %q", value, got, want)
		}
	}
}

var testSections = []string{"partitions"}

// write generates the pages beside a copy of the real README, and returns the text of the named file.
func write(t *testing.T, sections map[string]*Result, file string) string {
	t.Helper()
	return writeResults(t, &Results{Sections: sections}, file)
}

func writeResults(t *testing.T, r *Results, file string) string {
	t.Helper()
	root := t.TempDir()
	readme, err := os.ReadFile("../../../README.md")
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(filepath.Join(root, "README.md"), readme, 0o644))
	docs := filepath.Join(root, "docs")
	testkit.Must(t, r.Write(docs, testSections))
	stored, err := Load(docs)
	testkit.Must(t, err)
	testkit.Must(t, stored.Write(docs, testSections))
	text, err := os.ReadFile(filepath.Join(root, file))
	testkit.Must(t, err)
	return string(text)
}

func wantRows(t *testing.T, pages string, rows ...string) {
	t.Helper()
	for _, row := range rows {
		if !strings.Contains(pages, "\n"+row+"\n") {
			t.Errorf("no row %q in\n%s", row, pages)
		}
	}
}

func TestPagesShowMediansLossesAndCaveats(t *testing.T) {
	var samples []Figure
	for _, v := range []float64{9, 1, 5} {
		samples = append(samples,
			Figure{Name: "Rate", Product: "Kafka", Unit: "records/s", Value: 10 * v, JIT: &v, X: 16, Headline: true},
			Figure{Name: "Rate", Product: Balsa, Unit: "records/s", Value: v, X: 16, Headline: true},
			Figure{Name: "Pause", Product: "Kafka", Unit: "ms", Value: 2 * v, JIT: new(v - 0.01)},
			Figure{Name: "Pause", Product: Balsa, Unit: "ms", Value: v})
	}
	samples = append(samples, Figure{Name: "Memory", Product: Balsa, Value: 7})
	sections := map[string]*Result{
		"partitions": {Figures: Medians(samples), Problem: Failed},
	}
	const cold = "50 records/s (JIT 5.0 %, **not warm**) |"
	wantRows(t, write(t, sections, "docs/benchmarks.md"), "| Rate | 5 records/s | "+cold+" loss |",
		"| Pause | 5 ms | 10 ms | tie |", "| Memory | 7 (1 of 3 runs) | failed | not compared |",
		"No figures: not measured.",
		"|---|---|---|\n| Rate | 5 records/s | Kafka: "+cold+"\n")
	wantRows(t, write(t, sections, "README.md"), "| Rate | 5 records/s | "+cold+" loss |\n", "## Documentation",
		"!["+charts["partitions"].title+"](docs/benchmarks/partitions.svg)")
	svg := write(t, sections, "docs/benchmarks/partitions.svg")
	testkit.Must(t, xml.Unmarshal([]byte(svg), new(struct{})))
	if strings.Contains(svg, "NaN") || !strings.Contains(svg, "not warm") {
		t.Errorf("the chart has an invalid coordinate, or does not explain its hollow point:\n%s", svg)
	}
}

func TestPagesOmitTheJITShareOfAWarmJVM(t *testing.T) {
	kafka := measured("Rate", "Kafka", "records/s", 9, 10, 11)
	kafka.JIT = new(1.5)
	sections := map[string]*Result{"partitions": {Figures: []Figure{
		measured("Rate", Balsa, "records/s", 19, 20, 21), kafka,
	}}}
	wantRows(t, write(t, sections, "README.md"), "| Rate | 20 records/s | 10 records/s | win |")
	wantRows(t, write(t, sections, "docs/benchmarks.md"), "| Rate | 20 records/s | 10 records/s | win |")
}

func TestMedianOfTwoRunsFavoursNeitherAndKeepsTheirNote(t *testing.T) {
	got := Medians([]Figure{{Value: 2, Note: "3 records failed"}, {Value: 4}})[0].Text()
	if want := "3 (3 records failed in another run)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRateSaysIfARunWasShort(t *testing.T) {
	for seconds, want := range map[float64]string{7.2: "2 (shortest run 7 s)", 19.99: "2"} {
		runs := []Figure{{Value: 1, Seconds: 21}, {Value: 2, Seconds: 20}, {Value: 3, Seconds: seconds}}
		if got := Medians(runs)[0].Text(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestChartExistsWithoutFigures(t *testing.T) {
	testkit.Must(t, xml.Unmarshal([]byte(write(t, nil, "docs/benchmarks/partitions.svg")), new(struct{})))
}

func TestOnlyACompleteRunReplacesTheFiguresOfAnotherCommit(t *testing.T) {
	r := &Results{Commit: "a", Sections: map[string]*Result{"ready": {}}}
	testkit.Must(t, r.Begin(Setup{Commit: "a"}, false))
	if err := r.Begin(Setup{Commit: "b"}, false); err == nil || len(r.Sections) != 1 {
		t.Errorf("one section of another commit: %v, %d sections remain", err, len(r.Sections))
	}
	if err := r.Begin(Setup{Commit: "b"}, true); err != nil || len(r.Sections) != 0 {
		t.Errorf("a complete run: %v, %d sections remain", err, len(r.Sections))
	}
}

func TestTicksEncloseTheValues(t *testing.T) {
	for high := 0.3; high < 1e6; high *= 1.3 {
		if ticks := roundTicks(high); ticks[0] != 0 || ticks[len(ticks)-1] < high || len(ticks) > 11 {
			t.Errorf("0 to %v: %v", high, ticks)
		}
	}
}

func TestPageOfBystandersShowsMissedTargetsAndFailures(t *testing.T) {
	const trouble = "dead-queue (spare broker: frozen)"
	figures := []Figure{
		{Name: trouble + Failure, Product: "Kafka", Note: "no success"},
		{Name: trouble + LongestWait, Product: Balsa, Unit: "s", Value: 3, AtMost: new(2.0), Samples: Runs},
		{Name: trouble + MedianRate, Product: Balsa, Unit: "%", Value: 95, Samples: Runs},
		{Name: trouble + SlowestRate, Product: Balsa, Unit: "%", Value: 85, AtLeast: new(80.0), Samples: Runs},
	}
	docs := filepath.Join(t.TempDir(), "docs")
	path := filepath.Join(docs, "benchmarks", "isolation.md")
	testkit.Must(t, (&Results{}).WriteBystanders(path, "bystanders-kafka", &Result{Figures: figures}))
	testkit.Must(t, (&Results{}).WriteBystanders(path, "bystanders-rabbitmq", &Result{Problem: NotInstalled}))

	page, err := os.ReadFile(path)
	testkit.Must(t, err)
	wantRows(t, string(page), "| "+trouble+" | **3 s** | 95 % | 85 % | **failed:** no success |  |  |",
		"No figures: not measured.", "No figures: not installed.")

	testkit.Must(t, (&Results{}).Write(docs, nil))
	page, err = os.ReadFile(filepath.Join(docs, "benchmarks.md"))
	testkit.Must(t, err)
	wantRows(t, string(page), "| Kafka's protocol | Balsa | 1 | 0 | 3 s | 85 % |",
		"| Kafka's protocol | Kafka | 1 | 1 | not measured | not measured |")
}
