package operations

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// respondWith is a broker that gives every request one status.
type respondWith int

func (status respondWith) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.WriteHeader(int(status))
	fmt.Fprint(w, `{"brokers": [{"id": 1, "can_stop": true}]}`)
	return w.Result(), nil
}

func TestReadSafetySkipsOnlyOlderBrokers(t *testing.T) {
	for _, c := range []struct {
		statuses         []respondWith
		reported, passes bool
	}{
		{[]respondWith{404, 404}, false, false},
		{[]respondWith{403}, false, false},
		{[]respondWith{404, 200}, true, true},
		{[]respondWith{404, 503}, true, false},
	} {
		var clients []api.Client
		for _, status := range c.statuses {
			clients = append(clients, api.Client{Root: "http://broker", Transport: status})
		}
		s, _ := readSafety(t.Context(), clients...)
		if (s != nil) != c.reported || (s != nil && s.Of(1).CanStop != c.passes) {
			t.Errorf("%+v: got %+v", c, s)
		}
	}
}

func TestDiagnosisOfSafety(t *testing.T) {
	for _, c := range []struct {
		change  func(*api.Safety)
		healthy bool
		says    string
	}{
		{func(s *api.Safety) { *s = api.Safety{Unknown: "timeout"} }, false, "not known whether a broker can stop"},
		{func(s *api.Safety) { s.Brokers[1] = api.BrokerSafety{ID: 2, NotWorking: true} }, false, "Broker 2 runs, but"},
		{func(s *api.Safety) { s.Brokers[1].Unconfirmed.Add("orders") }, false, `in sync with 1 partition of "orders"`},
		{func(s *api.Safety) { s.Brokers[1].HasMetadata = false }, false, "that it has the current metadata"},
		{func(s *api.Safety) { s.Brokers[1].CanStop = false }, false, "Broker 2 cannot stop yet"},
		{func(s *api.Safety) { s.TooFewReplicas.Add("orders") }, true, `while a broker is stopped, in "orders"`},
	} {
		r := Status{Controller: 1, Safety: &api.Safety{}}
		for id := int32(1); id <= 3; id++ {
			r.Brokers = append(r.Brokers, Broker{ID: id, Up: true, Voter: true})
			well := api.BrokerSafety{ID: id, Up: true, CanStop: true, HasMetadata: true}
			r.Safety.Brokers = append(r.Safety.Brokers, well)
		}
		c.change(r.Safety)
		r.Diagnose(time.Now(), "balsa", strings.Clone)
		if r.Healthy != c.healthy || !strings.Contains(fmt.Sprint(r.Diagnosis), c.says) {
			t.Errorf("want %q, got healthy %v and %+v", c.says, r.Healthy, r.Diagnosis)
		}
	}
}
