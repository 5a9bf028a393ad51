package clitest

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/console"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// aclStage is a broker that enforces ACLs, with the users alice and bob and the super user root. They can use Kafka, AMQP, RocketMQ,
// ZeroMQ, /api and the console. Commands run as a super user, on a listener of their own.
type aclStage struct {
	commands
	broker  *servertest.Broker
	clients string // the address of the listener with SASL
	web     string // the root of the HTTP port
	http    *http.Client
	admin   *kadm.Client
	kafka   map[string]*kgo.Client
	amqp    map[string]*amqp.Connection
	rocket  map[string]*rocketmqtest.Client

	rocketAddress   string
	zeroMQAddresses map[string]string // by topic
}

const stagePassword = "secret"

func newACLStage(t *testing.T) *aclStage {
	t.Helper()
	s := &aclStage{t: t, kafka: map[string]*kgo.Client{}, amqp: map[string]*amqp.Connection{}}
	from, until := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca, err := certs.NewAuthority("test", from, until.Add(time.Hour))
	s.check(err)
	pair, err := ca.Issue(pkix.Name{CommonName: "broker"}, []string{"127.0.0.1"}, from, until)
	keystore := filepath.Join(t.TempDir(), "broker.pem")
	s.check(errors.Join(err, os.WriteFile(keystore, pair, 0o600)))
	ports, err := harness.FreePorts(2)
	s.check(err)
	s.addr, s.clients = fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1])
	_, broker := runBroker(t, map[string]string{
		"listeners": "PLAINTEXT://" + s.addr + ",SASL_PLAINTEXT://" + s.clients, "balsa.amqp.listen": "",
		"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"balsa.http.listen":              "127.0.0.1:0", "balsa.http.security": "login", "ssl.keystore.location": keystore,
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS;User:root",
		"balsa.rocketmq.listen": "SASL_PLAINTEXT://127.0.0.1:0", "balsa.rocketmq.gateway.port": "0",
		"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256", "auto.create.topics.enable": "false", "balsa.log.level": "info",
		"balsa.zeromq.listen": strings.TrimSuffix(loopback.Any(t), "0") + "1024-65535",
	})
	s.broker = broker
	s.zeroMQAddresses = map[string]string{}
	roots := x509.NewCertPool()
	certificate, _ := ca.PEM()
	roots.AppendCertsFromPEM(certificate)
	s.web = "https://" + broker.HTTPAddress()
	s.http = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(s.http.CloseIdleConnections)
	s.admin = kadm.NewClient(s.kafkaClient(kgo.SeedBrokers(s.addr)))
	s.admin.SetTimeoutMillis(120_000) // the machine may be busy
	for _, user := range []string{"alice", "bob", "root"} {
		done, err := s.admin.AlterUserSCRAMs(t.Context(), nil,
			[]kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: stagePassword}})
		s.check(errors.Join(err, done.Error()))
		s.kafka[user] = s.kafkaClient(kgo.SeedBrokers(s.clients), kgo.SASL(scram.Auth{User: user, Pass: stagePassword}.AsSha256Mechanism()))
	}
	s.rocket, s.rocketAddress = map[string]*rocketmqtest.Client{}, broker.RocketMQAddress()
	for _, user := range []string{"alice", "bob"} {
		secret := s.generateSecret(user)
		s.rocket[user] = rocketmqtest.Dial(t, s.rocketAddress)
		s.rocket[user].Sign(user, secret)
		s.check(s.rocketMQ(user, wire.GetRoute, wire.Text("topic", wire.ReplyTopic))) // an idle login would time out
	}
	return s
}

// generateSecret gives a user a new secret for RocketMQ's signatures, and returns it.
func (s *aclStage) generateSecret(user string) string {
	var rows []struct{ Secret string }
	s.check(json.Unmarshal([]byte(s.must("user secret "+user+" --generate -o json")), &rows))
	return rows[0].Secret
}

// rocketMQ sends a request with RocketMQ's protocol.
func (s *aclStage) rocketMQ(user string, code wire.Code, fields ...wire.Field) error {
	switch response := s.rocket[user].Do(code, nil, fields...); response.Code {
	case wire.Success, wire.PullNotFound, wire.PullRetryImmediately, wire.PullOffsetMoved:
		return nil
	case wire.NoPermission:
		return errRefused
	default:
		return errors.New(response.Remark)
	}
}

func (s *aclStage) check(err error) {
	s.t.Helper()
	testkit.Must(s.t, err)
}

