//go:build integration

package bystander

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// logMemory prints the metrics balsa_memory_* of each broker, with one line for each set of labels.
func logMemory(t *testing.T, brokers []*harness.Node) {
	for _, n := range brokers {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		metrics, err := n.Metrics(ctx)
		cancel()
		if err != nil && !n.Running() {
			t.Logf("broker %d has ended. If its log has no panic, the kernel has killed it for its memory", n.ID)
			continue
		}
		if err != nil {
			t.Logf("broker %d has no metrics: %v", n.ID, err)
			continue
		}

		byLabels := map[string]string{}
		for _, series := range slices.Sorted(maps.Keys(metrics)) {
			if rest, found := strings.CutPrefix(series, "balsa_memory_"); found {
				name, labels, _ := strings.Cut(strings.TrimSuffix(rest, "}"), "{")
				byLabels[labels] += fmt.Sprintf(" %s=%.0f", name, metrics[series])
			}
		}
		var lines []string
		for _, labels := range slices.Sorted(maps.Keys(byLabels)) {
			lines = append(lines, fmt.Sprintf("%-18s%s", labels, byLabels[labels]))
		}
		t.Logf("balsa_memory_* of broker %d:\n%s", n.ID, strings.Join(lines, "\n"))
	}
}
