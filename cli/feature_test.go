package cli

import (
	"strings"
	"testing"
)

func TestFeatureUpgradeNamesOlderBrokers(t *testing.T) {
	f := clusterFeature{Feature: "balsa.version", Level: 8, Highest: 9}
	f.compare([]int32{1, 2, 3}, map[int32]int16{1: 9, 2: 8, 3: 8})
	var out strings.Builder
	printNothingRaised(&out, []clusterFeature{f})
	if f.Newest != 8 || !strings.HasPrefix(out.String(), "balsa.version cannot be raised to level 9 yet, because brokers 2,3 run an older version.") {
		t.Errorf("%+v: %s", f, out.String())
	}
}
