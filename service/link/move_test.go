package link_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Balsa has RabbitMQ's management API, so it can stand for the source here. Package parity moves a real RabbitMQ.

const movePath = " /api/moves/old"

// source returns the body of a request that moves this site, with further fields.
func (s site) source(fields string) string {
	return fmt.Sprintf(`{"from": "amqp://guest:guest@%s", "management": "http://%s"%s}`,
		s.Address, s.HTTPAddress(), fields)
}

func (s site) move() (m api.Move) {
	s.t.Helper()
	testkit.Must(s.t, json.Unmarshal([]byte(s.must("GET"+movePath, "")), &m))
	return m
}

// awaitMove waits until the status, with the states of the queues in their order, contains a text.
func (s site) awaitMove(says string) (m api.Move) {
	s.t.Helper()
	testkit.UntilOK(s.t, "the move says "+says, func() error {
		m = s.move()
		text := m.State + ":"
		for _, q := range m.Queues {
			text += " " + q.Name + "=" + q.State
		}
		if text += ". " + strings.Join(m.Waiting, " "); !strings.Contains(text, says) {
			return fmt.Errorf("it says %s", text)
		}
		return nil
	})
	return m
}

func TestMoveKeepsMessagesAsTheyAreAndCanBeUndone(t *testing.T) {
	t.Parallel()
	old, here := start(t), start(t)
	old.bind("orders", "packing", "eu.*")
	old.bind("orders", "billing", "#")
	old.must("PUT /api/policies/VHOST/long", `{"pattern": "^packing", "definition": {"max-length": 5000}}`)
	sent := amqp.Publishing{Body: []byte("0"), MessageId: "m", Priority: 3, Headers: amqp.Table{"CC": []any{"eu.x"}}}
	old.send("orders", "eu.de", append([]amqp.Publishing{sent}, numbered(1, 3000)...)...)

	// A check changes nothing, and a repeated request moves nothing twice.
	here.refuses("POST"+movePath+"/check", old.source(""), http.StatusOK, `"queues":2,"messages":6000`)
	here.refuses("GET /api/queues/VHOST/packing", "", http.StatusNotFound, "")
	for range 2 {
		here.must("PUT"+movePath, old.source(""))
	}
	here.must("GET /api/policies/VHOST/long", "")
	here.awaitMove("complete: billing=moved packing=moved")
	here.awaitReady("billing", 3000)
	got := here.expect("packing", 0, 3000)[0]
	text := fmt.Sprint(got.Exchange, got.RoutingKey, got.MessageId, got.Priority, got.Headers)
	if text != "orderseu.dem3 map[CC:[eu.x]]" {
		t.Errorf("the first message has arrived with %s", text)
	}

	// Nothing moves during a pause, and a message that arrives late takes the verdict back.
	here.must("POST"+movePath+"/pause", "")
	old.send("", "packing", numbered(0, 5)...)
	here.awaitMove("paused: billing=paused packing=paused")
	old.awaitReady("packing", 5)
	here.must("POST"+movePath+"/resume", "")
	here.awaitReady("packing", 5)

	// A queue that is no longer selected moves back too.
	here.must("PUT"+movePath, old.source(`, "exclude_queues": "billing"`))
	here.awaitMove("complete: packing=moved.")
	here.must("POST"+movePath+"/back", "")
	old.expect("billing", 0, 3000)
	old.expect("packing", 0, 5)
	here.awaitMove("complete")
	here.must("DELETE"+movePath, "")
	here.awaitNoLinks()
	here.refuses("GET"+movePath, "", http.StatusNotFound, "")
}

func TestRuleK7MoveTakesNothingThatTheSourceStillNeeds(t *testing.T) {
	t.Parallel()
	old, here := start(t), start(t)
	old.fill("jobs", 10)
	old.declare("brief", `"x-expires": 3000`)
	old.must("PUT /api/queues/VHOST/private", `{"durable": true, "auto_delete": true}`)
	old.send("", "private", numbered(0, 3)...)
	worker, stop := old.channel()
	testkit.Must(t, worker.Qos(1, 0, false))
	for _, queue := range []string{"jobs", "brief"} {
		_, err := worker.Consume(queue, "", false, false, false, false, nil)
		testkit.Must(t, err)
	}

	here.must("PUT"+movePath, old.source(""))
	m := here.awaitMove("brief=waiting jobs=waiting private=not moved")
	if len(m.Clients) != 1 || !slices.Equal(m.Queues[1].Consumers, []string{m.Clients[0].Name}) {
		t.Errorf("the clients are %+v, and the consumers of jobs %q", m.Clients, m.Queues[1].Consumers)
	}
	old.awaitReady("jobs", 9)

	// The messages follow the first consumer. The one that the old worker holds keeps the queue from being moved.
	here.expect("jobs", 1, 10)
	if m := here.move(); m.Queues[1].State == api.QueueMoved {
		t.Errorf("jobs is moved, although the source has an unacknowledged message: %+v", m.Queues[1])
	}
	old.send("", "brief", numbered(0, 2)...)
	stop()
	here.awaitMove("moving: brief=moved jobs=moved private=not moved. 1 queue with messages that the mirror does not")
	here.expect("jobs", 0, 1)
	here.expect("brief", 0, 2) // It was unused for longer than its x-expires.
	old.awaitReady("private", 3)
}

