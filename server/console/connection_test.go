package console_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

func TestConnectionNamesOnlyQueuesThatTheVisitorMaySee(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	b.declare("payroll", object{})
	anonymous := kadm.NewACLs().Topics("payroll").Allow("User:ANONYMOUS").AllowHosts("*").Operations(kadm.OpRead)
	_, err := kadm.NewClient(b.kafka).CreateACLs(t.Context(), anonymous.ResourcePatternType(kadm.ACLPatternLiteral))
	testkit.Must(t, err)
	_, address, _ := strings.Cut(b.connect("bystander").Name, " -> ")
	conn, err := amqp.DialConfig("amqp://"+address, amqp.Config{Properties: amqp.Table{"connection_name": "hr-7"}})
	testkit.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testkit.Must(t, err)
	_, err = ch.Consume("payroll", "worker", false, false, false, false, nil)
	testkit.Must(t, err)

	// The name of a connection needs Describe on the cluster.
	b.declare("jobs", object{})
	_, err = kadm.NewClient(b.kafka).CreateACLs(t.Context(), anonymous.Topics("jobs"))
	testkit.Must(t, err)
	_, err = ch.Consume("jobs", "helper", false, false, false, false, nil)
	testkit.Must(t, err)
	b.allow(kadm.NewACLs().Topics("jobs"), kadm.OpDescribe)
	shop := b.login()
	basic := b.with("Authorization", "Basic c2hvcDpyaWdodA==")
	for _, path := range []string{"/console/queue?queue=jobs", "/v1/console/queue?queue=jobs", "/api/queues/%2F/jobs"} {
		got := basic.send("GET", path, "")
		b.expect(path, got, http.StatusOK, "helper")
		if strings.Contains(got.body, "hr-7") {
			t.Errorf("%s shows the name of the connection: %s", path, got.body)
		}
	}
	b.expect("a refusal", shop.send("GET", "/console/overview", ""), http.StatusForbidden, "The user shop may not")

	b.allow(kadm.NewACLs().Clusters(), kadm.OpDescribe)
	var list console.Connections
	shop.get("connections?protocol=amqp", &list)
	path := "/console/connection?broker=1&connection=" + url.QueryEscape(list.Connections[0].Name)
	b.expect("the page", shop.send("GET", path, ""), http.StatusOK, "Not listed: 1 consumer")
	if got := shop.send("GET", "/v1"+path, ""); strings.Contains(got.body, "payroll") {
		t.Errorf("a visitor without Describe on the queue sees its name: %s", got.body)
	}
	b.allow(kadm.NewACLs().Topics("payroll"), kadm.OpDescribe)
	b.expect("with Describe", shop.send("GET", path, ""), http.StatusOK, "payroll")
	b.expect("a missing broker", shop.send("GET", "/console/broker?broker=9", ""), http.StatusNotFound, "no broker 9")
	b.expect("the queue", shop.send("GET", "/console/queue?queue=payroll", ""), http.StatusOK, "hr-7")
}

func TestBrokerPageNamesTheTopicsThatStopWithIt(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("single", 1)
	b.await("/console/broker?broker=1", "single&#34; would stop with it")
	b.act("remove-throttle", "No throttle was set.")
}
