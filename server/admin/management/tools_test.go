package management

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// NServiceBus checks the version and the feature flags, and lifts the delivery limit of its queues with a policy.
func TestStartOfNServiceBus(t *testing.T) {
	server := start(t)
	expect(t, server, `GET /api/overview`, 200, `{"disable_stats": false, "rabbitmq_version": "`+wire.RabbitMQVersion+`"}`)
	expect(t, server, `GET /api/feature-flags?name=stream_queue`, 200, `[{"state": "enabled"}]`)
	expect(t, server, `PUT /api/queues/%2F/sales {"arguments": {"x-queue-type": "quorum"}}`, 201, ``)
	expect(t, server, `GET /api/queues/%2F/sales`, 200, `{"delivery_limit": 20}`)
	expect(t, server, `PUT /api/policies/%2F/nsb {"pattern": "sales", "apply-to": "quorum_queues", "definition": {"delivery-limit": -1}}`, 201, ``)
	expect(t, server, `GET /api/queues/%2F/sales`, 200, `{"delivery_limit": "unlimited"}`)
}

func TestOperatorPolicyBoundsTheOrdinaryOne(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/queues/%2F/q {"arguments": {"x-queue-type": "quorum"}}`, 201, ``)
	expect(t, server, `PUT /api/policies/%2F/p {"pattern": "^q", "definition": {"max-length": 9, "message-ttl": 60000, "delivery-limit": -1}}`, 201, ``)
	const bounds = `{"max-length": 2, "message-ttl": 90000, "delivery-limit": 7}`
	expect(t, server, `PUT /api/operator-policies/%2F/p {"pattern": ".*", "definition": `+bounds+`}`, 201, ``)
	expect(t, server, `PUT /api/operator-policies/%2F/x {"pattern": ".*", "definition": {"dead-letter-exchange": "x"}}`, 400, ``)
	expect(t, server, `GET /api/policies`, 200, `[{"name": "p", "pattern": "^q"}]`)
	expect(t, server, `GET /api/queues/%2F/q`, 200, `{"policy": "p", "operator_policy": "p", "delivery_limit": 7,
		"effective_policy_definition": {"max-length": 2, "message-ttl": 60000}}`)
	for range 4 {
		expect(t, server, `POST /api/exchanges/%2F/amq.default/publish {"routing_key": "q", "payload": "x"}`, 200, ``)
	}
	eventually(t, server, `GET /api/queues/%2F/q`, `{"messages": 2, "message_stats": {"publish": 4}}`)
	_, exported := expect(t, server, `GET /api/definitions`, 200, `{"parameters": [{"component": "operator_policy"}]}`)
	expect(t, server, `DELETE /api/operator-policies/%2F/p`, 204, ``)
	expect(t, server, `GET /api/queues/%2F/q`, 200, `{"effective_policy_definition": {"max-length": 9}}`)
	expect(t, server, `POST /api/definitions `+exported, 204, ``)
	expect(t, server, `GET /api/operator-policies/%2F`, 200, `[{"name": "p", "definition": `+bounds+`}]`)
}

func TestLocationOfANewBindingNamesIt(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/queues/%2F/a%2Fb`, 201, ``)
	const path = "/api/bindings/%2F/e/amq.topic/q/"
	for _, binding := range []string{`{"routing_key": "k"}`, `{"routing_key": ""}`, `{"routing_key": "x y/#", "arguments": {"n": 1.5, "t": {"a": [1]}}}`} {
		header, _ := expect(t, server, "POST "+path+"a%2Fb "+binding, 201, ``)
		expect(t, server, "GET "+path+header.Get("Location"), 200, binding)
	}
}

func TestPathsOfMonitoringTools(t *testing.T) {
	server := start(t)
	expect(t, server, `GET /api/nodes/balsa@1/memory`, 200, `{"memory": {"total": {}}}`)
	expect(t, server, `GET /api/nodes/balsa@2/memory`, 404, ``)
	expect(t, server, `GET /api/federation-links`, 200, `[]`)
	expect(t, server, `GET /api/health/checks/port-listener/5672`, 200, `{"status": "ok"}`)
	expect(t, server, `GET /api/health/checks/protocol-listener/amqps`, 503, `{"status": "failed"}`)
	expect(t, server, `GET /api/health/checks/certificate-expiration/1/months`, 200, `{"status": "ok"}`)
	expect(t, server, `GET /api/health/checks/certificate-expiration/1/eons`, 400, ``)
	const connection = "127.0.0.1:4000%20-%3E%20127.0.0.1:5672"
	expect(t, server, `GET /api/channels/`+connection+`%20(1)`, 200, `{"number": 1}`)
	expect(t, server, `GET /api/connections/`+connection+`/channels`, 200, `[{"number": 1}]`)
	expect(t, server, `DELETE /api/connections/username/other`, 204, ``)
	expect(t, server, `GET /api/connections/username/guest`, 200, `[{"user": "guest"}]`)
	expect(t, server, `DELETE /api/connections/username/guest`, 204, ``)
	expect(t, server, `GET /api/connections`, 200, `[]`)
}

