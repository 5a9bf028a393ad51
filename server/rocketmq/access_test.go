package rocketmq_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// startSecured starts a broker that demands signatures and enforces ACLs. Kafka clients and the user root may do
// everything.
func startSecured(t *testing.T, settings ...string) *broker {
	return start(t, 1, append([]string{
		"balsa.rocketmq.listen=SASL_PLAINTEXT://" + loopback.Any(t), "super.users=User:ANONYMOUS;User:root",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	}, settings...)...)[0]
}

func secretOf(user string) string { return "secret of " + user }

func (b *broker) createUser(name string) {
	b.t.Helper()
	done, err := b.admin().AlterUserSCRAMs(b.t.Context(), nil,
		[]kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Password: "password"}})
	testkit.Must(b.t, errors.Join(err, done.Error()))
}

func (b *broker) setSecret(user, secret string) error {
	request := &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: user, Mechanism: meta.SigningMechanism, SaltedPassword: []byte(secret)},
	}}
	response, err := request.RequestWith(b.t.Context(), b.kafkaClient())
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Results[0].ErrorCode)
}

// login creates a user, and connects a client that signs as that user.
func (b *broker) login(user string) *rocketmqtest.Client {
	b.t.Helper()
	b.createUser(user)
	testkit.Must(b.t, b.setSecret(user, secretOf(user)))
	c := b.dial()
	c.Sign(user, secretOf(user))
	return c
}

func (b *broker) addACLs(acls *kadm.ACLBuilder) {
	b.t.Helper()
	results, err := b.admin().CreateACLs(b.t.Context(), acls.ResourcePatternType(kadm.ACLPatternLiteral))
	testkit.Must(b.t, err)
	for _, r := range results {
		testkit.Must(b.t, r.Err)
	}
}

func TestSignatures(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	c := b.login("root")
	b.login("bob")
	b.createUser("nosecret")
	route := func(c *rocketmqtest.Client, user, secret string) *wire.Command {
		c.Sign(user, secret)
		return c.Do(wire.GetRoute, nil, wire.Text("topic", wire.DefaultTopic))
	}
	expectCode(t, route(b.dial(), "", ""), wire.NoPermission, "requires an AccessKey")
	for _, wrong := range [][2]string{{"root", "password"}, {"root", ""}, {"nosecret", ""}, {"nobody", ""}} {
		expectCode(t, route(b.dial(), wrong[0], wrong[1]), wire.NoPermission,
			"the AccessKey or the signature is wrong")
	}
	expectCode(t, route(c, "root", secretOf("root")), wire.Success, "")
	// The login of a connection does not cover its later requests.
	expectCode(t, route(c, "", ""), wire.NoPermission, "requires an AccessKey")
	expectCode(t, route(c, "bob", secretOf("bob")), wire.NoPermission, "another AccessKey")

	c = b.dial() // the refusal has ended the connection
	expectCode(t, route(c, "root", secretOf("root")), wire.Success, "")
	testkit.Must(t, b.setSecret("root", "a new secret"))
	<-c.Closed
	expectCode(t, route(b.dial(), "root", secretOf("root")), wire.NoPermission, "wrong")
	c = b.dial()
	expectCode(t, route(c, "root", "a new secret"), wire.Success, "")
	if short, unknown := b.setSecret("root", "short"),
		b.setSecret("nobody", "long enough"); !errors.Is(short, kerr.UnacceptableCredential) ||
		!errors.Is(unknown, kerr.ResourceNotFound) {
		t.Errorf("a short secret: %v; an unknown user: %v", short, unknown)
	}

	// The secret is deleted with its user.
	_, err := b.admin().AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "root", Mechanism: kadm.ScramSha256}},
		nil)
	testkit.Must(t, err)
	<-c.Closed
	b.createUser("root")
	expectCode(t, route(b.dial(), "root", "a new secret"), wire.NoPermission, "wrong")
}

