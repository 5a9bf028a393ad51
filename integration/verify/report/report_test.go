package report

import (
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

var testSections = []Section{
	{Name: "balsa", Title: "Balsa", Table: KafkaTable},
	{Name: "kafka", Title: "Kafka", Table: KafkaTable},
	{Name: "ready", Title: "Startup"},
}

// copyOfDocs returns a docs directory with the real benchmarks.md, which must have every table that Write replaces.
func copyOfDocs(t *testing.T) string {
	docs := t.TempDir()
	page, err := os.ReadFile("../../../docs/benchmarks.md")
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(filepath.Join(docs, "benchmarks.md"), page, 0o644))
	testkit.Must(t, os.Mkdir(filepath.Join(docs, "benchmarks"), 0o755))
	return docs
}

// run adds the result of one section, and returns both pages.
func run(t *testing.T, docs, commit, section string, result Result) string {
	t.Helper()
	results, err := Load(docs, Setup{Commit: commit})
	testkit.Must(t, err)
	results.Sections[section] = &result
	testkit.Must(t, results.Write(docs, testSections))
	page, err := os.ReadFile(filepath.Join(docs, "benchmarks.md"))
	testkit.Must(t, err)
	checks, err := os.ReadFile(filepath.Join(docs, "benchmarks", "checks.md"))
	testkit.Must(t, err)
	return string(page) + string(checks)
}

func wantRows(t *testing.T, pages string, rows ...string) {
	t.Helper()
	for _, row := range rows {
		if !strings.Contains(pages, "\n"+row+"\n") {
			t.Errorf("no row %q in\n%s", row, pages)
		}
	}
}

func TestFailedProductKeepsWhatWasMeasured(t *testing.T) {
	docs := copyOfDocs(t)
	run(t, docs, "a", "balsa", Result{Figures: []Figure{
		{Name: "Produce", Unit: "records/s", Value: 1799123, AtLeast: new(2e6)}, {Name: "Pause", Unit: "ms", Value: 57},
	}})
	pages := run(t, docs, "a", "kafka", Result{Figures: []Figure{{Name: "Produce", Unit: "records/s", Value: 1003000}}, Problem: Failed})
	wantRows(t, pages, "| Produce | 1,800,000 records/s | 1,000,000 records/s |", "| Pause | 57 ms | failed |",
		`**Balsa: "Produce" missed its target of at least 2,000,000 records/s.**`)
}

func TestAnotherCommitRemovesAllEarlierFigures(t *testing.T) {
	docs := copyOfDocs(t)
	run(t, docs, "a", "balsa", Result{Figures: []Figure{{Name: "Produce", Value: 1}}})
	pages := run(t, docs, "a", "ready", Result{Figures: []Figure{{Name: "Ready", Unit: "s", Value: 2, AtMost: new(3.0)}}})
	wantRows(t, pages, "| Produce | 1 | not measured |", "| Startup | Ready | 2 s |  |")
	pages = run(t, docs, "b", "kafka", Result{Figures: []Figure{{Name: "Produce", Value: 4}}})
	wantRows(t, pages, "| Produce | not measured | 4 |")
	if strings.Contains(pages, "| Ready |") {
		t.Errorf("a figure of the earlier commit remains:\n%s", pages)
	}
}
