//go:build integration

package rules

import (
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/gateway"
)

// cellsAtOnce limits the cells that use the single broker at the same time. Cells mostly wait.
const cellsAtOnce = 16

// A row is one rule.
type row struct {
	rule   string
	faults bool // its cells run on the cluster whose brokers they may freeze
	cells  cells
}

// An entry fills the cells of some front ends in a row, with either a check or a reason.
type entry struct {
	frontEnds []gateway.FrontEnd
	check     check
	reason    string
}

type (
	cells []entry
	// A check tests one rule through the front end of its cell. It also shows that the allowed variant succeeds.
	check func(*cell)
)

// drive fills cells with a check.
func drive(f check, frontEnds ...gateway.FrontEnd) entry {
	return entry{frontEnds: frontEnds, check: f}
}

// exempt fills cells with the reason why the rule cannot apply.
func exempt(reason string, frontEnds ...gateway.FrontEnd) entry {
	return entry{frontEnds: frontEnds, reason: reason}
}

func TestMain(m *testing.M) {
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// TestPrerequisites builds the binary. It is not parallel, so no compiler runs beside the other tests.
func TestPrerequisites(t *testing.T) {
	_, err := harness.Build()
	testkit.Must(t, err)
}

// TestRules runs each cell as the subtest RULE/FRONTEND. The subtests run in goroutines instead of calling t.Parallel,
// because those that share an outage wait for each other, whatever the flag -parallel allows.
func TestRules(t *testing.T) {
	t.Parallel()
	single := startBroker(t, 1)
	single.startMirror(t)
	clustered := startBroker(t, 3)
	shared := newOutage(clustered)
	slots := make(chan struct{}, cellsAtOnce)

	// The outage cannot begin before all its cells have joined.
	release := shared.join()
	var running sync.WaitGroup
	for _, r := range table {
		for _, frontEnd := range gateway.FrontEnds() {
			c := &cell{broker: single, frontEnd: frontEnd}
			if r.faults {
				c.broker = clustered
				c.outage = shared
				c.prepared = shared.join()
			}
			running.Go(func() {
				if r.faults {
					defer c.prepared() // The cell may fail early, or be left out by -run.
				} else {
					slots <- struct{}{}
					defer func() { <-slots }()
				}
				t.Run(r.rule+"/"+string(frontEnd), func(t *testing.T) { r.run(t, c) })
			})
		}
	}
	release()
	running.Wait()
}

// run runs one cell of the row, and fails if the cell is empty.
func (r row) run(t *testing.T, c *cell) {
	entries := slices.DeleteFunc(slices.Clone(r.cells), func(e entry) bool {
		return !slices.Contains(e.frontEnds, c.frontEnd) || (e.check == nil && e.reason == "")
	})
	switch {
	case len(entries) != 1:
		t.Fatalf("the row has %d entries for %s, want one check or one reason", len(entries), c.frontEnd)
	case entries[0].check == nil:
		t.Log("the rule cannot apply:", entries[0].reason)
	case drivers[c.frontEnd].sender == nil:
		t.Fatalf("the row has a check for %s, which has no driver", c.frontEnd)
	default:
		c.T = t
		entries[0].check(c)
	}
}
