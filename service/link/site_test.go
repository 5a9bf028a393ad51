package link_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// site is a broker, as one user sees one of its virtual hosts.
type site struct {
	*servertest.Broker
	t           *testing.T
	vhost, user string // without a user, it is an anonymous operator
}

func settings(t *testing.T, more map[string]string) map[string]string {
	all := map[string]string{"balsa.http.listen": loopback.Any(t), "balsa.http.security": "plaintext"}
	maps.Copy(all, more)
	return all
}

func start(t *testing.T) site {
	return site{Broker: servertest.Start(t, settings(t, nil)), t: t, vhost: "/"}
}

// startClosed starts a broker whose AMQP and HTTP ports require a login. All users have the password "secret".
func startClosed(t *testing.T) site {
	b := servertest.Start(t, settings(t, map[string]string{
		"balsa.amqp.listen": "SASL_PLAINTEXT://" + loopback.Any(t), "listeners": "PLAINTEXT://" + loopback.Fixed(t),
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":           "User:ANONYMOUS;User:root", "sasl.enabled.mechanisms": "PLAIN",
		"connection.failed.authentication.delay.ms": "0", "balsa.http.security": "plaintext-login",
	}))

	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address))
	testkit.Must(t, err)
	defer client.Close()
	altered, err := kadm.NewClient(client).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{
		{User: "root", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"},
	})
	testkit.Must(t, errors.Join(err, altered.Error()))
	return site{Broker: b, t: t, vhost: "/", user: "root"}
}

// in creates a virtual host, and returns the site for it.
func (s site) in(vhost string) site {
	s.must("PUT /api/vhosts/"+vhost, "")
	s.vhost = vhost
	return s
}

// hire creates a user with all permissions in the site's virtual host, and returns the site for that user.
func (s site) hire(user, tags string) site {
	s.must("PUT /api/users/"+user, `{"password": "secret", "tags": "`+tags+`"}`)
	s.must("PUT /api/permissions/VHOST/"+user, `{"configure": ".*", "write": ".*", "read": ".*"}`)
	s.user = user[strings.LastIndexByte(user, '@')+1:]
	return s
}

// request sends "METHOD PATH", in which VHOST stands for the site's virtual host.
func (s site) request(line, body string) (status int, answer string) {
	s.t.Helper()
	method, path, _ := strings.Cut(strings.ReplaceAll(line, "VHOST", strings.ReplaceAll(s.vhost, "/", "%2F")), " ")
	r, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.HTTPAddress()+path, strings.NewReader(body))
	testkit.Must(s.t, err)
	r.Header.Set("Content-Type", "application/json")
	if s.user != "" {
		r.SetBasicAuth(s.user, "secret")
	}

	response, err := http.DefaultClient.Do(r)
	testkit.Must(s.t, err)
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	testkit.Must(s.t, err)
	return response.StatusCode, string(content)
}

func (s site) must(line, body string) string {
	s.t.Helper()
	status, answer := s.request(line, body)
	if status >= http.StatusMultipleChoices {
		s.t.Fatalf("%s %s has returned %d %s, want success", line, body, status, answer)
	}
	return answer
}

func (s site) refuses(line, body string, status int, says string) {
	s.t.Helper()
	if got, answer := s.request(line, body); got != status || !strings.Contains(answer, says) {
		s.t.Errorf("%s %s: %d %s, want %d and %q", line, body, got, answer, status, says)
	}
}

// value returns the body of a PUT. Its argument has KEY=VALUE words, whose values are texts unless they are JSON.
func value(pairs string) string {
	var fields []string
	for pair := range strings.FieldsSeq(pairs) {
		key, text, _ := strings.Cut(pair, "=")
		if !json.Valid([]byte(text)) {
			text = strconv.Quote(text)
		}
		fields = append(fields, strconv.Quote(key)+":"+text)
	}
	return `{"value": {` + strings.Join(fields, ",") + `}}`
}

const shovelPath = " /api/parameters/shovel/VHOST/s"

// shovel sets the shovel s.
func (s site) shovel(pairs string) {
	s.t.Helper()
	s.must("PUT"+shovelPath, value(pairs))
}

// federate sets an upstream, and a policy that selects all upstreams for the names that begin with f.
func (s site) federate(upstream, pairs string) {
	s.t.Helper()
	s.must("PUT /api/parameters/federation-upstream/VHOST/"+upstream, value(pairs))
	s.must("PUT /api/policies/VHOST/f", `{"pattern": "^f", "definition": {"federation-upstream-set": "all"}}`)
}

func (s site) uri() string { return s.uriAt(s.Address) }

func (s site) uriAt(address string) string {
	return "amqp://" + address + "/" + strings.ReplaceAll(s.vhost, "/", "%2F")
}

func (s site) links() (links []api.Link) {
	s.t.Helper()
	testkit.Must(s.t, json.Unmarshal([]byte(s.must("GET /api/links/VHOST", "")), &links))
	return links
}

// await waits until there are links, and all have a state and a reason with a text. It returns the first.
func (s site) await(state, says string) (first api.Link) {
	s.t.Helper()
	testkit.UntilOK(s.t, "the links are "+state+": "+says, func() error {
		links := s.links()
		differs := func(l api.Link) bool { return l.State != state || !strings.Contains(l.Reason, says) }
		if len(links) == 0 || slices.ContainsFunc(links, differs) {
			return fmt.Errorf("they are %+v", links)
		}
		first = links[0]
		return nil
	})
	return first
}

