//go:build integration

package parity

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var (
	policySeed  = flag.Uint64("policies.seed", 1, "the first seed of TestPolicies")
	policySeeds = flag.Uint64("policies.count", 0, "how many seeds TestPolicies runs; 0 skips it")
)

const (
	policySteps = 60
	// A message with briefTTL has expired before the next one is sent, and one with the TTL of an hour never does.
	briefTTL, hour = 20, 3_600_000
	// maxFailures keeps a message below the default delivery limit, at which only RabbitMQ drops it.
	maxFailures = 15
)

type object = map[string]any

// TestPolicies sends the same random policies, declarations and messages to RabbitMQ and to Balsa. After each step,
// both must have given the same answer, and each queue must have the same policy and length. Messages must come out in
// the same order, and be dead-lettered for the same reasons.
//
// The steps avoid what RabbitMQ leaves open: ties of priorities, and the point at which a quorum queue rejects.
func TestPolicies(t *testing.T) {
	if *policySeeds == 0 {
		t.Skip("make policy-parity runs this test")
	}
	t.Setenv("ERL_FLAGS", "-rabbit quorum_tick_interval 100 stream_tick_interval 100") // when they report their state
	rabbit, err := peers.NewRabbitMQ(t.Context(), peers.RabbitMQOptions{
		Dir: t.TempDir(), Nodes: 1, Management: true, Settings: []string{"collect_statistics_interval = 50"},
	})
	skipIfUnavailable(t, err)
	t.Cleanup(rabbit.Close)
	own := harness.StartForTest(t, harness.Options{Nodes: 1})

	for seed := *policySeed; seed < *policySeed+*policySeeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &policyWalk{
				t: t, random: rand.New(rand.NewPCG(seed, 0)), vhost: fmt.Sprint("v", seed),
				addrs: [2]string{rabbit.Nodes[0].HTTPAddr, own.Nodes[0].HTTPAddr}, types: map[string]string{},
			}
			w.amqpAddrs, w.failures = [2]string{rabbit.Nodes[0].Addr, own.Nodes[0].KafkaAddr}, map[string]int{}
			w.run()
		})
	}
}

// policyWalk is one seed, in a virtual host of its own.
type policyWalk struct {
	t      *testing.T
	random *rand.Rand
	addrs  [2]string // of the management APIs of RabbitMQ and of Balsa
	vhost  string
	types  map[string]string // of the declared queues, by name
	sent   int
	steps  []string
	// rejects is true once a policy may have made classic queues reject messages when they are full.
	rejects bool

	amqpAddrs [2]string
	clients   [2]*amqp.Connection
	failures  map[string]int // by queue
}

func (w *policyWalk) run() {
	w.both("PUT", "vhosts/VHOST", object{})
	w.send(w.addrs[0], "PUT", "permissions/VHOST/guest", object{"configure": ".*", "write": ".*", "read": ".*"})
	w.both("PUT", "exchanges/VHOST/dead", object{"type": "fanout"})
	w.both("PUT", "queues/VHOST/dead", object{"durable": true})
	w.both("POST", "bindings/VHOST/e/dead/q/dead", object{})
	for range 4 {
		w.declare()
	}
	for i, addr := range w.amqpAddrs {
		client, err := amqp.Dial("amqp://guest:guest@" + addr + "/" + w.vhost)
		testkit.Must(w.t, err)
		defer client.Close()
		w.clients[i] = client
	}

	steps := []func(){
		w.declare, w.setPolicy, w.setPolicy, w.deletePolicy,
		w.publish, w.publish, w.publish, w.take, w.requeue, w.requeue,
	}
	for range policySteps {
		draw(w, steps...)()
		w.settle()
	}

	w.drain("classic")
	w.drain("quorum")
	w.get("dead", "ack_requeue_false", w.sent+1)
	w.both("DELETE", "vhosts/VHOST", nil)
}

func draw[T any](w *policyWalk, choices ...T) T { return choices[w.random.IntN(len(choices))] }

// some returns up to most of the choices.
func (w *policyWalk) some(most int, choices object) object {
	chosen, keys := object{}, slices.Sorted(maps.Keys(choices))
	for range 1 + w.random.IntN(most) {
		key := draw(w, keys...)
		chosen[key] = choices[key]
	}
	return chosen
}

func (w *policyWalk) declare() {
	name := draw(w, "a.", "b.") + draw(w, "1", "2", "3")
	kind := draw(w, "classic", "classic", "quorum", "quorum", "stream")
	if w.types[name] != "" {
		return
	}
	arguments := object{}
	if kind != "stream" && w.random.IntN(4) > 0 {
		choices := object{
			"x-max-length": draw(w, 2, 4), "x-dead-letter-exchange": "dead", "x-message-ttl": draw(w, briefTTL, hour),
		}
		if kind == "quorum" {
			choices["x-delivery-limit"] = draw(w, 0, 1, 3)
		}
		arguments = w.some(4, choices)
	}
	arguments["x-queue-type"] = kind
	w.both("PUT", "queues/VHOST/"+name, object{"durable": true, "arguments": arguments})
	w.types[name] = kind
}