func TestRuleK8MoveIsCompleteOnlyOnEvidence(t *testing.T) {
	t.Parallel()
	old, here := start(t), start(t)
	old.fill("jobs", 1)
	_, leave := old.channel()
	here.must("PUT"+movePath, old.source(""))
	here.awaitMove("moving: jobs=moved. 1 client still connected")
	leave()
	here.awaitMove("complete")

	old.fill("new", 1)
	here.awaitMove("moving: jobs=moved new=not moved")
	here.must("PUT"+movePath, old.source(""))
	here.awaitMove("complete: jobs=moved new=moved")

	old.Stop()
	if m := here.awaitMove("does not tell"); m.State == api.MoveComplete {
		t.Errorf("the move is complete without its source: %+v", m)
	}
}

func TestMoveCopiesAStreamOnce(t *testing.T) {
	t.Parallel()
	old, here := start(t), start(t)
	old.declare("events", `"x-queue-type": "stream"`)
	old.send("", "events", numbered(0, 100)...)

	// The position outlasts the move.
	for _, total := range []int{100, 150} {
		here.must("PUT"+movePath, old.source(""))
		here.awaitMove("complete: events=moved")
		here.awaitReady("events", total)
		old.awaitReady("events", total)
		here.must("DELETE"+movePath, "")
		old.send("", "events", numbered(total, total+50)...)
	}
}

func TestMoveRefusesAWrongSource(t *testing.T) {
	t.Parallel()
	old, other, here := startClosed(t), start(t), start(t)
	old.fill("jobs", 1)
	request := func(from, management, more string) string {
		return fmt.Sprintf(`{"from": "amqp://%s", "management": "http://%s"%s}`, from, management, more)
	}
	root, httpAt := "root:secret@"+old.Address, old.HTTPAddress()

	for says, body := range map[string]string{
		"check the password":     request("root:wrong@"+old.Address, httpAt, ""),
		"has the form":           request(old.Address, httpAt, ""),
		"names a virtual host":   request(root+"/shop", httpAt, ""),
		"check its URL":          request(root, old.Address, ""),
		"belongs to the cluster": request("root:secret@"+other.Address, httpAt, ""),
		"no virtual host 'shop'": request(root, httpAt, `, "from_vhost": "shop"`),
		"needs from-vhost":       request(root, httpAt, `, "into_vhost": "shop"`),
		"none of its queues":     request(root, httpAt, `, "queues": "job"`),
		"give the password":      request("root:(hidden)@"+old.Address, httpAt, ""),
		"unknown field":          request(root, httpAt, `, "queue": "jobs"`),
		"moved into itself":      here.source(""),
	} {
		here.refuses("PUT"+movePath, body, http.StatusBadRequest, says)
	}
	here.refuses("GET /api/moves", "", http.StatusOK, "[]")
	old.awaitReady("jobs", 1)
}

func TestTeamMovesIntoItsOwnVHost(t *testing.T) {
	t.Parallel()
	old, root := start(t), startClosed(t)
	old.bind("orders", "jobs", "#")
	old.send("orders", "a", numbered(0, 3)...)
	old.must("PUT /api/policies/VHOST/long", `{"pattern": ".", "definition": {"max-length": 5000}}`)
	old.must("PUT /api/users/stranger", `{"password": "secret", "tags": "administrator"}`)
	old.in("other").fill("secret", 1)
	team := root.in("shop").hire("@shop@ann", "administrator")

	// Both of the source's addresses must be allowed.
	allow := func(addresses ...string) {
		list, _ := json.Marshal(addresses)
		root.must("PUT /api/parameters/link-hosts/shop/allowed", `{"value": `+string(list)+`}`)
	}
	allow(old.Address)
	team.refuses("PUT"+movePath, old.source(""), http.StatusForbidden, old.HTTPAddress())
	allow(old.Address, old.HTTPAddress())
	team.refuses("PUT"+movePath, old.source(`, "into_vhost": "other"`), http.StatusForbidden, "its own vhost")

	team.refuses("PUT"+movePath, old.source(""), http.StatusOK, `"not_taken":null`)
	team.awaitMove("complete: jobs=moved")
	team.must("GET /api/policies/VHOST/long", "")
	team.refuses("GET /api/queues/VHOST/jobs?columns=messages", "", http.StatusOK, `"messages":3`)
	root.refuses("GET /api/users/stranger", "", http.StatusNotFound, "")
	root.refuses("GET /api/vhosts/other", "", http.StatusNotFound, "")
	root.refuses("GET /api/moves", "", http.StatusOK, "[]")
	if export := root.must("GET /api/definitions", ""); strings.Contains(export, `"move`) {
		t.Errorf("the definitions have the move: %s", export)
	}
}
