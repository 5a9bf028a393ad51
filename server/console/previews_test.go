package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
)

func TestPreviewRefusesWhatTheChangeWould(t *testing.T) {
	t.Parallel()
	b := start(t, "delete.topic.enable", "false")
	b.createTopic("orders", 1)
	b.declare("log", object{"x-queue-type": "stream"})
	b.call("PUT", nil, "vhosts", "shop")
	b.call("PUT", object{"password": "p"}, "users", "@shop@app")

	for says, step := range map[string][]string{
		"delete.topic.enable": {"delete-topic", "topic", "orders"},
		"topic.enable":        {"delete-queue", "queue", "log"},
		"there is no vhost":   {"add-acl", "user", "ann", "operations", "read", "name", "@none@orders"},
		"is taken":            {"create-user", "user", "app"},
	} {
		got := b.try(step[0]+"?preview=true", step[1:]...)
		if got.status == http.StatusOK || !strings.Contains(got.body, says) {
			t.Errorf("the preview of %v returned %d %s, want a refusal with %q", step, got.status, got.body, says)
		}
	}
}

func TestBrokerThatIsCutOffAnswersADeclarationWith503(t *testing.T) {
	if testing.Short() {
		t.Skip("starts and kills brokers")
	}
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string {
		return map[string]string{"balsa.http.listen": "127.0.0.1:0"}
	})
	b := &testBroker{t: t, root: "http://" + brokers[0].HTTPAddress(), header: http.Header{}, http: new(http.Client)}
	brokers[1].Kill()
	brokers[2].Kill()
	testkit.Until(t, "broker 1 is cut off", func() bool {
		node := brokers[0].Services().Node
		return node.Controller() < 0 && len(node.LiveBrokers()) == 1
	})

	const unavailable = http.StatusServiceUnavailable
	b.expect("a queue", b.send("PUT", "/api/queues/%2F/jobs", "{}"), unavailable, "")
	b.expect("a topic in the console", b.try("create-topic", "topic", "t", "replication-factor", "3"), unavailable, "")
}
