//go:build integration

package overload

import (
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
)

// confine limits a broker's memory with a control group if the test may create one, and otherwise with --memory-limit.
func confine(t *testing.T, n *harness.Node, limit int) {
	t.Helper()
	n.ConfineForTest(t, limit, *useGroups)
}

// checkPeak fails the test if the broker has ended, or if its resident memory has ever exceeded the limit.
func checkPeak(t *testing.T, n *harness.Node, limit int) {
	t.Helper()
	n.CheckPeakForTest(t, limit)
}
