package clitest

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
)

func (s *aclStage) want(what string, got, want error) {
	s.t.Helper()
	if !errors.Is(got, want) {
		s.t.Errorf("%s: %v, want %v", what, got, want)
	}
}

// amqpRecord is a record as a Kafka client can write it to pass for an AMQP message.
func amqpRecord(key, user string, size int) kmsg.Record {
	header := append([]byte{1, 0, byte(len(key))}, key...)
	return kmsg.Record{Value: make([]byte, size), Headers: []kmsg.Header{{Key: "amqp", Value: (&wire.Properties{UserID: user}).Append(header)}}}
}

func TestNoRouteLeadsToADeniedTopic(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("topic create payments -p 1")
	s.check(s.api("root", http.MethodPut, aclJSON{"type": "direct"}, "exchanges", "/", "bank"))
	s.check(s.api("root", http.MethodPost, aclJSON{"routing_key": "pay"}, "bindings", "/", "e", "bank", "q", "payments"))
	s.check(s.declare("root", "/", "work", amqp.Table{"x-dead-letter-exchange": "bank"}))
	s.check(s.api("root", http.MethodPost, aclJSON{}, "bindings", "/", "e", "amq.fanout", "q", "work"))
	s.setRules(false, "acl allow alice all --topic * --vhost *", "acl allow alice create,delete --cluster",
		"acl deny alice all --topic payments")

	for what, arguments := range map[string]amqp.Table{
		"dead letters by name":           {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "payments"},
		"dead letters to any queue":      {"x-dead-letter-exchange": ""},
		"dead letters to its exchange":   {"x-dead-letter-exchange": "bank"},
		"dead letters with its key":      {"x-dead-letter-exchange": "bank", "x-dead-letter-routing-key": "pay"},
		"forwarding":                     {"x-forward-exchange": "", "x-forward-routing-key": "payments"},
		"forwarding through an exchange": {"x-forward-exchange": "bank"},
		"checks of half messages":        {"x-forward-exchange": "amq.direct", "x-half-check": "payments"},
	} {
		s.want("AMQP, "+what, s.declare("alice", "/", "mine", arguments), errRefused)
		body := aclJSON{"arguments": aclJSON(arguments)}
		s.want("AMQP 1.0, "+what, s.manage("alice", "/", http.MethodPut, "/queues/mine", body), errRefused)
		s.want("/api, "+what, s.api("alice", http.MethodPut, aclJSON{"arguments": arguments}, "queues", "/", "mine"), errRefused)
	}
	other := amqp.Table{"x-dead-letter-exchange": "bank", "x-dead-letter-routing-key": "other"}
	s.want("dead letters with another key", s.api("alice", http.MethodPut, aclJSON{"arguments": other}, "queues", "/", "mine"), nil)
	alternate := aclJSON{"type": "direct", "arguments": aclJSON{"alternate-exchange": "bank"}}
	s.want("an alternate exchange", s.api("alice", http.MethodPut, alternate, "exchanges", "/", "x"), errRefused)
	s.want("a binding to its exchange", s.api("alice", http.MethodPost, nil, "bindings", "/", "e", "amq.direct", "e", "bank"), errRefused)
	s.want("deleting with Delete on the cluster", s.api("alice", http.MethodDelete, nil, "queues", "/", "payments"), errRefused)

	s.want("AMQP 1.0, alternate exchange", s.manage("alice", "/", http.MethodPut, "/exchanges/x", alternate), errRefused)
	for kind, name := range map[string]string{"destination_exchange": "bank", "destination_queue": "payments"} {
		binding := aclJSON{"source": "amq.direct", kind: name}
		s.want("AMQP 1.0, a binding to "+name, s.manage("alice", "/", http.MethodPost, "/bindings", binding), errRefused)
	}
	s.want("x-cc with its name", s.transfer("alice", "/", "mine", ccAnnotation("payments")), errRefused)
	for key, want := range map[string]error{"pay": errRefused, "other": amqp10test.ErrReleased} {
		s.want("a target with "+key, s.transfer("alice", "/", "/exchanges/bank/"+key), want)
		s.want("x-cc "+key, s.transfer("alice", "/", "/exchanges/bank/x", ccAnnotation(key)), want)
	}
	s.want("the second address of an anonymous link", s.session("alice", "/", func(c *amqp10test.Client) error {
		link, err := c.Sender("")
		s.check(err)
		s.check(link.Send(append(amqp10test.To("mine"), amqp10test.Data(nil)...)))
		return link.Send(append(amqp10test.To("payments"), amqp10test.Data(nil)...))
	}), errRefused)

	for key, want := range map[string]error{"pay": errRefused, "other": nil} {
		s.want("publishing with "+key, s.publish("alice", "/", "bank", key, amqp.Publishing{}), want)
		s.want("CC "+key, s.publish("alice", "/", "bank", "x", amqp.Publishing{Headers: amqp.Table{"CC": []any{key}}}), want)
		s.want("a future dead letter with "+key, s.publish("alice", "/", "amq.fanout", key, amqp.Publishing{}), want)
		s.want("a record with the routing key "+key, s.produce("alice", "work", amqpRecord(key, "", 1), false), want)
	}
	s.must("acl explain alice write exchange:bank --routing-key pay", "may not write", "the message can reach payments")
	s.want("a plain record", s.produce("alice", "work", kmsg.Record{}, false), nil)
}

