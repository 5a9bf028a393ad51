package queues

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func halfMessage(id string) amqp.Publishing {
	return amqp.Publishing{Body: []byte(id), Headers: amqp.Table{"balsa-half-id": id}}
}

func decision(id string, commit bool) amqp.Publishing {
	return amqp.Publishing{Headers: amqp.Table{"balsa-half-id": id, "balsa-half-decision": map[bool]string{true: "commit", false: "rollback"}[commit]}}
}

func recordText(r *kgo.Record) string {
	text := fmt.Sprintf("%q=%q", r.Key, r.Value)
	if r.Value == nil {
		text = fmt.Sprintf("%q=null", r.Key)
	}
	for _, h := range r.Headers {
		text += fmt.Sprintf(" %s:%q", h.Key, h.Value)
	}
	return text
}

func withHeaders(topic, key string, value []byte, headers ...string) *kgo.Record {
	r := &kgo.Record{Topic: topic, Key: []byte(key), Value: value}
	for pair := range slices.Chunk(headers, 2) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
	}
	return r
}

// A Kafka client sends half messages, reads the questions and answers them. The target gets the records as they were written.
func TestHalfMessagesOfKafkaClients(t *testing.T) {
	t.Parallel()
	producer, c := kafka(t), connect(t)
	target, checks := c.queue(amqp.Table{"x-queue-type": "stream"}), c.queue(amqp.Table{"x-queue-type": "stream"})
	q := c.queue(amqp.Table{"x-forward-exchange": "", "x-forward-routing-key": target, "x-half-check": checks, "x-half-check-after": 1})
	c.atEnd(func(ch *amqp.Channel) error { _, err := ch.QueueDelete("%DLQ%"+q, false, false, false); return err })
	testkit.Must(t, producer.ProduceSync(t.Context(),
		withHeaders(q, "no", []byte("x"), "balsa-half-id", "1"),
		withHeaders(q, "gone", nil, "balsa-half-id", "2", "binary", "\xff"),
	).FirstErr())
	var asked []string
	for _, r := range readTopic(t, checks, 2)[:2] {
		asked = append(asked, recordText(r))
	}
	slices.Sort(asked)
	if want := []string{
		`"gone"=null balsa-half-id:"2" binary:"\xff" balsa-half-question:"1"`, `"no"="x" balsa-half-id:"1" balsa-half-question:"1"`,
	}; !slices.Equal(asked, want) {
		t.Errorf("the questions are %q", asked)
	}
	testkit.Must(t, producer.ProduceSync(t.Context(),
		withHeaders(q, "", nil, "balsa-half-id", "1", "balsa-half-decision", "rollback"),
		withHeaders(q, "", nil, "balsa-half-id", "2", "balsa-half-decision", "commit"),
	).FirstErr())
	if got := recordText(readTopic(t, target, 1)[0]); got != `"gone"=null balsa-half-id:"2" binary:"\xff"` {
		t.Errorf("the target has %s", got)
	}

	// No gateway refuses a record without the header. It becomes a dead letter.
	dead := "%DLQ%" + q
	_, err := c.QueueDeclare(dead, true, false, false, false, nil)
	testkit.Must(t, err)
	testkit.Must(t, producer.ProduceSync(t.Context(), withHeaders(q, "", []byte("nameless"))).FirstErr())
	c.comes(dead, "nameless")
}

// A delayed message reaches a topic at its time, in the partition of its key. AMQP clients publish to the topic itself, Kafka clients to a queue
// that forwards.
func TestDelayedMessagesForTopics(t *testing.T) {
	t.Parallel()
	producer, c := kafka(t), connect(t)
	topic, x := c.queue(amqp.Table{"x-queue-type": "stream", "x-partitions": 5}), c.exchange("fanout", nil)
	c.atEnd(func(ch *amqp.Channel) error {
		_, err := ch.QueueDelete("%DELAY%"+topic, false, false, false)
		return err
	})
	c.bind(topic, "", x, nil)
	later := c.queue(amqp.Table{"x-forward-exchange": "", "x-forward-routing-key": topic})
	began := time.Now()
	c.publish(x, "customer-7", amqp.Publishing{Body: []byte("never"), Headers: amqp.Table{"balsa-delay": 3_600_000}},
		amqp.Publishing{Body: []byte("amqp"), Headers: amqp.Table{"balsa-delay": 700}})
	testkit.Must(t, producer.ProduceSync(t.Context(), withHeaders(later, "customer-7", []byte("kafka"), "balsa-delay", "700"),
		withHeaders(topic, "customer-7", []byte("at once"))).FirstErr())
	records := readTopic(t, topic, 3)
	var values []string
	for _, r := range records {
		values = append(values, string(r.Value))
		if r.Partition != records[0].Partition || string(r.Key) != "customer-7" {
			t.Errorf("%s is in partition %d, not in %d", recordText(r), r.Partition, records[0].Partition)
		}
		if after := r.Timestamp.Sub(began); string(r.Value) != "at once" && after < 690*time.Millisecond { // clocks count whole ms
			t.Errorf("%s came after %v", r.Value, after)
		}
	}
	if slices.Sort(values); strings.Join(values, ",") != "amqp,at once,kafka" {
		t.Error(values)
	}
}