func TestTLS(t *testing.T) {
	t.Parallel()
	from, until := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca, err := certs.NewAuthority("test", from, until.Add(time.Hour))
	testkit.Must(t, err)
	host := strings.TrimSuffix(loopback.Any(t), ":0")
	pair, err := ca.Issue(pkix.Name{CommonName: "broker"}, []string{host}, from, until)
	keystore := filepath.Join(t.TempDir(), "broker.pem")
	testkit.Must(t, errors.Join(err, os.WriteFile(keystore, pair, 0o600)))
	b := start(t, 1, "balsa.rocketmq.listen=SSL://"+loopback.Any(t), "ssl.keystore.location="+keystore)[0]
	roots := x509.NewCertPool()
	certificate, _ := ca.PEM()
	roots.AppendCertsFromPEM(certificate)
	nc, err := tls.Dial("tcp", b.RocketMQAddress(), &tls.Config{RootCAs: roots})
	testkit.Must(t, err)
	c := rocketmqtest.New(t, nc)
	c.Send("orders", 0, "encrypted")
	expectText(t, bodiesOf(c.Pull("g", "orders", 0, 0)), "[encrypted]")
}

// A user without permissions sends every type of request about the topic, the group and the message of another user.
func TestStranger(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, stranger := b.login("root"), b.login("stranger")
	root.Send("orders", 0, "private-body", "KEYS", "key", "UNIQ_KEY", "ID")
	root.Join("private-client", "billing", wire.Subscription{Topic: "orders", Expression: "*"})
	root.Send("private-topic", 0, "x")
	root.Must(wire.UpdateConsumerOffset, nil, rocketmqtest.QueueFields("billing", "orders", 0,
		wire.Int("commitOffset", 1))...)
	position := root.Pull("billing", "orders", 0, 0)[0].Position

	fields := append(rocketmqtest.SendFields("orders", 0),
		rocketmqtest.PullFields("billing", "orders", 0, 0, noWait)...)
	for name, value := range map[string]any{
		"group": "billing", "groupName": "billing", "producerGroup": "producers", "originTopic": "orders",
		"clientId": "private-client",
		"offset":   int64(position), "commitLogOffset": int64(position), "commitOffset": 0, "timestamp": 0,
		"key":     "key",
		"cluster": wire.Cluster, "statsName": "GROUP_GET_NUMS", "statsKey": "orders@billing",
		"maxNum":         10,
		"beginTimestamp": 0, "endTimestamp": time.Now().Add(time.Hour).UnixMilli(), "delayLevel": 1, "msgId": "ID",
		"commitOrRollback": 8,
		"readQueueNums":    8, "writeQueueNums": 8, "perm": 6, "isForce": true, "namespace": "ORDER_TOPIC_CONFIG",
	} {
		fields = append(fields, wire.Text(name, fmt.Sprint(value)))
	}
	body := []byte(`{"clientID":"stranger","clientId":"stranger","group":"billing",` +
		`"groupName":"billing","consumerGroup":"billing",` +
		`"consumerDataSet":[{"groupName":"billing"}],"mqSet":[{"brokerName":"balsa","topic":"orders","queueId":0}]}`)
	// These requests concern only the client's own connection or the brokers' addresses, or list only what it may see.
	harmless := map[wire.Code]bool{
		wire.UnregisterClient: true, wire.GetClusterInfo: true, wire.GetAllTopics: true, wire.GetSubscriptionGroups: true,
		wire.GetAllTopicConfigs: true, wire.GetTopicsOfCluster: true, wire.GetBrokerConsumeStats: true,
		wire.GetSystemTopics: true, wire.GetBrokerSystemTopics: true,
	}
	for code, name := range rocketmq.Requests() {
		content := body
		if code == wire.SendBatchMessage {
			content = batchOf(1, "x")
		}
		if code == wire.QueryConsumerOffset { // its refusal is not sent
			before := int(b.metric(`balsa_rocketmq_errors_total{code="16"}`))
			stranger.Start(code, content, fields...)
			b.awaitMetric(`balsa_rocketmq_errors_total{code="16"}`, before+1)
			continue
		}
		response := stranger.Do(code, content, fields...)
		if response.Code != wire.NoPermission && !harmless[code] {
			t.Errorf("%s (%d) is answered with %d: %s", name, code, response.Code, response.Remark)
		}
		if strings.Contains(string(response.Append(nil)), "private") {
			t.Errorf("%s (%d) reveals %q", name, code, response.Append(nil))
		}
	}
	queue := rocketmqtest.QueueFields("billing", "orders", 0)
	expectText(t, []string{
		root.Must(wire.GetMaxOffset, nil, queue...).Text("offset"),
		root.Must(wire.QueryConsumerOffset, nil, queue...).Text("offset"),
		string(root.Must(wire.GetConsumerList, nil, queue...).Body), routeOf(t, root, "orders")[0],
	}, `[1 1 {"consumerIdList":["private-client"]} balsa 4 4 6]`)
}

