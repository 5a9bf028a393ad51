package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cli/base"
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

func TestPlanUpgrade(t *testing.T) {
	features := []clusterFeature{{Feature: "a", Level: 1, Newest: 3}, {Feature: "b", Level: 2, Newest: 2}, {Feature: "c", Level: 0, Newest: 1}}
	for _, x := range []struct {
		args []string
		want []kadm.FeatureUpdate
		code int
	}{
		{nil, []kadm.FeatureUpdate{{Feature: "a", MaxVersionLevel: 3}, {Feature: "c", MaxVersionLevel: 1}}, base.ExitOK},
		{[]string{"a", "b"}, []kadm.FeatureUpdate{{Feature: "a", MaxVersionLevel: 3}}, base.ExitOK},
		{[]string{"a=2"}, []kadm.FeatureUpdate{{Feature: "a", MaxVersionLevel: 2}}, base.ExitOK},
		{[]string{"b=1"}, nil, base.ExitUsage},
		{[]string{"b=x"}, nil, base.ExitUsage},
		{[]string{"d"}, nil, base.ExitNotFound},
	} {
		if got, err := planUpgrade(features, x.args); !slices.Equal(got, x.want) || base.ExitCode(err) != x.code {
			t.Errorf("%v: %v, %v", x.args, got, err)
		}
	}
}
