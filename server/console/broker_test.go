package console_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/logtail"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/server/console"
	"github.com/balsa-broker/balsa/server/servertest"
)

// testBroker is a whole broker in this process, and a visitor of its console.
type testBroker struct {
	t      *testing.T
	server *server.Server
	stop   func()
	root   string // the prefix of all URLs
	http   *http.Client
	header http.Header // sent with every request, including Host
	kafka  *kgo.Client // has all permissions
	log    *logtail.Tail
	socket string
}

// start runs a broker with settings: names and values in turn.
func start(t *testing.T, set ...string) *testBroker {
	t.Helper()
	dir := t.TempDir()
	// The certificates of the tests name 127.0.0.1.
	settings := map[string]string{"log.dirs": dir, "balsa.http.listen": "127.0.0.1:0", "offsets.topic.num.partitions": "1"}
	for i := 0; i < len(set); i += 2 {
		settings[set[i]] = set[i+1]
	}
	s := servertest.Start(t, settings)
	b := &testBroker{
		t: t, server: s.Server, stop: s.Stop, root: "http://" + s.HTTPAddress(), header: http.Header{}, log: s.Log,
		socket: filepath.Join(dir, server.LocalSocket),
	}
	b.http = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	b.kafka = b.client()
	return b
}

func (b *testBroker) client(opts ...kgo.Opt) *kgo.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return server.DialLocal(ctx, b.socket) }
	cl, err := kgo.NewClient(append(opts, kgo.Dialer(dial), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(20*time.Millisecond),
		kgo.ProducerBatchMaxBytes(20<<20))...)
	testkit.Must(b.t, err)
	b.t.Cleanup(cl.Close)
	return cl
}

// connect opens a Kafka connection that stays idle, and returns it as the console lists it.
func (b *testBroker) connect(clientID string) api.Connection {
	b.t.Helper()
	adm := operations.NewClient(b.kafka)
	brokers, err := adm.ListBrokers(b.t.Context())
	testkit.Must(b.t, err)
	cl, err := kgo.NewClient(kgo.SeedBrokers(net.JoinHostPort(brokers[0].Host, fmt.Sprint(brokers[0].Port))), kgo.ClientID(clientID),
		kgo.ConnIdleTimeout(10*time.Minute), kgo.DisableClientMetrics())
	testkit.Must(b.t, err)
	b.t.Cleanup(cl.Close)
	_, err = cl.SeedBrokers()[0].Request(b.t.Context(), kmsg.NewPtrApiVersionsRequest())
	testkit.Must(b.t, err)
	all, err := operations.ListConnections(b.t.Context(), adm)
	testkit.Must(b.t, err)
	i := slices.IndexFunc(all, func(c api.Connection) bool { return c.Client == clientID })
	if i < 0 {
		b.t.Fatalf("%s is not among %+v", clientID, all)
	}
	return all[i]
}

// with returns another visitor, who sends headers: names and values in turn.
func (b *testBroker) with(headers ...string) *testBroker {
	other := *b
	other.header = b.header.Clone()
	for i := 0; i < len(headers); i += 2 {
		other.header.Set(headers[i], headers[i+1])
	}
	return &other
}

type reply struct {
	status int
	header http.Header
	body   string
}

func (b *testBroker) open(method, path, body string) *http.Response {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), method, b.root+path, strings.NewReader(body))
	testkit.Must(b.t, err)
	r.Header, r.Host = b.header.Clone(), b.header.Get("Host")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := b.http.Do(r)
	testkit.Must(b.t, err)
	return response
}

func (b *testBroker) send(method, path, body string) reply {
	b.t.Helper()
	response := b.open(method, path, body)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	testkit.Must(b.t, err)
	return reply{response.StatusCode, response.Header, string(text)}
}

// get decodes a view.
func (b *testBroker) get(view string, into any) {
	b.t.Helper()
	got := b.send("GET", "/v1/console/"+view, "")
	if got.status != http.StatusOK {
		b.t.Fatalf("%s: %d %s", view, got.status, got.body)
	}
	testkit.Must(b.t, json.Unmarshal([]byte(got.body), into))
}

