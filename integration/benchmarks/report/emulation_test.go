package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func cloudResults() *Results {
	return &Results{Profile: "cloud", Emulation: &Emulation{
		BrokerRoundTrip: Delay{2, 2.13}, Syncs: []Delay{{1, 1.4}, {1.25, 1.6}, {2, 2.4}},
	}}
}

func TestPagesStateTheStoredConditions(t *testing.T) {
	const delays = "2 ms to a round trip between brokers, and 1 ms, 1.25 ms and 2 ms to a sync on the three brokers"
	for _, file := range []string{"README.md", "docs/benchmarks.md"} {
		if cloud := writeResults(t, cloudResults(), file); !strings.Contains(cloud, delays) {
			t.Errorf("%s does not state the delays of the cloud profile:\n%s", file, cloud)
		}
		plain := writeResults(t, &Results{}, file)
		if strings.Contains(plain, "cloud profile") || !strings.Contains(plain, "no added delay") {
			t.Errorf("%s does not describe figures without emulation as such:\n%s", file, plain)
		}
	}
	wantRows(t, writeResults(t, cloudResults(), "docs/benchmarks.md"),
		"| Round trip between brokers | 2 ms | 2.13 ms |", "| Synced write of 4 KiB on broker 2 | 1.25 ms | 1.6 ms |")
}

func TestFiguresOfTwoProfilesAreNotMixed(t *testing.T) {
	r := cloudResults()
	r.Sections = map[string]*Result{"single": {}}
	if err := r.Begin(Setup{}, false); err == nil {
		t.Error("a section on loopback may be added to the figures of the cloud profile")
	}
	if err := r.Begin(Setup{}, true); err != nil || r.Emulation != nil {
		t.Errorf("a complete run on loopback returned %v, and has the emulation %v", err, r.Emulation)
	}
}

func TestBystandersHaveNoProfile(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, cloudResults().WriteBystanders(filepath.Join(dir, "isolation.md"), "bystanders", &Result{}))
	stored, err := os.ReadFile(filepath.Join(dir, "isolation.json"))
	testkit.Must(t, err)
	if text := string(stored); strings.Contains(text, "profile") || strings.Contains(text, "emulation") {
		t.Errorf("the results of the bystanders claim the conditions of the main page:\n%s", text)
	}
}
