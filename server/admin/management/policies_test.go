package management

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

func TestPolicyWithoutAPatternIsRefused(t *testing.T) {
	server := start(t)
	for _, pattern := range []string{``, `"pattern": null,`, `"patern": "^tmp",`} {
		body := `{"name": "p", ` + pattern + ` "definition": {"max-length": 1}}`
		expect(t, server, `PUT /api/policies/%2F/p `+body, 400, ``)
		expect(t, server, `PUT /api/operator-policies/%2F/p `+body, 400, ``)
		expect(t, server, `POST /api/definitions {"policies": [`+body+`]}`, 400, ``)
	}
	expect(t, server, `PUT /api/policies/%2F/p {"pattern": "", "priority": 10.0, "definition": {"max-length": 1}}`,
		201, ``)
	expect(t, server, `GET /api/policies`, 200, `[{"priority": 10}]`)
}

func TestRefusedPolicyHoldsBackTheLimitsThatItMayOverride(t *testing.T) {
	server := start(t)
	const file = `{"vhosts": [{"name": "other"}], "policies": [
		{"name": "rest", "pattern": ".*", "definition": {"message-ttl": 1000}},
		{"name": "apart", "pattern": "^tmp", "priority": 1, "definition": {"message-ttl": 1000}},
		{"name": "harmless", "pattern": ".*", "priority": 1, "definition": {"dead-letter-exchange": "x"}},
		{"name": "above", "pattern": "^orders-eu", "priority": 9, "definition": {"max-length": 5}},
		{"name": "elsewhere", "vhost": "other", "pattern": ".*", "definition": {"max-length": 5}},
		{"name": "keep", "pattern": "^orders", "priority": 5, "definition": {"key-of-a-plugin": "all"}}]}`
	_, answer := expect(t, server, `POST /api/definitions `+file, 400, ``)
	const want = "policies rest: it could delete messages from the queues of the policy keep"
	if !strings.Contains(answer, want) {
		t.Errorf("the import answered %s, want %q", answer, want)
	}
	expect(t, server, `GET /api/policies`, 200,
		`[{"name": "above"}, {"name": "apart"}, {"name": "harmless"}, {"name": "elsewhere"}]`)
}

func TestRefusedPolicyHoldsBackTheLimitsOfLaterRequests(t *testing.T) {
	entries := []json.RawMessage{
		[]byte(`{"name": "rest", "pattern": ".*", "definition": {"message-ttl": 1000}}`),
		[]byte(`{"name": "keep", "pattern": "(", "priority": 5}`),
	}
	SortPolicies("policies", entries)
	refused, vhostOf := Refused{}, func(string) string { return "/" }
	refused.Add("policies", entries[0], vhostOf)
	if err := refused.Check("policies", entries[1], vhostOf); err == nil {
		t.Errorf("%s is sent after %s was refused, want it to be held back", entries[1], entries[0])
	}
}

func TestImportNamesATieOfPolicies(t *testing.T) {
	server := start(t)
	const policies = `"policies": [{"name": "b", "pattern": ".*", "definition": {"max-length": 1}},
		{"name": "a", "pattern": "^q", "definition": {"max-length": 2}}]`
	const notes = `{"notes": ["policies a and b in vhost /: they have the same priority and match the same queues; ` +
		`a applies, but RabbitMQ may have chosen b"]}`
	expect(t, server, `POST /api/definitions?report=true {`+policies+`, "queues": [{"name": "x"}]}`,
		200, `{"notes": null}`)
	expect(t, server, `POST /api/definitions?report=true {"queues": [{"name": "q1"}, {"name": "q2"}]}`, 200, notes)
	expect(t, server, `POST /api/definitions?report=true {`+policies+`}`, 200, notes)
}

func TestOrdinaryFileOfRabbitMQIsImported(t *testing.T) {
	server, n := startNode(t, nil)
	expect(t, server, `POST /api/definitions {
		"vhosts": [{"name": "/", "limits": {"max-queues": 10.0}}],
		"users": [{"name": "ann", "password": "secret"}],
		"permissions": [{"user": "ann", "vhost": "/", "configure": "", "write": "^amq.*", "read": "^a|b|c$"}],
		"exchanges": [{"name": "amq.rabbitmq.log", "type": "topic", "internal": true}],
		"queues": [{"name": "amq.gen-1"},
			{"name": "q", "type": "undefined", "arguments": {"x-queue-type": "undefined"}}],
		"bindings": [{"source": "amq.rabbitmq.log", "destination": "q"},
			{"source": "amq.fanout", "destination": "amq.gen-1"}]}`, 204, ``)
	expect(t, server, `GET /api/queues`, 200, `[{"name": "q", "type": "classic"}]`)
	if !newJudge(t, n).guard.ExplainPublish(auth.Identity{Principal: "User:ann"}, "/", "", "q").Allowed {
		t.Error("a user with the write pattern ^amq.* may not use the default exchange, want it allowed")
	}
}

