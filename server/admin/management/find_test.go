package management

import (
	"testing"

	"github.com/balsa-broker/balsa/service/auth/authtest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

func TestFindAndTrace(t *testing.T) {
	var rights authtest.Rights
	const find, trace = "GET /api/queues/%2F/work/find", "GET /api/queues/%2F/work/trace"
	reader := []string{"read topic work"}
	runSteps(t, withLetter(t, &rights), &rights, []step{
		{[]string{"describe topic work", "read topic dead"}, find, "", 403, "refused"},
		{[]string{"describe topic work", "read topic dead"}, trace, "", 403, "refused"},
		{reader, find + "?message-id=m1", "", 200, `"payload":"tea","payload_bytes":3,"payload_encoding":"string","properties":{"message_id":"m1"},"routing_key":"work","state":"settled"`},
		{reader, find + "?truncate=1&since=1&offset=0&partition=0", "", 200, `"payload":"t","payload_bytes":3`},
		{reader, find + "?message-id=m2", "", 200, `{"messages":[],"read":1}`},
		{reader, find + "?key=", "", 200, `"messages":[]`},
		{reader, find + "?until=1", "", 200, `"messages":[]`},
		{reader, find + "?message_id=m1", "", 400, "no parameter"},
		{reader, find + "?count=1001", "", 400, "count must be a number from 1 to 1000"},
		{reader, find + "?since=yesterday", "", 400, "since must be a number"},
		{reader, find + "?cursor=x", "", 400, "cursor"},
		{reader, trace + "?count=101", "", 400, "count must be a number from 1 to 100"},
		{reader, trace + "?offset=0", "", 200, `"event":"dead","reason":"rejected"`},
		{reader, trace + "?offset=0", "", 200, `"connection_name":"management API"`},
		{[]string{"read topic none"}, "GET /api/queues/%2F/none/find", "", 404, "Not Found"},
	})
}

// The console searches bodies with this parameter, so each message that it returns in vain costs the page time.
func TestFindReturnsOnlyTheBodiesThatMayContainAText(t *testing.T) {
	queues := queue.New(queue.Options{})
	server, _ := startQueues(t, queues, nil)
	expect(t, server, `PUT /api/queues/%2F/q {}`, 201, ``)
	queuetest.PublishBodies(t, queues, "q", "", "hay", "a NEEDLE", "", "\x00\x00\x00\x00\x07encoded", "straw")
	expect(t, server, `POST /api/exchanges/%2F/amq.default/publish {"routing_key": "q", "payload": "encoded", `+
		`"properties": {"headers": {"`+frame.ValueHeader+`": "7"}}}`, 200, ``)

	expect(t, server, `GET /api/queues/%2F/q/find?may-contain=neeDle`, 200,
		`{"read": 6, "messages": [{"offset": 1}, {"offset": 3}, {"offset": 5}]}`)
}