func TestPermissions(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	alice := b.login("alice")
	allow := func() *kadm.ACLBuilder { return kadm.NewACLs().Allow("User:alice") }
	send := func() *wire.Command {
		return alice.Do(wire.SendMessageV2, nil, rocketmqtest.SendFields("orders", 0)...)
	}
	pull := func(group, topic string, fields ...wire.Field) <-chan *wire.Command {
		return alice.Start(wire.PullMessage, nil, rocketmqtest.PullFields(group, topic, 0, 0, fields...)...)
	}
	expectCode(t, send(), wire.NoPermission, `write on topic "orders"`)
	b.addACLs(allow().Topics("orders").Operations(kadm.OpWrite))
	expectCode(t, send(), wire.NoPermission, `create on topic "orders"`)
	b.addACLs(allow().Topics("orders").Operations(kadm.OpCreate))
	expectCode(t, send(), wire.Success, "")

	expectCode(t, alice.Await(pull("g", "orders")), wire.NoPermission, `read on group "g"`)
	b.addACLs(allow().Groups("g").Operations(kadm.OpRead))
	expectCode(t, alice.Await(pull("g", "orders")), wire.NoPermission, `read on topic "orders"`)
	expectCode(t, alice.Await(pull("g", "%RETRY%g", noWait)), wire.PullNotFound, "")
	b.addACLs(allow().Topics("*").Operations(kadm.OpRead))
	expectCode(t, alice.Await(pull("g", "orders")), wire.Success, "")
	expectCode(t, alice.Await(pull("g", "%RETRY%other")), wire.NoPermission, `read on group "other"`)

	// A waiting pull gets nothing that is stored after its permission was revoked.
	waiting := pull("g", "orders", wire.Int("queueOffset", 1))
	b.awaitMetric("balsa_rocketmq_waiting_pulls", 1)
	b.addACLs(kadm.NewACLs().Deny("User:alice").Topics("orders", "%RETRY%g").Operations(kadm.OpRead))
	expectCode(t, send(), wire.Success, "")
	expectCode(t, alice.Await(waiting), wire.NoPermission, "orders")
	expectCode(t, alice.Await(pull("g", "%RETRY%g")), wire.NoPermission, "")
}