// The sender, the leader of the half queue, or both die. At that moment there is a transaction at each step. A message reaches the target if and
// only if its transaction was committed in the sender's database.
//
// This test is not parallel: the others use the same brokers.
func TestHalfMessagesWhileSenderAndLeaderDie(t *testing.T) {
	differs(t, "it has no half messages")
	for _, victims := range []string{"sender", "leader", "sender and leader"} {
		t.Run(victims, func(t *testing.T) { halfMessagesSurvive(t, victims) })
	}
}

func halfMessagesSurvive(t *testing.T, victims string) {
	c := connect(t)
	target, checks := c.queue(nil), c.queue(nil)
	q := c.queue(amqp.Table{
		"x-forward-exchange": "", "x-forward-routing-key": target, "x-half-check": checks,
		"x-half-check-after": 200, "x-half-check-interval": 200, "x-half-check-limit": 1000,
	})
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	leader, other := leaderOf(t, q)
	way := newProxy(t, url(other))
	sender := connectTo(t, "amqp://guest:guest@"+way.listener.Addr().String())
	testkit.Must(t, sender.Confirm(false))
	unconfirmed := func(m amqp.Publishing) { testkit.Must(t, sender.PublishWithContext(ctx, "", q, false, false, m)) }

	committed := map[string]bool{} // the sender's database
	for i := range 20 {
		id := func(step string) string { return step + "-" + strconv.Itoa(i) }
		commit := i%2 == 0
		for _, step := range []string{"asked", "stored", "decided", "told", "telling"} {
			sender.publish("", q, halfMessage(id(step)))
			committed[id(step)] = commit && step != "stored"
		}
		sender.publish("", q, decision(id("told"), commit))
	}
	for questions := sender.consume(checks, false); ; { // the sender gets a question, and does not answer it
		if strings.HasPrefix(string(next(t, "a question", questions).Body), "asked") {
			break
		}
	}
	testkit.Must(t, sender.Cancel("c", false))
	for i := range 20 {
		unconfirmed(decision("telling-"+strconv.Itoa(i), i%2 == 0))
		unconfirmed(halfMessage("sending-" + strconv.Itoa(i)))
	}
	if strings.Contains(victims, "leader") {
		testkit.Must(t, leader.Kill())
		defer restart(t, leader)
	}
	if strings.Contains(victims, "sender") {
		way.kill()
		sender = connectTo(t, url(other))
	}

	// The sender answers from its database until nothing waits any more.
	questions := sender.consume(checks, true)
	testkit.Must(t, harness.Until(ctx, time.Millisecond, "every half message is decided", func() error {
		for more := true; more; {
			select {
			case d := <-questions:
				unconfirmed(decision(string(d.Body), committed[string(d.Body)]))
			case <-time.After(50 * time.Millisecond):
				more = false
			}
		}
		return settled(ctx, other, q)
	}))
	visible := map[string]bool{}
	for id := range strings.FieldsSeq(connectTo(t, url(other)).drain(target)) {
		visible[id] = true
	}
	maps.DeleteFunc(committed, func(_ string, commit bool) bool { return !commit })
	if !maps.Equal(visible, committed) {
		t.Errorf("visible: %v\ncommitted: %v", slices.Sorted(maps.Keys(visible)), slices.Sorted(maps.Keys(committed)))
	}
}

// settled returns an error unless the leader of a queue reports that it has had messages, and has none now.
func settled(ctx context.Context, n *harness.Node, queue string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTPAddr+"/api/queues/%2F/"+queue, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var q struct {
		Messages int
		Stats    struct{ Publish int } `json:"message_stats"`
	}
	if err := json.NewDecoder(response.Body).Decode(&q); err != nil || q.Messages > 0 || q.Stats.Publish == 0 {
		return fmt.Errorf("%+v, %w", q, err)
	}
	return nil
}
