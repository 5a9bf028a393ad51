//go:build integration

package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// tenant is the owner of a virtual host, or of the Kafka topics with a prefix.
type tenant struct {
	user, vhost string
	prefix      string   // set for a Kafka team, whose virtual host is /
	names       []string // of its queues and exchanges, or of its topics
	imported    bool     // it has a permission of RabbitMQ instead of an ACL
}

// steps returns the steps that set the tenant up. The first one creates its user and its virtual host.
func (n tenant) steps() []func(*teams) {
	steps := []func(*teams){
		func(w *teams) {
			w.createUser(n.user)
			w.must(teamPassword, "user", "secret", n.user, "--secret-file", "-")
			w.must("", "acl", "allow", n.user, "read", "--group", "readers")
			if n.vhost != "/" {
				w.must("", "vhost", "create", n.vhost)
			}
		},
		func(w *teams) {
			switch {
			case n.prefix != "":
				w.must("", "acl", "allow", n.user, "all", "--prefix", "--topic", n.prefix)
			case n.imported:
				w.permit(n.user, n.vhost, ".*", ".*", ".*")
			default:
				w.must("", "acl", "allow", n.user, "all", "--vhost", n.vhost)
			}
		},
	}
	for _, name := range n.names {
		steps = append(steps, func(w *teams) {
			if n.prefix != "" {
				w.fillTopic(name)
			} else {
				w.fillQueue(n.vhost, name)
			}
		})
	}
	return steps
}

// Two tenants have the same and confusable names. Whatever protocol the first one uses, it gets the same answers as in
// a cluster without the second one.
func TestVirtualHostsAreWalls(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(seed(t), 0))
	for _, pair := range [][2]tenant{
		{{vhost: "/", names: []string{"a.b", "a.orders"}}, {vhost: "a", names: []string{"b"}}},
		{{vhost: "shop", names: []string{"staging.orders"}}, {vhost: "shop.staging"}},
		{{vhost: "pay eu"}, {vhost: "pay-eu"}},
		{{vhost: "/", prefix: "shop.", names: []string{"shop.x"}}, {vhost: "shop"}},
		{{vhost: "/", prefix: "ledger", names: []string{"ledger"}}, {vhost: "/"}},
	} {
		for i := range pair {
			n := &pair[i]
			n.user = fmt.Sprint("team", i)
			n.imported = n.vhost == "/" || random.IntN(2) == 0
			if n.prefix == "" {
				n.names = append(n.names, "orders", "%DLQ%orders")
			}
		}
		order := rand.New(rand.NewPCG(random.Uint64(), 0))
		t.Run(pair[0].vhost+pair[0].prefix+" and "+pair[1].vhost, func(t *testing.T) { compareTenants(t, pair, order) })
	}
}

func compareTenants(t *testing.T, pair [2]tenant, random *rand.Rand) {
	// The order decides which of two resources gets the Kafka name that both want.
	shared := startTeams(t, "")
	first, second := pair[0].steps(), pair[1].steps()
	steps := slices.Concat(first[1:], second[1:])
	random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	for _, step := range slices.Concat(first[:1], second[:1], steps) {
		step(shared)
	}
	shared.registerSchemas()

	for i, n := range pair {
		alone := startTeams(t, "")
		for _, step := range n.steps() {
			step(alone)
		}
		alone.registerSchemas()

		want, got := alone.answersTo(n, pair[1-i]), shared.answersTo(n, pair[1-i])
		if len(want["Kafka reads"]) == 0 {
			t.Errorf("%+v cannot read its own messages", n)
		}
		for _, question := range slices.Sorted(maps.Keys(want)) {
			if !slices.Equal(got[question], want[question]) {
				t.Errorf("%+v beside %+v: %s: got %q, want %q", n, pair[1-i], question, got[question], want[question])
			}
		}
		testkit.Must(t, alone.node.Kill())
	}
}

// registerSchemas gives each topic a schema that contains its label.
func (w *teams) registerSchemas() {
	for topic, label := range w.labelsByTopic("") {
		schema := fmt.Sprintf(`{"type": "record", "name": "R", "doc": %q, "fields": []}`, label)
		w.must(schema, "schema", "register", topic+"-value")
	}
}