func TestDefaultExchangeGrantsOnlyByARule(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("topic create payments -p 1")
	s.check(s.declare("root", "/", "jobs", nil))
	const forBob = "acl allow bob all --topic payments --queue jobs"
	for _, c := range []struct {
		rule string
		want error
	}{
		{forBob, errRefused},
		{"acl allow alice write --exchange a --prefix", errRefused},
		{"acl allow alice write --topic amq.default", errRefused},
		{"acl allow alice write --exchange amq.default", nil},
		{"acl allow alice write --exchange amq. --prefix", nil},
	} {
		s.setRules(true, forBob, c.rule)
		s.want(c.rule, s.publish("alice", "/", "", "jobs", amqp.Publishing{}), c.want)
		s.want("AMQP 1.0 with "+c.rule, s.transfer("alice", "/", "jobs"), c.want)
		s.want("Kafka with "+c.rule, s.produce("alice", "jobs", kmsg.Record{}, false), errRefused)
		s.want("a topic with "+c.rule, s.publish("alice", "/", "", "payments", amqp.Publishing{}), errRefused)
	}
	s.must("acl explain alice write jobs", "may not write", "AMQP clients may still publish")
	s.setRules(true, forBob, "acl deny bob write --exchange amq.default")
	s.want("a denied default exchange", s.publish("bob", "/", "", "payments", amqp.Publishing{}), errRefused)

	s.check(s.publish("root", "/", "", "payments", amqp.Publishing{Headers: amqp.Table{"balsa-delay": int64(3_600_000)}}))
	s.want("the delayed messages of a topic with rules", s.api("alice", http.MethodGet, nil, "queues", "/", "%DELAY%payments", "find"), errRefused)
	toPayments := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "payments"}
	s.want("dead letters to a topic with rules", s.declare("alice", "/", "mine", toPayments), errRefused)
}