// policyPath returns a policy or an operator policy. Its number is also its priority.
func (w *policyWalk) policyPath() (path string, priority int) {
	priority = w.random.IntN(4)
	return fmt.Sprintf("%s/VHOST/p%d", draw(w, "policies", "policies", "operator-policies"), priority), priority
}

func (w *policyWalk) setPolicy() {
	path, priority := w.policyPath()
	applyTo := draw(w, "queues", "queues", "classic_queues", "quorum_queues", "streams")
	keys := object{
		"max-length": draw(w, 1, 3, 5), "max-length-bytes": 1 << 30, "message-ttl": draw(w, briefTTL, hour),
		"expires": hour, "delivery-limit": draw(w, 0, 1, 2, -1),
	}
	if strings.HasPrefix(path, "policies") {
		keys["dead-letter-exchange"], keys["max-age"] = "dead", draw(w, "7D", "7D", "0s")
		keys["dead-letter-strategy"], keys["queue-mode"] = "at-most-once", "lazy"
		if applyTo == "classic_queues" {
			keys["overflow"] = draw(w, "reject-publish", "reject-publish-dlx")
		}
	}
	definition := w.some(3, keys)
	w.rejects = w.rejects || definition["overflow"] != nil
	policy := object{
		"pattern": draw(w, `^[ab]\.`, `^a\.`, `1$`, `^(?!a\.|dead)`), "apply-to": applyTo, "priority": priority,
		"definition": definition,
	}
	if w.random.IntN(20) == 0 {
		delete(policy, "pattern")
	}
	w.changePolicy("PUT", path, policy)
}

func (w *policyWalk) deletePolicy() {
	path, _ := w.policyPath()
	w.changePolicy("DELETE", path, nil)
}

// changePolicy avoids a difference that the manual lists. When a policy changes, RabbitMQ trims a classic queue to its
// limit even if the queue is set to reject new messages instead.
func (w *policyWalk) changePolicy(method, path string, policy object) {
	if w.rejects {
		w.drain("classic")
	}
	w.both(method, path, policy)
}

// drain takes all messages from the queues of a type.
func (w *policyWalk) drain(kind string) {
	for _, name := range slices.Sorted(maps.Keys(w.types)) {
		if w.types[name] == kind {
			w.get(name, "ack_requeue_false", w.sent+1)
		}
	}
}

func (w *policyWalk) queue() string { return draw(w, slices.Sorted(maps.Keys(w.types))...) }

func (w *policyWalk) publish() {
	name := w.queue()
	for range 1 + w.random.IntN(4) {
		w.sent++
		properties := object{}
		if w.random.IntN(4) == 0 {
			properties["expiration"] = fmt.Sprint(draw(w, briefTTL, hour))
		}
		w.both("POST", "exchanges/VHOST/amq.default/publish", object{
			"routing_key": name, "payload": fmt.Sprint(w.sent), "payload_encoding": "string", "properties": properties,
		})

		// Both brokers have stored the message, so a brief TTL is over after this pause, however slow they are.
		time.Sleep(2 * briefTTL * time.Millisecond)
		w.settle()
	}
}

// requeue fails the first message of a queue a few times, by a rejection or by closing its channel.
func (w *policyWalk) requeue() {
	name := w.queue()
	for range 1 + w.random.IntN(3) {
		if w.types[name] == "stream" || w.failures[name] == maxFailures || w.requeuesAtTheEnd(name) {
			return
		}
		w.failures[name]++
		rejects := w.random.IntN(3) > 0
		w.steps = append(w.steps, fmt.Sprintf("requeue the first message of %s, by a rejection: %v", name, rejects))
		var seen [2]string
		for i, client := range w.clients {
			seen[i] = w.requeueAt(client, name, rejects)
		}
		if seen[0] != seen[1] {
			w.fail("the first message of "+name, seen[0], seen[1])
		}
		w.settle()
	}
}

// requeuesAtTheEnd avoids a difference that the manual lists. In a quorum queue without a delivery limit, RabbitMQ puts
// a requeued message behind the others.
func (w *policyWalk) requeuesAtTheEnd(name string) bool {
	var q struct {
		Arguments  object
		Definition any `json:"effective_policy_definition"`
	}
	_, answer := w.send(w.addrs[1], "GET", "queues/VHOST/"+name, nil)
	testkit.Must(w.t, json.Unmarshal(answer, &q))
	definition, _ := q.Definition.(object)
	return definition["delivery-limit"] == -1.0 && q.Arguments["x-delivery-limit"] == nil
}

