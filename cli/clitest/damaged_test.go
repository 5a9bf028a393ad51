package clitest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
)

// statusServer answers with these damaged replicas of broker 2.
func statusServer(t *testing.T, damaged ...api.ReplicaFailure) (address string) {
	status := api.ClusterStatus{Brokers: []api.BrokerStatus{{ID: 1}, {ID: 2, Damaged: damaged}}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/cluster" {
			http.NotFound(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(status)
	}))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

// partition describe, to which the alerts refer, shows damaged replicas.
func TestDescribeTellsOfDamage(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 2 -r 1")
	address := statusServer(t,
		api.ReplicaFailure{Topic: "orders", Partition: 0, Damaged: true, Reason: "another one"},
		api.ReplicaFailure{Topic: "orders", Partition: 1, Damaged: true, Reason: "a bad frame", Waits: "no leader"},
	)
	out := c.must("partition describe orders:1 --http "+address, "partition orders:1", "damaged replicas 1", "a bad frame", "waits: no leader")
	if strings.Contains(out, "another one") {
		t.Errorf("that is another partition's:\n%s", out)
	}
	c.must("partition describe orders:1 -o json --http "+address, `"reason": "a bad frame"`)
}