func TestVHostKeepsItsProperties(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/vhosts/app {"description": "billing", "tags": "prod,eu", "default_queue_type": "quorum"}`, 201, ``)
	expect(t, server, `PUT /api/vhosts/app`, 204, ``)
	expect(t, server, `GET /api/vhosts/app`, 200, `{"description": "billing", "tags": ["prod", "eu"], "default_queue_type": "quorum"}`)
	expect(t, server, `PUT /api/vhosts/other {"default_queue_type": "fast"}`, 400, ``)
	expect(t, server, `GET /api/vhosts/other`, 404, ``)
	expect(t, server, `PUT /api/vhosts/other {"tracing": true}`, 201, ``)
	expect(t, server, `GET /api/vhosts/other`, 200, `{"tracing": false}`)
	expect(t, server, `POST /api/vhosts/app/deletion/protection`, 204, ``)
	expect(t, server, `DELETE /api/vhosts/app`, 412, ``)
	expect(t, server, `DELETE /api/vhosts/app/deletion/protection`, 204, ``)
	expect(t, server, `DELETE /api/vhosts/app`, 204, ``)
}

func TestQueueLimitOfAVHost(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/vhosts/app`, 201, ``)
	expect(t, server, `PUT /api/vhost-limits/app/max-queues {"value": 1}`, 204, ``)
	expect(t, server, `PUT /api/vhost-limits/app/max-queues {"value": "many"}`, 400, ``)
	expect(t, server, `PUT /api/vhost-limits/app/max-bytes {"value": 1}`, 400, ``)
	expect(t, server, `PUT /api/user-limits/nobody/max-channels {"value": 1}`, 404, ``)
	expect(t, server, `GET /api/vhost-limits`, 200, `[{"vhost": "app", "value": {"max-queues": 1}}]`)
	expect(t, server, `PUT /api/queues/%2F/elsewhere`, 201, ``)
	expect(t, server, `PUT /api/queues/app/first`, 201, ``)
	expect(t, server, `PUT /api/queues/app/first`, 204, ``)
	expect(t, server, `PUT /api/queues/app/second`, 400, `{"reason": "cannot declare queue 'second': queue limit in vhost 'app' (1) is reached"}`)
	expect(t, server, `DELETE /api/vhost-limits/app/max-queues`, 204, ``)
	expect(t, server, `PUT /api/queues/app/second`, 201, ``)
}

func TestGlobalParametersAndTheNameOfTheCluster(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/global-parameters/team {"value": {"on_call": ["ann"]}}`, 201, ``)
	expect(t, server, `PUT /api/cluster-name {"name": "prod"}`, 204, ``)
	expect(t, server, `PUT /api/cluster-name {"name": 5}`, 400, ``)
	expect(t, server, `PUT /api/global-parameters/large {"value": "`+strings.Repeat("x", 40_000)+`"}`, 400, ``)
	expect(t, server, `GET /api/global-parameters`, 200, `[{"value": "prod"}, {"name": "internal_cluster_id"}, {"value": {"on_call": ["ann"]}}]`)
	expect(t, server, `GET /api/overview`, 200, `{"cluster_name": "prod"}`)
	expect(t, server, `DELETE /api/global-parameters/team`, 204, ``)
	expect(t, server, `GET /api/global-parameters/team`, 404, ``)
}

func TestDelayedMessagesAreNotReady(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/queues/%2F/q {"arguments": {"x-delayed": true}}`, 201, ``)
	for _, properties := range []string{`{"headers": {"x-delay": 3600000}}`, `{}`} {
		expect(t, server, `POST /api/exchanges/%2F/amq.default/publish {"routing_key": "q", "payload": "x", "properties": `+properties+`}`, 200, ``)
	}
	const counts = `{"messages": 2, "messages_ready": 1, "messages_delayed": 1}`
	eventually(t, server, `GET /api/queues/%2F/q`, counts)
	expect(t, server, `GET /api/vhosts/%2F`, 200, counts)
	expect(t, server, `GET /api/overview`, 200, `{"queue_totals": `+counts+`}`)
}

// eventually repeats a request until its answer contains want.
func eventually(t *testing.T, server *httptest.Server, text, want string) {
	t.Helper()
	testkit.UntilOK(t, text, func() error {
		if _, body := request(t, server, text); !contains(decoded(body), decoded([]byte(want))) {
			return fmt.Errorf("got %s, want %s", body, want)
		}
		return nil
	})
}