// try sends an action as JSON. fields are names and values in turn.
func (b *testBroker) try(action string, fields ...string) reply {
	b.t.Helper()
	body := map[string]string{}
	for i := 0; i < len(fields); i += 2 {
		body[fields[i]] = fields[i+1]
	}
	j, err := json.Marshal(body)
	testkit.Must(b.t, err)
	return b.with(console.ChangeHeader, "yes").send("POST", "/v1/console/do/"+action, string(j))
}

func (b *testBroker) expect(what string, got reply, status int, text string) {
	b.t.Helper()
	if got.status != status || !strings.Contains(got.body, text) {
		b.t.Errorf("%s: %d, want %d with %q:\n%.600s", what, got.status, status, text, got.body)
	}
}

func (b *testBroker) createTopic(name string, partitions int32) {
	b.t.Helper()
	adm := kadm.NewClient(b.kafka)
	adm.SetTimeoutMillis(60_000) // the machine may be busy
	_, err := adm.CreateTopic(b.t.Context(), partitions, 1, map[string]*string{"max.message.bytes": new("20000000"), "retention.ms": new("-1")}, name)
	testkit.Must(b.t, err)
}

// fill creates a topic, a group, and a queue with an exchange and a policy of the same name. It puts text into every
// field that a client controls.
func (b *testBroker) fill(topic, group, queue, text string) {
	b.t.Helper()
	ctx := b.t.Context()
	b.createTopic(topic, 2)
	j, err := json.Marshal(map[string]string{text: text})
	testkit.Must(b.t, err)
	for _, value := range []string{text, string(j), "\xff" + text} {
		r := &kgo.Record{Topic: topic, Key: []byte(text), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: text, Value: []byte(text)}}}
		testkit.Must(b.t, b.kafka.ProduceSync(ctx, r).FirstErr())
	}
	adm := operations.NewClient(b.kafka)
	testkit.Must(b.t, adm.CommitAllOffsets(ctx, group, kadm.OffsetsList{{Topic: topic, At: 1, LeaderEpoch: -1}}.Offsets()))
	call := b.call
	b.declare(queue, object{"note": text})
	call("PUT", object{"type": "direct"}, "exchanges", "/", queue)
	call("PUT", object{"pattern": "^none$", "definition": object{"max-length": 9}}, "policies", "/", queue)
	call("POST", object{"routing_key": text}, "bindings", "/", "e", queue, "q", queue)
	call("POST", object{"routing_key": text, "payload": text, "properties": object{"type": text, "headers": object{text: text}}}, "exchanges", "/", queue, "publish")
}

// call sends a request to the management API, with all permissions.
func (b *testBroker) call(method string, body object, path ...string) {
	b.t.Helper()
	_, err := operations.NewClient(b.kafka).API().Do(b.t.Context(), method, api.Path(path...), body, nil)
	testkit.Must(b.t, err)
}

func (b *testBroker) declare(queue string, arguments object) {
	b.t.Helper()
	b.call("PUT", object{"arguments": arguments}, "queues", "/", queue)
}

// allow gives the user shop a permission.
func (b *testBroker) allow(on *kadm.ACLBuilder, op kadm.ACLOperation) {
	b.t.Helper()
	acl := on.Allow("User:shop").AllowHosts("127.0.0.1").Operations(op).ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := kadm.NewClient(b.kafka).CreateACLs(b.t.Context(), acl)
	testkit.Must(b.t, err)
}

// required returns a query with the required fields.
func required(fields []console.Field, values map[string]string) string {
	query := url.Values{}
	for _, f := range fields {
		if f.Required {
			query.Set(f.Name, values[f.Name])
		}
	}
	return "?" + query.Encode()
}

// hidden returns the value of a hidden field of a page.
func hidden(t *testing.T, page reply, name string) string {
	t.Helper()
	found := regexp.MustCompile(`name="` + name + `" value="([^"]+)"`).FindStringSubmatch(page.body)
	if found == nil {
		t.Fatalf("the page has no %s: %d %s", name, page.status, page.body)
	}
	return found[1]
}

// records returns the number of records in a topic.
func (b *testBroker) records(topic string) (n int64) {
	b.t.Helper()
	ends, err := kadm.NewClient(b.kafka).ListEndOffsets(b.t.Context(), topic)
	testkit.Must(b.t, err)
	ends.Each(func(o kadm.ListedOffset) { n += o.Offset })
	return n
}
