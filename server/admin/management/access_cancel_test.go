package management

import (
	"testing"

	"github.com/balsa-broker/balsa/service/auth/authtest"
)

// A user who may only read a topic cannot remove messages from its other readers.
func TestCancelOfTopicNeedsDelete(t *testing.T) {
	var rights authtest.Rights
	const cancel = "DELETE /api/queues/%2F/audit/delayed?message-id=m1"
	const delayed = `{"routing_key": "audit", "payload": "tea", "properties": {"message_id": "m1", "headers": {"balsa-delay": 3600000}}}`
	runSteps(t, startWith(t, rights.Guard(t)).URL, &rights, []step{
		{[]string{"create topic audit"}, "PUT /api/queues/%2F/audit", `{"arguments": {"x-queue-type": "stream"}}`, 201, ""},
		{[]string{"write topic audit"}, "POST /api/exchanges/%2F/amq.default/publish", delayed, 200, "true"},
		{[]string{"read topic audit"}, cancel, "", 403, "refused"},
		{[]string{"read topic audit", "delete topic audit"}, cancel, "", 200, `"cancelled":1`},
	})
}
