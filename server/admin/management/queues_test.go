package management

import "testing"

func TestStreamHasAMessageCount(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/queues/%2F/log {"arguments": {"x-queue-type": "stream"}}`, 201, ``)
	expect(t, server, `POST /api/exchanges/%2F/amq.default/publish {"routing_key": "log", "payload": "x", "payload_encoding": "string", "properties": {}}`,
		200, `{"routed": true}`)
	expect(t, server, `GET /api/queues/%2F/log`, 200, `{"messages": 1}`)
}