func TestImportKeepsTheLimitOfQueues(t *testing.T) {
	server, n := startNode(t, nil)
	var queues []string
	for i := range 20 {
		queues = append(queues, fmt.Sprintf(`{"name": "q%d"}`, i))
	}
	for _, c := range []struct{ limit, status int }{{3, 400}, {20, 204}} {
		expect(t, server, fmt.Sprintf(`PUT /api/vhost-limits/%%2F/max-queues {"value": %d}`, c.limit), 204, ``)
		expect(t, server, `POST /api/definitions {"queues": [`+strings.Join(queues, ",")+`]}`, c.status, ``)
		if got := n.Image().QueueCountIn(meta.DefaultVHost); got != c.limit {
			t.Errorf("the import of 20 queues has left %d, want the limit of %d", got, c.limit)
		}
	}
}

func TestPreviewCountsWhatAPolicyWouldRemove(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/queues/%2F/q`, 201, ``)
	expect(t, server, `PUT /api/queues/%2F/s {"arguments": {"x-queue-type": "stream"}}`, 201, ``)
	for range 5 {
		expect(t, server, `POST /api/exchanges/%2F/amq.default/publish {"routing_key": "q", "payload": "x"}`, 200, ``)
	}
	eventually(t, server, `GET /api/queues/%2F/q`, `{"messages_ready": 5}`)
	const preview = `POST /api/policy-preview/%2F `
	const short = `{"name": "short", "pattern": ".*", "definition": {"max-length": 1}}`
	expect(t, server, preview+`{"set": `+short+`}`, 200, `{"replaces": false, "queues": [
		{"queue": "q", "after": "short", "limits": ["max-length"], "removes": 4},
		{"queue": "s", "after": "", "skipped": "max-length", "removes": 0}]}`)
	expect(t, server, `GET /api/policies`, 200, `[]`)

	// A policy that takes over after a deletion has the same effect.
	expect(t, server, `PUT /api/policies/%2F/keep {"pattern": "q", "priority": 1, "definition": {"max-length": 9}}`,
		201, ``)
	expect(t, server, `PUT /api/policies/%2F/short `+short, 201, ``)
	expect(t, server, preview+`{"delete": [{"name": "keep"}]}`, 200,
		`{"queues": [{"queue": "q", "before": "keep", "after": "short", "removes": 4}]}`)
	expect(t, server, preview+`{"delete": [{"name": "keep"}, {"name": "short"}]}`, 200,
		`{"queues": [{"queue": "q", "after": "", "limits": null}]}`)
	expect(t, server, preview+`{}`, 400, ``)
}

func TestExchangeNamesItsPolicy(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/policies/%2F/p {"pattern": "fanout", "definition": {"alternate-exchange": "x"}}`,
		201, ``)
	expect(t, server, `GET /api/exchanges/%2F/amq.fanout`, 200, `{"policy": "p"}`)
	expect(t, server, `GET /api/exchanges/%2F/amq.direct`, 200, `{"policy": null}`)
}

func TestPublishingToAFullQueueIsABadRequest(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/queues/%2F/q {"arguments": {"x-max-length": 1, "x-overflow": "reject-publish"}}`,
		201, ``)
	const publish = `POST /api/exchanges/%2F/amq.default/publish {"routing_key": "q", "payload": "x"}`
	expect(t, server, publish, 200, ``)
	expect(t, server, publish, 400, ``)
}

// startProtected starts a broker in which only the policy keep saves the queue orders from a limit.
func startProtected(t *testing.T) (*httptest.Server, *cluster.Node) {
	server, node := startNode(t, nil)
	expect(t, server, `POST /api/definitions {"queues": [{"name": "orders", "durable": true}], "policies": [
		{"name": "rest", "pattern": ".*", "definition": {"max-length": 1}},
		{"name": "keep", "pattern": "^orders", "priority": 5, "definition": {"max-length": 100}}]}`, 204, ``)
	return server, node
}

func TestImportSetsAllPoliciesWithOneChange(t *testing.T) {
	server, node := startProtected(t)
	testkit.Until(t, "the broker has reserved producer IDs for its queues", func() bool {
		return node.Image().NextProducerID > 0
	})
	before := node.Image().Version
	expect(t, server, `POST /api/definitions {"policies": [
		{"name": "keep", "pattern": "^invoices", "priority": 5, "definition": {"max-length": 100}},
		{"name": "next", "pattern": "^orders", "priority": 3, "definition": {"max-length": 2}}], "parameters": [
		{"component": "operator_policy", "name": "refuse",
			"value": {"pattern": ".*", "definition": {"overflow": "reject-publish"}}}]}`, 204, ``)
	if changes := node.Image().Version - before; changes != 1 {
		t.Errorf("the import has changed the metadata %d times, want once", changes)
	}
	expect(t, server, `GET /api/queues/%2F/orders`, 200, `{"policy": "next", "operator_policy": "refuse"}`)
}

func TestRefusedPolicyDoesNotExposeAQueueToAnExistingOne(t *testing.T) {
	server, _ := startProtected(t)
	_, answer := expect(t, server, `POST /api/definitions {"policies": [
		{"name": "keep", "pattern": "^invoices", "priority": 5, "definition": {"max-length": 100}},
		{"name": "next", "pattern": "^orders", "priority": 3, "definition": {"key-of-a-plugin": "all"}}]}`,
		400, ``)
	if want := "policies keep: without the policy next"; !strings.Contains(answer, want) {
		t.Errorf("the import answered %s, want %q", answer, want)
	}
	expect(t, server, `GET /api/queues/%2F/orders`, 200, `{"policy": "keep"}`)
}