// requeueAt gets a message from one broker, returns it to its queue, and describes it.
func (w *policyWalk) requeueAt(client *amqp.Connection, name string, rejects bool) string {
	channel, err := client.Channel()
	testkit.Must(w.t, err)
	defer channel.Close()
	d, found, err := channel.Get(name, false)
	testkit.Must(w.t, err)
	if !found {
		return "none"
	}

	// An expired message may be first now. RabbitMQ removes it at once, and Balsa soon, or when a client asks.
	_, err = channel.QueueDeclarePassive(name, true, false, false, false, nil)
	testkit.Must(w.t, err)

	if rejects {
		testkit.Must(w.t, d.Reject(true))
	}
	failures, _ := d.Headers["x-delivery-count"].(int64)
	return fmt.Sprintf("%s, redelivered: %v, after %d failures", d.Body, d.Redelivered, failures)
}

func (w *policyWalk) take() {
	if name := w.queue(); w.types[name] != "stream" {
		w.get(name, draw(w, "ack_requeue_false", "reject_requeue_false"), 1)
	}
}

// get compares the messages that a queue gives out. Dead letters of different queues may overtake each other.
func (w *policyWalk) get(name, mode string, count int) {
	var bodies [2][]string
	request := object{"count": count, "ackmode": mode, "encoding": "auto"}
	for i, answer := range w.both("POST", "queues/VHOST/"+name+"/get", request) {
		var messages []struct {
			Payload    string
			Properties any // RabbitMQ writes empty ones as a list
		}
		testkit.Must(w.t, json.Unmarshal(answer, &messages))
		for _, m := range messages {
			properties, _ := m.Properties.(object)
			headers, _ := properties["headers"].(object)
			bodies[i] = append(bodies[i], fmt.Sprint(m.Payload, " ", headers["x-first-death-reason"]))
		}
		if name == "dead" {
			slices.Sort(bodies[i])
		}
	}
	if !slices.Equal(bodies[0], bodies[1]) {
		w.fail("the messages of "+name, bodies[0], bodies[1])
	}
}

// settle waits until the queues have the same policies and lengths on both sides.
func (w *policyWalk) settle() {
	var states [2]string
	for began := time.Now(); time.Since(began) < patience/4; time.Sleep(20 * time.Millisecond) {
		states = [2]string{w.state(w.addrs[0]), w.state(w.addrs[1])}
		if states[0] == states[1] {
			return
		}
	}
	w.fail("the queues", states[0], states[1])
}

func (w *policyWalk) state(addr string) (text string) {
	var queues []struct {
		Name, Type string
		Policy     string
		Operator   string `json:"operator_policy"`
		Definition any    `json:"effective_policy_definition"`
		Ready      int    `json:"messages_ready"`
		Unacked    int    `json:"messages_unacknowledged"`
	}
	_, answer := w.send(addr, "GET", "queues/VHOST?disable_stats=true&enable_queue_totals=true", nil)
	testkit.Must(w.t, json.Unmarshal(answer, &queues))
	for _, q := range queues {
		if q.Type == "stream" { // Balsa reports only the total.
			q.Ready = 0
		}
		if q.Type != "quorum" { // RabbitMQ reports these only among its statistics, which lag by seconds.
			q.Operator, q.Definition = "", nil
		}
		definition, _ := q.Definition.(object) // RabbitMQ writes an empty one as a list, or omits it.
		text += fmt.Sprintf("\n%s: %s %s %v, %d ready, %d unacknowledged",
			q.Name, cmp.Or(q.Policy, "-"), cmp.Or(q.Operator, "-"), definition, q.Ready, q.Unacked)
	}
	return text
}

// both sends a request to both sides, and compares whether they accept it.
func (w *policyWalk) both(method, path string, body object) (answers [2][]byte) {
	w.steps = append(w.steps, fmt.Sprint(method, " ", path, " ", body))
	var statuses [2]int
	for i, addr := range w.addrs {
		statuses[i], answers[i] = w.send(addr, method, path, body)
	}
	if statuses[0]/100 != statuses[1]/100 {
		w.fail("the answer",
			fmt.Sprintf("%d %s", statuses[0], answers[0]), fmt.Sprintf("%d %s", statuses[1], answers[1]))
	}
	return answers
}

func (w *policyWalk) send(addr, method, path string, body object) (status int, answer []byte) {
	content, err := json.Marshal(body)
	testkit.Must(w.t, err)
	address := "http://" + addr + "/api/" + strings.Replace(path, "VHOST", w.vhost, 1)
	r, err := http.NewRequestWithContext(w.t.Context(), method, address, bytes.NewReader(content))
	testkit.Must(w.t, err)
	r.SetBasicAuth("guest", "guest")
	r.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(r)
	testkit.Must(w.t, err)
	defer response.Body.Close()
	var read bytes.Buffer
	_, err = read.ReadFrom(response.Body)
	testkit.Must(w.t, err)
	return response.StatusCode, read.Bytes()
}

func (w *policyWalk) fail(what string, rabbit, own any) {
	w.t.Helper()
	w.t.Fatalf("after these steps:\n%s\n%s in Balsa: %v\nwant as in RabbitMQ: %v",
		strings.Join(w.steps, "\n"), what, own, rabbit)
}
