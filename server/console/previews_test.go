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

func TestPreviewOfADeclarationRunsItsValidation(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	b.declare("jobs", object{"x-message-ttl": 5})
	b.act("declare-exchange", "", "exchange", "hashed", "type", "x-consistent-hash")

	for says, step := range map[string][]string{
		"the most is 255":         {"declare-queue", "queue", "q", "arguments", "x-max-priority=256"},
		"a stream does not have":  {"declare-queue", "queue", "q", "type", "stream", "arguments", "x-message-ttl=1"},
		"reserved prefix":         {"declare-queue", "queue", "amq.mine"},
		"inequivalent arg 'x-mes": {"declare-queue", "queue", "jobs"},
		"already the Kafka topic": {"declare-queue", "queue", "orders"},
		"needs the argument":      {"declare-exchange", "exchange", "x", "type", "x-delayed-message"},
		"invalid arg 'alternate":  {"declare-exchange", "exchange", "x", "arguments", "alternate-exchange=5"},
		"inequivalent arg 'type'": {"declare-exchange", "exchange", "hashed"},
		"not-a-weight":            {"bind", "exchange", "hashed", "destination", "jobs", "key", "not-a-weight"},
	} {
		b.refuses(step[0], http.StatusBadRequest, says, step[1:]...)
	}
	b.refuses("declare-queue", http.StatusNotFound, "no virtual host", "vhost", "none", "queue", "q")

	// A valid preview changes nothing, although a declaration as a stream would lift the topic's retention.
	b.act("create-topic", "", "topic", "events")
	testkit.Until(t, "the broker has reserved producer IDs for its queues", func() bool {
		return b.server.Services().Node.Image().NextProducerID > 0
	})
	before := b.server.Services().Node.Image().Version
	b.act("declare-queue?preview=true", "", "queue", "q")
	b.act("declare-queue?preview=true", "", "queue", "events", "type", "stream")
	b.act("declare-exchange?preview=true", "", "exchange", "x")
	b.act("bind?preview=true", "", "exchange", "hashed", "destination", "jobs", "key", "1")
	if after := b.server.Services().Node.Image().Version; after != before {
		t.Errorf("the previews have changed the metadata from version %d to %d", before, after)
	}
}

// The first route of a member stores its team's wall.
func TestPreviewOfAMembersRouteStoresNothing(t *testing.T) {
	t.Parallel()
	b, lead := startTeam(t)
	lead.act("declare-queue?preview=true", "", "queue", "jobs", "arguments", "x-dead-letter-exchange=failures")
	if b.server.Services().Node.Image().HasWall("shop") {
		t.Error("the preview has stored the wall of the team")
	}
}