func TestNamesGiveNoPermission(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("topic create payments -p 1")
	s.setRules(false, "acl allow alice create --cluster", "acl allow alice read --topic alice. --prefix",
		"acl allow bob describe --queue unrelated") // without any permission, bob could not connect
	create := func(user, topic, queue string) error {
		configs := map[string]*string{meta.QueueConfig: new(`{"durable":true,"name":"` + queue + `"}`)}
		t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}
		for name, value := range (&meta.Queue{}).TopicConfigs() {
			configs[name] = &value
		}
		for name, value := range configs {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
		}
		req := kmsg.NewPtrCreateTopicsRequest()
		req.TimeoutMillis, req.Topics = 120_000, []kmsg.CreateTopicsRequestTopic{t}
		return kafkaError(s.ask(user, req).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	}
	s.want("a queue that shadows a topic", create("root", "copy", "payments"), kerr.InvalidConfig)
	s.want("the queue of others in a topic with her prefix", create("alice", "alice.copy", "orders"), nil)
	s.must("acl explain alice read alice.copy", "may not read")
	s.want("a queue of her own", create("alice", "alice.topic", "alice.queue"), nil)

	for _, name := range []string{"amq.rabbitmq.reply-to", "amq.rabbitmq.reply-to-log", "amq.rabbitmq.reply-to.1.x"} {
		s.must("topic create " + name + " -p 1")
		s.want("deleting "+name, s.channel("bob", "/", func(ch *amqp.Channel) error {
			_, err := ch.QueueDelete(name, false, false, false)
			return err
		}), errRefused)
		s.want("CC to "+name, s.publish("bob", "/", "", "amq.rabbitmq.reply-to-log", amqp.Publishing{Headers: amqp.Table{"CC": []any{name}}}), errRefused)
	}
	s.want("waiting for replies", s.channel("bob", "/", func(ch *amqp.Channel) error {
		_, err := ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
		return err
	}), nil)

	long := strings.Repeat("q", meta.MaxQueueName) // the name of its derived queue is truncated, and ends in a hash
	s.check(s.declare("root", "/", long, amqp.Table{"x-queue-type": "stream"}))
	s.check(s.publish("root", "/", "", long, amqp.Publishing{Headers: amqp.Table{"balsa-delay": int64(3_600_000)}}))
	s.setRules(false, "acl allow * read --topic *", "acl deny alice read --queue "+long)
	s.must("acl explain alice read topic:"+s.topicOf("-DELAY-qqq"), "may not read")
	s.must("acl explain bob read topic:"+s.topicOf("-DELAY-qqq"), "may read")
}

func TestUserIDCannotBeForged(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.check(s.declare("root", "/", "q", nil))
	s.setRules(false, "acl allow alice write --queue q")
	for user, allowed := range map[string]bool{"": true, "alice": true, "bob": false} {
		body := aclJSON{"routing_key": "q", "payload": "x", "properties": aclJSON{"user_id": user}}
		if err := s.api("alice", http.MethodPost, body, "exchanges", "/", "amq.default", "publish"); (err == nil) != allowed {
			t.Errorf("/api with user_id %q: %v", user, err)
		}
		properties := amqp10test.Section(amqp10.DescribesProperties, []any{nil, []byte(user)})
		if err := s.transfer("alice", "/", "q", properties); (err == nil) != allowed {
			t.Errorf("AMQP 1.0 with user-id %q: %v", user, err)
		}
		want := map[bool]error{false: kerr.InvalidRecord}[allowed]
		s.want("Kafka with user_id "+user, s.produce("alice", "q", amqpRecord("q", user, 1), false), want)
		s.want("a large compressed record with user_id "+user, s.produce("alice", "q", amqpRecord("q", user, 4<<20), true), want)
	}
	s.want("a super user who mirrors a topic", s.produce("root", "q", amqpRecord("q", "bob", 1), false), nil)
}

func TestCommitChecksPermissionsAgain(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.check(s.declare("root", "/", "q", nil))
	s.setRules(false, "acl allow alice write --queue q")
	s.want("the commit", s.channel("alice", "/", func(ch *amqp.Channel) error {
		s.check(ch.Tx())
		s.check(ch.Publish("", "q", false, false, amqp.Publishing{}))
		s.check(ch.Qos(1, 0, false)) // the broker has accepted the message
		s.setRules(false)
		return ch.TxCommit()
	}), errRefused)
	s.check(s.channel("root", "/", func(ch *amqp.Channel) error {
		_, got, err := ch.Get("q", true)
		if got {
			t.Error("the message was published")
		}
		return err
	}))
}

