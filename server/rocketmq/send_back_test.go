package rocketmq_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// bareSendBack returns the fields with which the C++ client 1.2 gives up on a message.
func bareSendBack(group string, at wire.Position) []wire.Field {
	return []wire.Field{wire.Text("group", group), wire.Int("offset", at), wire.Int("delayLevel", -1)}
}

func TestSendBackNeedsOnlyThePosition(t *testing.T) {
	t.Parallel()
	c := start(t, 1)[0].dial()
	c.Send("orders", 0, "hard")
	at := c.Pull("g", "orders", 0, 0)[0].Position
	c.Must(wire.ConsumerSendBack, nil, bareSendBack("g", at)...)
	c.Join("member", "g", wire.Subscription{Topic: "orders"})
	expectCode(t, sendBack(c, "g", "changed by the listener", at, -1, 16), wire.Success, "")
	dead := c.Pull("repair", "%DLQ%g", 0, 0)
	expectText(t, bodiesOf(dead), "[hard hard]")

	c.Must(wire.ConsumerSendBack, nil, bareSendBack("repair", dead[0].Position)...)
	expectText(t, c.Pull("r", "%DLQ%repair", 0, 0)[0].Properties.Text("RETRY_TOPIC"), "orders")
}

func TestRuleR14RefusedSendBackLosesNothing(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, c := b.login("root"), b.login("reader")
	b.addACLs(kadm.NewACLs().Allow("User:reader").Topics("news").Groups("g").Operations(kadm.OpRead))
	b.addACLs(kadm.NewACLs().Deny("User:reader").Topics("*").Operations(kadm.OpWrite))
	for _, body := range []string{"a", "hard", "c"} {
		root.Send("news", 0, body)
	}
	c.Join("member", "g", wire.Subscription{Topic: "news"})
	fields := bareSendBack("g", c.Pull("g", "news", 0, 1)[0].Position)

	c.Language = wire.LanguageGo
	unanswered := c.Start(wire.ConsumerSendBack, nil, append(fields, wire.Text("originTopic", "news"))...)
	b.awaitMetric(`balsa_rocketmq_errors_total{code="16"}`, 1)

	c.Language = wire.LanguageCPP
	expectCode(t, c.Do(wire.ConsumerSendBack, nil, fields...), wire.NoPermission, "%DLQ%g")
	commit := rocketmqtest.QueueFields("g", "news", 0, wire.Int("commitOffset", 3))
	c.Must(wire.UpdateConsumerOffset, nil, commit...)
	expectText(t, c.Must(wire.QueryConsumerOffset, nil, commit...).Int("offset"), "1")
	var again *wire.Command
	pull := func() bool {
		again = c.Do(wire.PullMessage, nil, rocketmqtest.PullFields("g", "news", 0, 3,
			wire.Int("sysFlag", wire.PullCommits), wire.Int("commitOffset", 3))...)
		return again.Code == wire.Success
	}
	testkit.Until(t, "the message is delivered again", pull)
	expectText(t, []any{bodiesOf(c.Messages(again)), again.Int("nextBeginOffset")}, "[[hard] 3]")
	expectText(t, []any{pull(), c.Must(wire.QueryConsumerOffset, nil, commit...).Int("offset")}, "[false 1]")
	expectText(t, len(unanswered), "0")

	// The messages between two failed ones were processed, and are not repeated.
	first := c.Pull("g", "news", 0, 0)[0].Position
	for _, at := range []wire.Position{first, first.Add(2)} {
		expectCode(t, c.Do(wire.ConsumerSendBack, nil, bareSendBack("g", at)...), wire.NoPermission, "")
	}
	for _, want := range []string{"[a]", "[c]"} {
		testkit.Until(t, "the message is delivered again", pull)
		expectText(t, bodiesOf(c.Messages(again)), want)
	}
}

func TestRedriveReturnsADeadLetterToItsGroup(t *testing.T) {
	t.Parallel()
	b := start(t, 1)[0]
	c := b.dial()
	c.Send("orders", 0, "hard", "UNIQ_KEY", "A", "TAGS", "red", "KEYS", "k", "priority", "7", "expiration", "0")
	c.Must(wire.ConsumerSendBack, nil, bareSendBack("g", c.Pull("g", "orders", 0, 0)[0].Position)...)
	c.Must(wire.DeleteTopicInBroker, nil, wire.Text("topic", "%RETRY%g")) // older versions did not create it
	b.awaitMetric("balsa_queue_ready_messages", 1)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		"http://"+b.HTTPAddress()+"/api/queues/%2F/%25DLQ%25g/redrive", strings.NewReader("{}"))
	testkit.Must(t, err)
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer response.Body.Close()
	expectText(t, []any{response.StatusCode, endOf(c, "%RETRY%g", 0), endOf(c, "orders", 0)}, "[200 1 1]")
	m := c.Pull("g", "%RETRY%g", 0, 0)[0]
	expectText(t, describeRetry(m), "%RETRY%g hard 0 orders A red\n")
	expectText(t, m.Properties.Text("KEYS")+m.Properties.Text("priority")+m.Properties.Text("expiration"), "k70")
}

// The retry would wait in a queue that can never forward it, while the group's offset moves on.
func TestRetryIsRefusedWhileItsTopicIsMirrored(t *testing.T) {
	t.Parallel()
	source, standby := start(t, 1)[0], start(t, 1)[0]
	source.dial().Send("%RETRY%g", 0, "earlier")
	_, err := standby.Services().Mirrors.Create(t.Context(), api.NewMirror{
		Name: "p", Settings: map[string]string{"bootstrap.servers": source.kafka}, WithoutMessages: true,
	})
	testkit.Must(t, err)
	c := standby.dial()
	at := c.Pull("g", "%RETRY%g", 0, 0)[0].Position
	expectCode(t, sendBack(c, "g", "orders", at, 0, 16), wire.NoPermission, "read-only")
}

func TestDeletingARetryTopicDeletesTheWaitingRetries(t *testing.T) {
	t.Parallel()
	c := start(t, 1)[0].dial()
	c.Send("orders", 0, "hard")
	c.Join("member", "g", wire.Subscription{Topic: "orders"})
	expectCode(t, sendBack(c, "g", "orders", c.Pull("g", "orders", 0, 0)[0].Position, 18, 16), wire.Success, "")
	waiting := wire.Text("topic", "%DELAY%%RETRY%g")
	c.Must(wire.GetRoute, nil, waiting)

	c.Must(wire.DeleteTopicInBroker, nil, wire.Text("topic", "%RETRY%g"))
	expectCode(t, c.Do(wire.GetRoute, nil, waiting), wire.TopicNotExist, "")
}
