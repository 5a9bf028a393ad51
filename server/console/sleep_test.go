package console_test

import (
	"fmt"
	"net/http"
	"regexp"
	"testing"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

func (b *testBroker) metric(name string) string {
	b.t.Helper()
	found := regexp.MustCompile(`(?m)^` + name + ` (.*)$`).FindStringSubmatch(b.send("GET", "/metrics", "").body)
	if found == nil {
		b.t.Fatalf("there is no metric %s", name)
	}
	return found[1]
}

func TestMonitoringWakesNothing(t *testing.T) {
	t.Parallel()
	b := start(t, "balsa.replica.sleep.ms", "100")
	b.fill("orders", "billing", "jobs", "hello") // It writes to only one of the topic's two partitions.
	b.act("declare-queue", "was declared", "queue", "unused")
	testkit.UntilOK(t, "the replicas sleep", func() error {
		var o console.Overview
		b.get("overview", &o)
		if n := o.Brokers[0].Sleeping; n == nil || *n != 4 {
			return fmt.Errorf("%s replicas are sleeping", b.metric("balsa_broker_sleeping_replicas"))
		}
		return nil
	})
	wakes := b.metric("balsa_broker_replica_wakes_total")

	paths := []string{
		"/readyz", "/metrics/kafka", "/v1/cluster", "/v1/traffic", "/v1/pulse?topics=true&queue=jobs", "/v1/metadata",
		"/api/overview", "/api/queues", "/api/queues/%2F/jobs", "/api/queue-totals", "/api/vhosts",
		"/readyz/in-sync", "/v1/safety",
	}
	for _, view := range []string{
		"overview", "topics", "topics?sort=size", "topic?topic=orders", "messages?topic=orders", "groups",
		"group?group=billing", "queues", "queues?sort=oldest", "queue?queue=jobs", "queue?queue=unused",
		"peek?queue=jobs", "find?queue=jobs", "exchanges", "policies", "operations",
	} {
		paths = append(paths, "/v1/console/"+view)
	}
	for _, path := range paths {
		b.expect(path, b.send("GET", path, ""), http.StatusOK, "")
		if now := b.metric("balsa_broker_replica_wakes_total"); now != wakes {
			t.Fatalf("%s woke a replica", path)
		}
	}

	status, err := operations.ReadStatus(t.Context(), operations.NewClient(b.kafka))
	testkit.Must(t, err)
	if len(status.Leaderless)+len(status.UnderReplicated) > 0 || status.SleepingReplicas() != 4 {
		t.Errorf("the status of a sleeping cluster is %+v", status)
	}
	if q := status.Queues; q == nil || q.Queues != 2 || q.Ready != 1 {
		t.Errorf("the totals of sleeping queues are %+v", q)
	}
	var overview console.Overview
	b.get("overview", &overview)
	if q := overview.Queues; q == nil || q.Ready != 1 {
		t.Errorf("the overview's backlog of sleeping queues is %+v", q)
	}
	for _, name := range []string{
		"balsa_cluster_leaderless_partitions", "balsa_cluster_under_replicated_partitions",
		"balsa_broker_leaderless_replicas",
	} {
		if got := b.metric(name); got != "0" {
			t.Errorf("%s is %s", name, got)
		}
	}
}
