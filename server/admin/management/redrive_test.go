package management

import (
	"net/http"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

// step is a request of a client with some permissions, and the expected response. want is a part of the body.
type step struct {
	rights        []string
	request, body string
	status        int
	want          string
}

func runSteps(t *testing.T, server string, rights *authtest.Rights, steps []step) {
	t.Helper()
	for _, c := range steps {
		rights.Only(t, c.rights...)
		method, path, _ := strings.Cut(c.request, " ")
		if status, body := ask(t, server, method, path, c.body); status != c.status || !strings.Contains(body, c.want) {
			t.Errorf("%s %s with %s: %d %s", c.request, c.body, c.rights, status, body)
		}
	}
}

// withLetter starts a broker with the queues work, dead and other. The message with the ID m1 was dead-lettered from
// work.
func withLetter(t *testing.T, rights *authtest.Rights) (server string) {
	t.Helper()
	server = startWith(t, rights.Guard(t)).URL
	for _, r := range [][3]string{
		{http.MethodPut, "/api/queues/%2F/dead", `{}`},
		{http.MethodPut, "/api/queues/%2F/other", `{}`},
		{http.MethodPut, "/api/queues/%2F/work", `{"arguments": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}}`},
		{http.MethodPost, "/api/exchanges/%2F/amq.default/publish", `{"routing_key": "work", "payload": "tea", "properties": {"message_id": "m1"}}`},
		{http.MethodPost, "/api/queues/%2F/work/get", `{"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"}`},
	} {
		if status, body := ask(t, server, r[0], r[1], r[2]); status >= http.StatusMultipleChoices {
			t.Fatal(r, status, body)
		}
	}
	testkit.Until(t, "a dead-lettered message", func() bool {
		_, dead := ask(t, server, http.MethodGet, "/api/queues/%2F/dead", "")
		_, work := ask(t, server, http.MethodGet, "/api/queues/%2F/work", "")
		return strings.Contains(dead, `"messages":1`) && strings.Contains(work, `"messages":0`)
	})
	return server
}

// A redrive needs Read on the dead-letter queue and Write on each target. An invalid request moves nothing.
func TestRedrive(t *testing.T) {
	var rights authtest.Rights
	const redrive = "POST /api/queues/%2F/dead/redrive"
	reader, both := []string{"read topic dead"}, []string{"read topic dead", "write topic work"}
	runSteps(t, withLetter(t, &rights), &rights, []step{
		{[]string{"write topic work"}, redrive, `{}`, 403, "refused"},
		{reader, redrive, `{}`, 200, `"moved":0,"targets":{},"left":[{"target":"work","reason":"access_refused","count":1}]`},
		{both, redrive, `{"to": "other"}`, 403, "refused"},
		{both, redrive, `{"to": "unknown"}`, 403, "refused"},
		{both, redrive, `{"message_id": "m2"}`, 400, "unknown field"},
		{both, redrive, `{"message_ids": []}`, 400, "empty"},
		{both, redrive, `{"count": 0}`, 400, "at least 1"},
		{both, redrive, `{"where": "a ="}`, 400, "at character 4"},
		{both, redrive, `{"message_ids": ["m2"]}`, 200, `"moved":0`},
		{both, redrive, `{"dry_run": true}`, 200, `"moved":1`},
		{both, redrive, ``, 200, `{"moved":1,"targets":{"work":1},"left":[],"doubled":0}`},
		{both, redrive, ``, 200, `"moved":0`},
	})
}