// kafkaClient makes a client that names topics by their names, not by their IDs.
func (s *aclStage) kafkaClient(opts ...kgo.Opt) *kgo.Client {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.Produce), 12)
	versions.SetMaxKeyVersion(int16(kmsg.Fetch), 12)
	cl, err := kgo.NewClient(append(opts, kgo.MaxVersions(versions), kgo.MetadataMinAge(10*time.Millisecond))...)
	s.check(err)
	s.t.Cleanup(cl.Close)
	return cl
}

// errRefused is what the access paths of a stage return if the broker refuses them for a missing permission.
var errRefused = errors.New("refused")

func kafkaError(code int16) error {
	if code == kerr.TopicAuthorizationFailed.Code {
		return errRefused
	}
	return kerr.ErrorForCode(code)
}

func (s *aclStage) ask(user string, req kmsg.Request) kmsg.Response {
	s.t.Helper()
	resp, err := s.kafka[user].SeedBrokers()[0].Request(s.t.Context(), req)
	s.check(err)
	return resp
}

// produce writes one record with Kafka's protocol.
func (s *aclStage) produce(user, topic string, r kmsg.Record, compressed bool) error {
	r.Length = int32(len(r.AppendTo(nil)) - 1) // without the length itself, which is still 0
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		Magic: 2, NumRecords: 1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, FirstTimestamp: now, MaxTimestamp: now,
		Records: r.AppendTo(nil),
	}
	if compressed {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, err := w.Write(batch.Records)
		s.check(errors.Join(err, w.Close()))
		batch.Attributes, batch.Records = 1, packed.Bytes()
	}
	const lengthEnd, crcEnd = 12, 21
	batch.Length = int32(len(batch.AppendTo(nil)) - lengthEnd)
	batch.CRC = int32(crc32.Checksum(batch.AppendTo(nil)[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 60_000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.AppendTo(nil)}}}}
	return kafkaError(s.ask(user, req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
}

// channel calls f on a new AMQP channel in confirm mode.
func (s *aclStage) channel(user, vhost string, f func(*amqp.Channel) error) error {
	s.t.Helper()
	conn := s.amqp[user+vhost]
	if conn == nil || conn.IsClosed() {
		var err error
		conn, err = amqp.DialConfig("amqp://"+user+":"+stagePassword+"@"+s.clients, amqp.Config{Vhost: vhost})
		if errors.Is(err, amqp.ErrVhost) {
			return errRefused
		}
		s.check(err)
		s.amqp[user+vhost] = conn
		s.t.Cleanup(func() { _ = conn.Close() })
	}
	ch, err := conn.Channel()
	s.check(err)
	defer func() { _ = ch.Close() }()
	err = f(ch)
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.AccessRefused {
		return errRefused
	}
	return err
}

// publish sends one message with AMQP, and waits for its confirm.
func (s *aclStage) publish(user, vhost, exchange, key string, m amqp.Publishing) error {
	return s.channel(user, vhost, func(ch *amqp.Channel) error {
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		s.check(ch.Confirm(false))
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		s.check(err)
		if confirm.Wait() {
			return nil
		}
		return <-closed
	})
}

func (s *aclStage) declare(user, vhost, name string, arguments amqp.Table) error {
	return s.channel(user, vhost, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, arguments)
		return err
	})
}

// call sends a request to the HTTP port.
func (s *aclStage) call(user, method, path string, body any) error {
	_, err := s.fetch(user, method, path, body)
	return err
}

// fetch is call, and returns the answer.
func (s *aclStage) fetch(user, method, path string, body any) ([]byte, error) {
	s.t.Helper()
	text, err := json.Marshal(body)
	s.check(err)
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.web+path, bytes.NewReader(text))
	s.check(err)
	r.SetBasicAuth(user, stagePassword)
	r.Header.Set(console.ChangeHeader, "yes")
	resp, err := s.http.Do(r)
	s.check(err)
	defer func() { _ = resp.Body.Close() }()
	answer, err := io.ReadAll(resp.Body)
	s.check(err)
	switch {
	case resp.StatusCode == http.StatusForbidden:
		return nil, errRefused
	case resp.StatusCode >= http.StatusMultipleChoices:
		return nil, fmt.Errorf("%s: %s", resp.Status, answer)
	}
	return answer, nil
}

type aclJSON = map[string]any

// api is call for a path below /api.
func (s *aclStage) api(user, method string, body aclJSON, path ...string) error {
	return s.call(user, method, api.Path(path...), body)
}

// topicOf finds the topic whose name begins with the cleaned name of a queue.
func (s *aclStage) topicOf(prefix string) string {
	s.t.Helper()
	resp := s.ask("root", kmsg.NewPtrMetadataRequest()).(*kmsg.MetadataResponse)
	for _, t := range resp.Topics {
		if strings.HasPrefix(*t.Topic, prefix) {
			return *t.Topic
		}
	}
	s.t.Fatalf("no topic begins with %s", prefix)
	return ""
}
