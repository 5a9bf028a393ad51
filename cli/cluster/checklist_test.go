package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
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
		if got := checkBackups(store, backups, false, unchanged); got.Result != want {
			t.Errorf("an hourly backup that is %s old gives %+v, want %s", age, got, want)
		}
	}
}

func TestChecklistSaysWhatABackupLacks(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		cause        string
		last         *api.Backup
		result, text string
	}{
		{"", &api.Backup{Time: now.Add(-8 * 24 * time.Hour), Topics: 1}, api.CheckFailed, "7 days"},
		{"", &api.Backup{Time: now}, api.CheckFailed, "no topics or queues"},
		{"", &api.Backup{Time: now, Queues: 1, ExcludedCount: 1, Excluded: []string{"a"}}, api.CheckPassed, `1: "a"`},
		{"no_marker", nil, api.CheckFailed, "remote init"},
		{"no_marker", &api.Backup{Time: now, Topics: 1}, api.CheckFailed, "remote init"},
	} {
		store := &api.RemoteStatus{
			Location: "s3://b", Brokers: []api.RemoteBroker{{Broker: 1, Location: "s3://b", Cause: c.cause}},
		}
		got := checkBackups(store, &api.BackupStatus{IntervalMillis: -1, LastComplete: c.last}, true, unchanged)
		if got.Result != c.result || !strings.Contains(got.Says+got.Remedy, c.text) {
			t.Errorf("the backup %+v gives %+v, want %s and %q", c.last, got, c.result, c.text)
		}
	}
}

// On a shared connection, a healthy broker's answer would wait behind that of a frozen broker.
func TestChecklistAsksEachBrokerOnItsOwnConnection(t *testing.T) {
	fake, err := kfake.NewCluster(kfake.NumBrokers(3))
	testkit.Must(t, err)
	defer fake.Close()
	fake.ControlKey(int16(kmsg.DescribeCluster), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
		const answer = "HTTP/1.1 200 OK\r\n\r\n" + `[{"name": %q, "says": "%d"}]`
		resp.UnknownTags.Set(api.TunnelTag, fmt.Appendf(nil, answer, api.BrokerChecks[0], fake.CurrentNode()))
		return resp, nil, true
	})
	client, err := kgo.NewClient(kgo.SeedBrokers(fake.ListenAddrs()[0]))
	testkit.Must(t, err)
	defer client.Close()

	brokers := []operations.Broker{{ID: 0, Up: true}, {ID: 1, Up: true}, {ID: 2, Up: true}}
	for id, report := range askBrokers(t.Context(), operations.NewClient(client), brokers) {
		if report[0].Says != fmt.Sprint(id) {
			t.Errorf("the request for broker %d went to %s", id, report[0].Says)
		}
	}
}
