package clitest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server/admin"
	"github.com/balsa-broker/balsa/service/auth"
)

// Operators need one address: the commands work through the Kafka port of a broker without an HTTP server.
func TestOperatorCommandsThroughKafka(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1 -r 1")
	c.must("cluster undrain 1", "broker 1: active")
	c.fails("cluster drain 1", base.ExitFailed, "broker")
	c.must("partition recover --all", "No partition needs recovery")
	c.fails("partition rebuild orders:0 --node 1 --dry-run", base.ExitFailed, "not done")
}

// With --http, --brokers is ignored.
func TestHTTPFlagWins(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"broker": 7, "state": "active"}`)
	}))
	defer s.Close()
	c := commands{t, "127.0.0.1:1"}
	c.must("cluster undrain 7 --http "+strings.TrimPrefix(s.URL, "http://"), "broker 7: active")
}

// For a healthy cluster, status --wait returns at once and prints the diagnosis first.
func TestClusterStatus(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 2 -r 1")
	if out := c.must("cluster status --check --wait", "under-replicated 0 leaderless 0 reassigning 0"); !strings.HasPrefix(out, "All is well: 1 broker is up") {
		t.Errorf("begins with:\n%s", out)
	}
	c.must("cluster status -o json", `"healthy": true`, `"free_bytes": `)
	c.fails("cluster status --wait", base.ExitUsage, "--wait needs --check")
}

// A broker without a controller accepts no Kafka clients, but its HTTP port reports the missing voters.
func TestStatusOfBrokerWithoutController(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/safety" {
			_ = json.NewEncoder(w).Encode(api.Safety{Unknown: "no current metadata"})
			return
		}
		_ = json.NewEncoder(w).Encode(api.ClusterStatus{Controller: -1, Brokers: []api.BrokerStatus{
			{ID: 1, Alive: true, Voter: true}, {ID: 2, Voter: true}, {ID: 3, Voter: true},
		}})
	}))
	defer s.Close()
	c := commands{t, "127.0.0.1:1"}
	at := " --http " + strings.TrimPrefix(s.URL, "http://")
	c.must("cluster status"+at, "The controller has no majority: brokers 1, 2 and 3 vote, and 2 and 3 are down.", "next: start 1 of brokers 2 and 3")
	c.must("cluster nodes"+at, "1 - - - up", "2 - - - down")
	c.fails("cluster status --check"+at, base.ExitUnhealthy, "The controller has no majority")
	c.fails("cluster status", base.ExitUnreachable, "no broker answers at 127.0.0.1:1")
}

// The error of balsa health says "not ready" only once.
func TestHealthSaysWhyOnce(t *testing.T) {
	s := httptest.NewServer(openAdmin(admin.Options{
		Ready: func() error { return errors.New("no controller is known") },
	}).Handler())
	defer s.Close()
	commands{t, ""}.fails("health --http "+strings.TrimPrefix(s.URL, "http://"), base.ExitUnhealthy, "balsa: not ready: no controller is known")
}

// openAdmin is like admin.New, with a guard that allows everything unless the options have one.
func openAdmin(o admin.Options) *admin.Server {
	o.Guard = cmp.Or(o.Guard, auth.Open())
	return admin.New(o)
}
