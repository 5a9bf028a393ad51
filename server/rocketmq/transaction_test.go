package rocketmq_test

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

// decideAt sends a decision that names a half message, as released clients do.
func decideAt(c *rocketmqtest.Client, id string, offset int64, outcome int) *wire.Command {
	return c.Do(wire.EndTransaction, nil, wire.Text("producerGroup", rocketmqtest.ProducerGroup),
		wire.Text("msgId", id), wire.Int("tranStateTableOffset", offset), wire.Int("commitOrRollback", outcome))
}

func TestRuleR12DecisionSettlesOneHalfMessage(t *testing.T) {
	t.Parallel()
	c := start(t, 1)[0].dial()
	half := func(tag, seconds string) int64 {
		return sendHalf(c, "orders", 0, "same", "TAGS", tag, checkTime, seconds).Int("queueOffset")
	}
	rolledBack, committed := half("rolled back", "3600"), half("committed", "3600")
	half("asked", "0")
	check := c.Await(c.Requests)
	expectCode(t, decideAt(c, "same", check.Int("tranStateTableOffset"), wire.SysCommit), wire.Success, "")
	expectText(t, c.Pull("g", "orders", 0, 0)[0].Properties.Text("TAGS"), "asked")
	expectCode(t, decideAt(c, "same", rolledBack, wire.SysRollback), wire.Success, "")
	expectCode(t, decideAt(c, "same", committed, wire.SysCommit), wire.Success, "")
	expectText(t, c.Pull("g", "orders", 0, 1)[0].Properties.Text("TAGS"), "committed")
}

func TestRuleR13DeniedTopicCoversChecksAndDecisions(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, eve := b.login("root"), b.login("eve")
	b.addACLs(kadm.NewACLs().Allow("User:eve").Topics("*").TransactionalIDs("*").Operations(kadm.OpAll))
	b.addACLs(kadm.NewACLs().Deny("User:eve").Topics("payments").Operations(kadm.OpAll))
	joinProducers(eve, "eve")
	for i := range 24 { // each check goes to a random producer
		expectCode(t, sendHalf(root, "payments", 0, strconv.Itoa(i), checkTime, "0"), wire.Success, "")
	}
	testkit.Until(t, "the checks are sent", func() bool { return len(root.Requests)+len(eve.Requests) >= 24 })
	expectText(t, len(eve.Requests), "0")
	expectCode(t, decideAt(eve, "0", 0, wire.SysCommit), wire.NoPermission, "payments")
	expectCode(t, decide(eve, "0", wire.SysRollback), wire.NoPermission, "payments")
	own := sendHalf(eve, "orders", 0, "0").Int("queueOffset")
	expectCode(t, decideAt(eve, "0", own, wire.SysCommit), wire.Success, "")
	expectText(t, []any{len(root.Pull("g", "orders", 0, 0)), endOf(root, "payments", 0)}, "[1 0]")
}

func TestDeletedCheckQueueIsDeclaredAgain(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	sendHalf(c, "orders", 0, "A", checkTime, "3600")
	c.Must(wire.DeleteTopicInBroker, nil, wire.Text("topic", "%CHECK%producers"))
	testkit.Until(t, "the queue exists", func() bool {
		return b.Services().Node.Image().Queue("/", "%CHECK%producers") != nil
	})
}

func TestRedriveOfAHalfMessage(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	c.Must(wire.UpdateAndCreateTopic, nil, wire.Text("topic", "%DLQ%%HALF%producers"), wire.Int("readQueueNums", 1),
		wire.Int("writeQueueNums", 1))
	redrive := func(to, denied string) []any {
		done, err := b.Services().Queues.Redrive(t.Context(), queue.Redrive{
			VHost: "/", Queue: "%DLQ%%HALF%producers", To: to, RocketMQ: records.WithoutRetries,
			MayWrite: func(name string) bool { return name != denied },
		})
		testkit.Must(t, err)
		return []any{done.Moved, done.Left}
	}
	awaitLeft := func(denied, reason string) {
		var got string
		testkit.Until(t, "the dead letter arrives", func() bool {
			got = fmt.Sprint(redrive("", denied))
			return got != "[0 []]"
		})
		expectText(t, got, "[0 [{%HALF%producers "+reason+" 1}]]")
	}
	setLimit := func(limit string) {
		_, err := b.admin().AlterTopicConfigs(t.Context(),
			[]kadm.AlterConfig{{Name: "max.message.bytes", Value: &limit}}, "orders")
		testkit.Must(t, err)
	}

	// A topic that refuses the message makes it a dead letter sooner than unanswered checks do.
	sendHalf(c, "orders", 2, "A", checkTime, "0", "KEYS", "k", "message_id", "mine", "note", strings.Repeat("n", 900))
	c.Await(c.Requests)
	setLimit("500")
	decide(c, "A", wire.SysCommit)
	awaitLeft("orders", "access_refused")
	setLimit("100000")
	expectText(t, redrive("", ""), "[1 []]")
	check := c.Await(c.Requests)
	decideAt(c, check.Text("msgId"), check.Int("tranStateTableOffset"), wire.SysCommit)
	m := c.Pull("g", "orders", 2, 0)[0]
	expectText(t, []any{string(m.Body), m.Properties.Text("KEYS"), bytes.Contains(m.Properties, []byte("x-"))},
		"[body of A k false]")

	sendHalf(c, "deleted", 0, "B", checkTime, "3600")
	c.Must(wire.DeleteTopicInBroker, nil, wire.Text("topic", "deleted"))
	decide(c, "B", wire.SysCommit)
	awaitLeft("", "no_topic")
	expectText(t, redrive("orders", ""), "[1 []]")
}

func TestPolicySetsTheChecksOfAProducerGroup(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	policy := meta.QueuePolicy{
		Pattern: "^%HALF%", ApplyTo: "queues",
		Definition: `{"half-check-after": 1, "half-check-interval": 100, "half-check-limit": 2}`,
	}
	testkit.Must(t, policy.Check())
	b.change(meta.SetPolicy{Name: meta.QueueName{VHost: "/", Name: "checks"}, Policy: policy})
	c := b.dial()
	joinProducers(c, "producer")
	expectCode(t, sendHalf(c, "orders", 0, "A"), wire.Success, "")

	// With the defaults, the message would be given up after almost eight minutes.
	testkit.Until(t, "the message is given up", func() bool {
		return b.Services().Node.Image().Queue("/", "%DLQ%%HALF%producers") != nil
	})
	for range 2 {
		expectText(t, c.Await(c.Requests).Text("transactionId"), "A")
	}
	expectText(t, len(c.Requests), "0")
}
