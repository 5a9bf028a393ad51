package clitest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A dry run refuses what the run itself would.
func TestDryRunChecks(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 2")
	file := filepath.Join(t.TempDir(), "plan.json")
	testkit.Must(t, os.WriteFile(file, []byte(`{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,1]}]}`), 0o600))
	c.fails("partition reassign --dry-run --file "+file, base.ExitFailed, "t:0: broker 1 is named twice")
	c.fails("partition reassign t:0 --to 1,9 --dry-run", base.ExitFailed, "t:0: there is no broker 9")
	c.must("partition reassign t:0 --to 1 --dry-run", "t 0 1 1")
}
