package console_test

import (
	"net/http"
	"testing"
)

// guarded are requests outside the console that read messages or change something.
var guarded = []struct{ method, path, body string }{
	{"GET", "/api/queues/%2F/orders/find", ""},
	{"GET", "/api/queues/%2F/jobs/peek", ""},
	{"GET", "/api/queues/%2F/jobs/trace", ""},
	{"GET", "/v1/queues/jobs/0", ""},
	{"POST", "/api/queues/%2F/jobs/get", `{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}`},
	{"POST", "/api/exchanges/%2F/amq.default/publish", `{"routing_key": "jobs", "payload": "x"}`},
	{"DELETE", "/api/queues/%2F/absent", ""},
	{"DELETE", "/v1/brokers/1/drain", ""},
}

func (b *testBroker) expectGuard(who string, refused bool) {
	b.t.Helper()
	for _, r := range guarded {
		if got := b.with("X-Balsa-Broker", "yes").send(r.method, r.path, r.body); (got.status == http.StatusForbidden) != refused {
			b.t.Errorf("%s: %s %s: %d %.200s", who, r.method, r.path, got.status, got.body)
		}
	}
	for _, path := range []string{"/healthz", "/metrics", "/api/overview", "/api/queues", "/v1/cluster"} {
		b.expect(who+": "+path, b.send("GET", path, ""), http.StatusOK, "")
	}
}

func TestWebPagesOfOtherSitesAreRefusedAndToolsAreNot(t *testing.T) {
	t.Parallel()
	b := start(t, "balsa.console.hosts", "console.example")
	b.fill("orders", "billing", "jobs", "text")
	for who, c := range map[string]struct {
		headers []string
		refused bool
	}{
		"a page that names its origin":  {[]string{"Host", "other.example", "Origin", "http://other.example"}, true},
		"a page over plain HTTP":        {[]string{"Host", "other.example", "Accept-Language", "en"}, true},
		"a page under a local name":     {[]string{"Host", "printer.local", "Sec-Fetch-Site", "same-origin"}, true},
		"a page under a name of ours":   {[]string{"Host", "console.example", "Accept-Language", "en"}, false},
		"a tool with a public name":     {[]string{"Host", "mq.example.com"}, false},
		"a tool behind a proxy":         {[]string{"Host", "rabbitmq:15672", "X-Forwarded-For", "192.0.2.1"}, false},
		"Node's fetch in Kubernetes":    {[]string{"Host", "balsa.default.svc.cluster.local", "Accept-Language", "*"}, false},
		"PowerShell with a single name": {[]string{"Host", "rabbitmq", "User-Agent", "Mozilla/5.0 PowerShell/7"}, false},
	} {
		b.with(c.headers...).expectGuard(who, c.refused)
	}
}

func TestHTTPPortIsNoWayAroundALogin(t *testing.T) {
	t.Parallel()
	const protocols, anonymous = "listener.security.protocol.map", "balsa.console.anonymous.access"
	for name, c := range map[string]struct {
		set        []string
		here, afar bool // refused
	}{
		"all listeners need a login": {[]string{protocols, "PLAINTEXT:SASL_PLAINTEXT"}, true, true},
		"the operator has opened it": {[]string{protocols, "PLAINTEXT:SASL_PLAINTEXT", anonymous, "everywhere"}, false, false},
		"the operator has closed it": {[]string{anonymous, "nowhere"}, true, true},
		"AMQP is open on loopback":   {[]string{protocols, "PLAINTEXT:SASL_PLAINTEXT,AMQP:PLAINTEXT", "balsa.amqp.listen", "127.0.0.1:0"}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := start(t, append(c.set, "balsa.http.security", "plaintext")...)
			b.fill("orders", "billing", "jobs", "text") // through the local socket, which the guard leaves alone
			b.expectGuard("on the machine", c.here)
			b.with("X-Forwarded-For", "192.0.2.1").expectGuard("from afar", c.afar)
		})
	}
}