// answersTo asks every protocol as the user of n. Kafka names depend on which are free, so labels stand for them.
func (w *teams) answersTo(n, other tenant) map[string][]string {
	answers := map[string][]string{}
	note := func(question string, answer ...string) {
		answers[question] = append(answers[question], answer...)
		slices.Sort(answers[question])
	}

	labels := w.labelsByTopic("")
	note("Kafka reads", slices.Collect(maps.Values(w.labelsByTopic(n.user)))...)
	for _, topic := range w.topics(n.user) {
		note("Kafka lists", labels[topic])
	}
	subjects, _ := w.as(n.user, "", "schema", "list")
	note("the registry lists")
	for word := range strings.FieldsSeq(subjects) {
		if topic, ok := strings.CutSuffix(word, "-value"); ok {
			note("the registry lists", labels[topic])
		}
	}

	rocket := rocketmqtest.Dial(w.T, w.node.GatewayAddr)
	defer rocket.Close()
	rocket.Sign(n.user, teamPassword)
	note("RocketMQ reads")
	for _, name := range []string{"orders", "%DLQ%orders", "ledger"} {
		fields := rocketmqtest.PullFields("readers", name, 0, 0, rocketmq.Int("sysFlag", 0))
		if found := labelPattern.Find(rocket.Do(rocketmq.PullMessage, nil, fields...).Body); found != nil {
			note("RocketMQ reads", string(found))
		}
	}

	// A refusal and a missing resource are the same answer: in both cases, the user gets nothing.
	names := slices.Concat(n.names, other.names)
	if other.prefix != "" {
		names = append(names, "x") // the stream under which the virtual host shop sees the topic shop.x
	}
	for _, vhost := range slices.Compact([]string{n.vhost, other.vhost, "/"}) {
		for _, kind := range []string{"queue", "exchange"} {
			note("the management API lists each "+kind+" in "+vhost, w.listed(n.user, kind, vhost)...)
		}
		for _, name := range names {
			body, _ := w.get(n.user, vhost, name)
			note("AMQP 0-9-1 reads "+label(vhost, name), body)
			note("AMQP 1.0 attaches to "+label(vhost, name), fmt.Sprint(w.attaches(n.user, vhost, name)))
			err := w.channel(n.user, vhost, func(ch *rabbit.Channel) error {
				return ch.ExchangeDeclarePassive(name, "fanout", true, false, false, false, nil)
			})
			note("AMQP 0-9-1 finds the exchange "+label(vhost, name), fmt.Sprint(err == nil))
		}
	}

	// The usual retry queue can dead-letter to any queue of its virtual host.
	err := w.channel(n.user, n.vhost, func(ch *rabbit.Channel) error {
		_, declared := ch.QueueDeclare("retry", true, false, false, false, rabbit.Table{"x-dead-letter-exchange": ""})
		_, deleted := ch.QueueDelete("retry", false, false, false)
		return errors.Join(declared, deleted)
	})
	note("declaring a retry queue succeeds", fmt.Sprint(err == nil))
	return answers
}

// listed returns the names of the queues or exchanges that a user sees, without the default exchange.
func (w *teams) listed(user, kind, vhost string) (names []string) {
	args := []string{kind, "list", "--vhost", vhost, "-o", "json"}
	if kind == "queue" {
		args = append(args, "--streams")
	}
	out, err := w.as(user, "", args...)
	if err != nil {
		return nil
	}
	var rows []struct{ Name string }
	testkit.Must(w.T, json.Unmarshal([]byte(out), &rows))
	for _, row := range rows {
		if row.Name != "" {
			names = append(names, row.Name)
		}
	}
	return names
}

// attaches reports whether an AMQP 1.0 client can attach a receiver to a queue or stream.
func (w *teams) attaches(user, vhost, name string) bool {
	c, err := amqp10test.Dial(w.logins(), amqp10test.Options{User: user, Password: teamPassword, VHost: vhost})
	if err != nil {
		return false
	}
	defer c.Close()
	_, err = c.Receiver(amqp10.QueueAddress(name))
	return err == nil
}
