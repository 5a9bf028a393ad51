package cluster

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/operations"
)

func unchanged(command string) string { return command }

// A broker that does not test an item never counts as having passed it.
func TestChecklistOfBrokersWithOtherVersions(t *testing.T) {
	item := slices.Index(api.BrokerChecks, "acls")
	answer := func(result string) []api.Check {
		return resultsOf([]api.Check{{Name: "acls", Result: result, Says: "found"}}, nil)
	}
	for _, c := range []struct {
		first, second []api.Check
		result, says  string
	}{
		{answer(api.CheckPassed), answer(api.CheckPassed), api.CheckPassed, "found"},
		{answer(api.CheckPassed), resultsOf(nil, nil), api.CheckUnknown, "broker 2: this version"},
		{answer(api.CheckPassed), answer("future"), api.CheckUnknown, "broker 2: found"},
		{answer(api.CheckFailed), resultsOf(nil, nil), api.CheckFailed, "broker 1: found"},
		{
			resultsOf(nil, &api.Error{Status: http.StatusNotFound}), answer(api.CheckPassed),
			api.CheckUnknown, "broker 1: the broker is too old",
		},
	} {
		got := mergeResults([]operations.Broker{{ID: 1}, {ID: 2}}, map[int32][]api.Check{1: c.first, 2: c.second}, item)
		if got.Result != c.result || !strings.HasPrefix(got.Says, c.says) {
			t.Errorf("%v and %v merge to %+v, want %s and %q", c.first[item], c.second[item], got, c.result, c.says)
		}
	}
}

func TestChecklistFindsUnfinishedUpgrades(t *testing.T) {
	for want, feature := range map[string]clusterFeature{
		"":                   {Level: 18, Newest: 18},
		"feature upgrade":    {Level: 17, Newest: 18},
		"upgrade every brok": {Level: 17, Newest: 17, Older: []int32{2}},
	} {
		got := checkFeatures([]clusterFeature{feature}, nil, unchanged)
		if (got.Result == api.CheckPassed) != (want == "") || !strings.Contains(got.Remedy, want) {
			t.Errorf("the feature %+v gives %+v, want the remedy %q", feature, got, want)
		}
	}
}

func TestChecklistNeedsARecentBackup(t *testing.T) {
	store := &api.RemoteStatus{Location: "s3://b", Brokers: []api.RemoteBroker{{Broker: 1, Location: "s3://b"}}}
	for age, want := range map[time.Duration]string{time.Minute: api.CheckPassed, 3 * time.Hour: api.CheckFailed} {
		backups := &api.BackupStatus{
			IntervalMillis: time.Hour.Milliseconds(), LastComplete: &api.Backup{Time: time.Now().Add(-age)},
		}
		if got := checkBackups(store, backups, unchanged); got.Result != want {
			t.Errorf("an hourly backup that is %s old gives %+v, want %s", age, got, want)
		}
	}
}