func TestRuleR13DenyRulesCoverTheQueuesOfAGroup(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, eve := b.login("root"), b.login("eve")
	long := strings.Repeat("g", 255)
	b.addACLs(kadm.NewACLs().Allow("User:eve").Topics("*").Groups("own").Operations(kadm.OpAll))
	b.addACLs(kadm.NewACLs().Deny("User:eve").Groups("g", long).Operations(kadm.OpRead))
	b.addACLs(kadm.NewACLs().Deny("User:eve").TransactionalIDs("producers").Operations(kadm.OpWrite))
	root.Send("%RETRY%g", 0, "private", "DELAY", "18")
	guard, id := b.Services().Guard, auth.Identity{Principal: "User:eve"}
	for _, name := range []string{
		"%RETRY%g", "%DLQ%g", "%DELAY%%RETRY%g", "%DLQ%%DELAY%%RETRY%g", "%HALF%producers", "%CHECK%producers",
		"%DLQ%%HALF%producers", options.DerivedName(wire.DLQPrefix, long),
	} {
		expectCode(t, eve.Do(wire.PullMessage, nil, rocketmqtest.PullFields("own", name, 0, 0, noWait)...),
			wire.NoPermission, "")
		for _, op := range []kmsg.ACLOperation{kadm.OpRead, kadm.OpWrite, kadm.OpCreate} {
			topic := guard.Metadata().Queue("/", name)
			if guard.Permits(id, auth.OnQueue(op, "/", name)) ||
				(topic != nil && guard.Permits(id, auth.OnRecords(op, topic.Name))) {
				t.Errorf("other protocols allow %v on %s", op, name)
			}
		}
	}
	send := func(topic string, properties ...string) *wire.Command {
		return eve.Do(wire.SendMessageV2, nil, rocketmqtest.SendFields(topic, 0, properties...)...)
	}
	b.createTopic("detour", 1, queueSettings(`{"durable":true,`+
		`"arguments":{"x-dead-letter-exchange":"","x-dead-letter-routing-key":"%RETRY%g"}}`)...)
	expectCode(t, send("detour"), wire.NoPermission, "")
	expectCode(t, send("%DELAY%%RETRY%g"), wire.NoPermission, "")
	expectCode(t, send("%DELAY%%RETRY%other"), wire.NoPermission, `group "other"`)
	expectCode(t, send("%RETRY%own", "RETRY_TOPIC", "payments"), wire.Success, "")
	pullRetries := func() *wire.Command {
		return eve.Do(wire.PullMessage, nil, rocketmqtest.PullFields("own", "%RETRY%own", 0, 0, noWait)...)
	}
	testkit.Until(t, "the retry can be read", func() bool { return pullRetries().Code == wire.Success })
	b.addACLs(kadm.NewACLs().Deny("User:eve").Topics("payments").Operations(kadm.OpAll))
	expectCode(t, send("%RETRY%own", "RETRY_TOPIC", "payments"), wire.NoPermission, "payments")
	expectCode(t, pullRetries(), wire.NoPermission, "payments")
}

func TestDenyingAllGroupsSparesTheDeadLettersOfQueues(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, guard, id := b.login("root"), b.Services().Guard, auth.Identity{Principal: "User:eve"}
	b.addACLs(kadm.NewACLs().Allow("User:eve").Topics("*", "balsa:exchange:/:*").Operations(kadm.OpAll))
	b.addACLs(kadm.NewACLs().Deny("User:eve").Groups("*", "named").Operations(kadm.OpRead))
	may := func(op kmsg.ACLOperation, name string) bool { return guard.Permits(id, auth.OnQueue(op, "/", name)) }
	declare := func(name string) { b.createTopic(name, 1, queueSettings(`{"durable":true}`)...) }
	toAnyQueue := auth.ToDeclareQueue("/", "new", map[string]any{"x-dead-letter-exchange": ""})[2]

	root.Send("%DLQ%jobs", 0, "failed")
	expectText(t, []any{may(kadm.OpRead, "%DLQ%jobs"), guard.Permits(id, toAnyQueue)}, "[false false]")
	declare("jobs")
	expectText(t, []any{may(kadm.OpRead, "%DLQ%jobs"), guard.Permits(id, toAnyQueue)}, "[true true]")

	// A queue with the name of a group must not open that group's dead letters.
	declare("g")
	root.Send("orders", 0, "private")
	root.Must(wire.ConsumerSendBack, nil, bareSendBack("g", root.Pull("g", "orders", 0, 0)[0].Position)...)
	declare("named")
	expectText(t, []any{may(kadm.OpRead, "%DLQ%g"), may(kadm.OpDelete, "%RETRY%g"), may(kadm.OpRead, "%DLQ%named")},
		"[false false false]")
}

func TestUnsignedRoutesOpenNothingElse(t *testing.T) {
	t.Parallel()
	b := startSecured(t, "balsa.rocketmq.unsigned.routes.enable=true")
	b.createTopic("orders", 1)
	for code, name := range rocketmq.Requests() {
		if code == wire.QueryConsumerOffset { // its refusal is not sent
			continue
		}
		c := b.dial()
		expectBody(t, c.Do(wire.GetAllTopics, nil), "orders")
		want := wire.NoPermission
		if code == wire.GetRoute || code == wire.GetAllTopics || code == wire.GetClusterInfo {
			want = wire.Success
		}
		if got := c.Do(code, nil, wire.Text("topic", "orders")).Code; got != want {
			t.Errorf("%s is answered with %d, want %d", name, got, want)
		}
		c.Close()
	}
}