func TestChangesLeaveAuditLines(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.setRules(false, "acl allow alice all --topic * --vhost *", "acl allow alice all --cluster")
	s.must("topic create by-kafka -p 1")
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis, req.Topics = 120_000, []kmsg.DeleteTopicsRequestTopic{{Topic: new("by-kafka")}, {Topic: new("missing")}}
	s.ask("alice", req)
	s.check(s.api("alice", http.MethodPut, nil, "vhosts", "app"))
	all := aclJSON{"configure": ".*", "write": ".*", "read": ".*"}
	s.check(s.api("root", http.MethodPut, all, "permissions", "app", "alice"))
	s.check(s.api("alice", http.MethodDelete, nil, "vhosts", "app"))
	s.check(s.api("root", http.MethodPut, aclJSON{}, "queues", "/", "jobs"))
	message := aclJSON{"routing_key": "jobs", "payload": "x"}
	s.check(s.api("root", http.MethodPost, message, "exchanges", "/", "amq.default", "publish"))
	for _, mode := range []string{"ack_requeue_true", "ack_requeue_false"} {
		get := aclJSON{"count": 1, "ackmode": mode, "encoding": "auto"}
		s.check(s.api("alice", http.MethodPost, get, "queues", "/", "jobs", "get"))
	}
	s.check(s.channel("alice", "/", func(ch *amqp.Channel) error {
		for range 2 {
			_, err := ch.QueueDeclare("by-amqp", true, false, false, false, nil)
			s.check(errors.Join(err, ch.ExchangeDeclare("x", "fanout", true, false, false, false, nil), ch.QueueBind("by-amqp", "k", "x", false, nil)))
		}
		_, purged := ch.QueuePurge("by-amqp", false)
		_, deleted := ch.QueueDelete("by-amqp", false, false, false)
		_, absent := ch.QueueDelete("missing", false, false, false)
		// A channel handles its next method only after the previous one has written its audit line.
		return errors.Join(purged, deleted, absent, ch.ExchangeDelete("x", false, false), ch.Qos(1, 0, false))
	}))
	log, err := s.fetch("root", http.MethodGet, "/v1/log", nil)
	s.check(err)
	const by = "audit=change user=User:alice host=127.0.0.1 api="
	for _, line := range []string{
		`DeleteTopics what="deleted topic by-kafka"`, `HTTP what="PUT /api/vhosts/app"`, `HTTP what="DELETE /api/vhosts/app"`,
		`"POST /api/queues/%2F/jobs/get" what="removed messages from queue jobs`,
		`queue.declare what="declared queue by-amqp in`, `exchange.declare what="declared exchange x in`, `queue.bind what="bound queue by-amqp to exchange x`,
		`queue.purge what="purged queue by-amqp in`, `queue.delete what="deleted queue by-amqp in`, `exchange.delete what="deleted exchange x in`,
	} {
		if n := strings.Count(string(log), by+line); n != 1 {
			t.Errorf("%d lines with %s", n, line)
		}
	}
	if strings.Contains(string(log), "missing") {
		t.Error("the deletion of something that does not exist is logged")
	}
}

func TestDeclaringATopicAsAStreamChangesItsRetentionOnlyWithAlterConfigs(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("topic create payments -p 1")
	for _, operations := range []string{"create", "create,alter-configs"} {
		s.setRules(false, "acl allow alice "+operations+" --topic payments")
		err := s.declare("alice", "/", "payments", amqp.Table{"x-queue-type": "stream"})
		if errors.Is(err, errRefused) != (operations == "create") {
			t.Errorf("a declaration with %s returned %v; want a refusal exactly without AlterConfigs", operations, err)
		}
		described := strings.Join(strings.Fields(s.must("topic describe payments")), " ")
		if got, want := strings.Contains(described, "retention.ms -1"), operations != "create"; got != want {
			t.Errorf("after a declaration with %s, unlimited retention is %t, want %t", operations, got, want)
		}
	}
}
