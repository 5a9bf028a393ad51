package management

import (
	"testing"

	"github.com/balsa-broker/balsa/service/auth/authtest"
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
