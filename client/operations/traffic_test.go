package operations

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestRatesSurviveElectionsAndRestarts(t *testing.T) {
	began, ended := time.Unix(0, 0), time.Unix(2, 0)
	got := ratesBetween([]trafficSample{
		{began, traffic{"moved": {Written: 100}, "reopened": {Read: 900}, "idle": {Read: 5}}},
		{began, nil},
	}, []trafficSample{
		{ended, traffic{"moved": {Written: 120}, "reopened": {Read: 8}, "idle": {Read: 5}}},
		{ended, traffic{"moved": {Written: 60}}},
	})
	if want := (traffic{"moved": {Written: 40}, "reopened": {Read: 4}}); !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestTrafficOfOtherBrokersIsUnknown(t *testing.T) {
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	testkit.Must(t, err)
	defer kafka.Close()
	cl, err := kgo.NewClient(kgo.SeedBrokers(kafka.ListenAddrs()...))
	testkit.Must(t, err)
	defer cl.Close()
	made, p, err := (&PlanOptions{Measure: time.Hour}).Review(t.Context(), NewClient(cl), 0)
	testkit.Must(t, err)
	if made.Before[0].Traffic != nil || !strings.Contains(strings.Join(p.Warnings, " "), "traffic is unknown") {
		t.Errorf("%+v, warnings %q", made.Before, p.Warnings)
	}
}