func (s site) awaitNoLinks() {
	s.t.Helper()
	testkit.Until(s.t, "there are no links", func() bool { return len(s.links()) == 0 })
}

// channel opens a connection as the operator. The caller may close it early.
func (s site) channel() (ch *amqp.Channel, closeIt func()) {
	s.t.Helper()
	conn, err := amqp.Dial(s.uri())
	testkit.Must(s.t, err)
	closeIt = func() { _ = conn.Close() }
	s.t.Cleanup(closeIt)
	ch, err = conn.Channel()
	testkit.Must(s.t, err)
	return ch, closeIt
}

func (s site) declare(queue, arguments string) {
	s.t.Helper()
	s.must("PUT /api/queues/VHOST/"+queue, `{"durable": true, "arguments": {`+arguments+`}}`)
}

// bind declares a topic exchange and a queue, and binds them.
func (s site) bind(exchange, queue, key string) {
	s.t.Helper()
	s.must("PUT /api/exchanges/VHOST/"+exchange, `{"type": "topic", "durable": true}`)
	s.declare(queue, "")
	s.must("POST /api/bindings/VHOST/e/"+exchange+"/q/"+queue, `{"routing_key": "`+key+`"}`)
}

// send publishes messages, and waits for their confirms.
func (s site) send(exchange, key string, messages ...amqp.Publishing) {
	s.t.Helper()
	ch, closeIt := s.channel()
	defer closeIt()
	testkit.Must(s.t, ch.Confirm(false))

	var confirms []*amqp.DeferredConfirmation
	for _, m := range messages {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		testkit.Must(s.t, err)
		confirms = append(confirms, confirm)
	}
	for i, confirm := range confirms {
		if !confirm.Wait() {
			s.t.Fatalf("message %d to %q %q is refused", i, exchange, key)
		}
	}
}

// numbered returns the messages whose bodies are the numbers in [from, to).
func numbered(from, to int) (messages []amqp.Publishing) {
	for n := from; n < to; n++ {
		messages = append(messages, amqp.Publishing{Body: []byte(strconv.Itoa(n))})
	}
	return messages
}

// fill declares a queue, and sends it the numbers below count.
func (s site) fill(queue string, count int) {
	s.t.Helper()
	s.declare(queue, "")
	s.send("", queue, numbered(0, count)...)
}

// consume removes messages from a queue until enough returns true for one.
func (s site) consume(queue string, prefetch int, enough func(amqp.Delivery) bool) {
	s.t.Helper()
	ch, closeIt := s.channel()
	defer closeIt()
	testkit.Must(s.t, ch.Qos(prefetch, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	testkit.Must(s.t, err)

	for n := 0; ; n++ {
		select {
		case d, open := <-deliveries:
			if !open {
				s.t.Fatalf("the consumer of %s has ended after %d messages", queue, n)
			}
			testkit.Must(s.t, d.Ack(false))
			if enough(d) {
				return
			}
		case <-time.After(testkit.Timeout):
			s.t.Fatalf("%s has only %d messages; the links are %+v", queue, n, s.links())
		}
	}
}

func (s site) take(queue string, count int) (all []amqp.Delivery) {
	s.t.Helper()
	s.consume(queue, min(count, 500), func(d amqp.Delivery) bool {
		all = append(all, d)
		return len(all) == count
	})
	return all
}

// expect takes the numbers in [from, to) from a queue, in order and each once.
func (s site) expect(queue string, from, to int) []amqp.Delivery {
	s.t.Helper()
	all := s.take(queue, to-from)
	for i, d := range all {
		if string(d.Body) != strconv.Itoa(from+i) {
			s.t.Fatalf("%s has %q in place of %d", queue, d.Body, from+i)
		}
	}
	return all
}

// awaitReady waits until a queue has a number of ready messages.
func (s site) awaitReady(queue string, want int) {
	s.t.Helper()
	ch, closeIt := s.channel()
	defer closeIt()
	testkit.UntilOK(s.t, fmt.Sprintf("%s has %d messages", queue, want), func() error {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		testkit.Must(s.t, err)
		if q.Messages != want {
			return fmt.Errorf("it has %d", q.Messages)
		}
		return nil
	})
}

// relay forwards connections, so that a test can cut them.
type relay struct {
	address string
	mu      sync.Mutex // guards the fields below
	down    bool
	open    []net.Conn
}

func newRelay(t *testing.T, to string) *relay {
	l, err := net.Listen("tcp", loopback.Any(t))
	testkit.Must(t, err)
	r := &relay{address: l.Addr().String()}
	t.Cleanup(func() {
		_ = l.Close()
		r.setDown(true)
	})

	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			r.forward(client, to)
		}
	}()
	return r
}

func (r *relay) forward(client net.Conn, to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.down {
		_ = client.Close()
		return
	}
	server, err := net.Dial("tcp", to)
	if err != nil {
		_ = client.Close()
		return
	}

	r.open = append(r.open, client, server)
	for from, to := range map[net.Conn]net.Conn{client: server, server: client} {
		go func() {
			_, _ = io.Copy(to, from)
			_ = to.Close()
		}()
	}
}

// setDown cuts all connections, and says whether new ones are refused.
func (r *relay) setDown(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
	for _, conn := range r.open {
		_ = conn.Close()
	}
	r.open = nil
}
