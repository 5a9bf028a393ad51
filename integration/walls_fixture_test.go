//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const teamPassword = "the password of every team"

// labelPattern finds the result of label.
var labelPattern = regexp.MustCompile(`<[\w%. -]+ in [\w/. -]+>`)

// teams is a broker that enforces ACLs. Users log in on its second listener, and the operator uses the first one.
type teams struct {
	*testing.T
	node   *harness.Node
	binary string // for commands
}

func startTeams(t *testing.T, binary string) *teams {
	t.Helper()
	c := harness.NewForTest(t, harness.Options{
		Nodes: 1, Binary: binary, RocketMQ: true, Listeners: []string{"PLAINTEXT", "SASL_PLAINTEXT"},
		Set: []string{
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:ANONYMOUS",
			"sasl.enabled.mechanisms=PLAIN", "balsa.amqp.listen=", "auto.create.topics.enable=false",
			"offsets.topic.num.partitions=1",
		},
	})
	n := c.Nodes[0]
	n.Set = append(n.Set, "balsa.rocketmq.listen=SASL_PLAINTEXT://"+n.NameServerAddr)
	testkit.Must(t, c.Start(deadline(t, time.Minute)))
	return &teams{T: t, node: n, binary: c.Binary()}
}

func (w *teams) logins() string { return w.node.Listeners["SASL_PLAINTEXT"] }

// as runs a command as a user, or as the operator if user is empty.
func (w *teams) as(user, input string, args ...string) (string, error) {
	connection := []string{"--brokers", w.node.KafkaAddr}
	if user != "" {
		connection = []string{
			"--brokers", w.logins(), "-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism=PLAIN",
			"-X", "sasl.username=" + user, "-X", "sasl.password=" + teamPassword,
		}
	}
	cmd := exec.CommandContext(deadline(w.T, time.Minute), w.binary, slices.Concat(args, connection)...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// must runs a command as the operator.
func (w *teams) must(input string, args ...string) string {
	w.Helper()
	out, err := w.as("", input, args...)
	if err != nil {
		w.Fatalf("balsa %q: %v\n%s", args, err, out)
	}
	return out
}

func (w *teams) createUser(name string) {
	w.must(teamPassword, "user", "create", name, "--password-file", "-")
}

// permit imports a permission of RabbitMQ.
func (w *teams) permit(user, vhost, configure, write, read string) {
	permission := map[string]string{"user": user, "vhost": vhost, "configure": configure, "write": write, "read": read}
	file, err := json.Marshal(map[string]any{"permissions": []any{permission}})
	testkit.Must(w.T, err)

	// Older versions do not ask before an existing user gains a permission.
	args := []string{"definitions", "import", "-"}
	if strings.Contains(w.must("", "definitions", "import", "--help"), "--yes") {
		args = append(args, "--yes")
	}
	w.must(string(file), args...)
}

// channel calls f on a new connection of a user, or of the operator if user is empty.
func (w *teams) channel(user, vhost string, f func(*rabbit.Channel) error) error {
	address := w.logins()
	if user == "" {
		address = w.node.KafkaAddr
	}
	login := &rabbit.PlainAuth{Username: user, Password: teamPassword}
	conn, err := rabbit.DialConfig("amqp://"+address, rabbit.Config{Vhost: vhost, SASL: []rabbit.Authentication{login}})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return f(ch)
}

// publishes sends a message, and waits for its confirmation.
func publishes(exchange, key, body string) func(*rabbit.Channel) error {
	return func(ch *rabbit.Channel) error {
		closed := ch.NotifyClose(make(chan *rabbit.Error, 1))
		if err := ch.Confirm(false); err != nil {
			return err
		}
		m := rabbit.Publishing{Body: []byte(body)}
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		if err != nil || confirm.Wait() {
			return err
		}
		return <-closed
	}
}

// label is the text of the first message in a queue or topic.
func label(vhost, name string) string { return fmt.Sprintf("<%s in %s>", name, vhost) }

// fillQueue declares a queue, and an exchange of the same name that leads to it. It publishes their label.
func (w *teams) fillQueue(vhost, name string) {
	w.Helper()
	testkit.Must(w.T, w.channel("", vhost, func(ch *rabbit.Channel) error {
		if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
			return err
		}
		if err := ch.ExchangeDeclare(name, "fanout", true, false, false, false, nil); err != nil {
			return err
		}
		if err := ch.QueueBind(name, "", name, false, nil); err != nil {
			return err
		}
		return publishes(name, "", label(vhost, name))(ch)
	}))
}

func (w *teams) fillTopic(name string) {
	w.must("", "topic", "create", name, "-p", "1")
	w.must(label("Kafka", name)+"\n", "produce", name)
}

// get returns the first message of a queue, and leaves it there.
func (w *teams) get(user, vhost, name string) (body string, err error) {
	err = w.channel(user, vhost, func(ch *rabbit.Channel) error {
		d, found, err := ch.Get(name, false)
		if !found {
			return err
		}
		body = string(d.Body)
		return d.Nack(false, true)
	})
	return body, err
}

// kafka returns a client that names topics by their names. The caller closes it.
func (w *teams) kafka(user string) *kgo.Client {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), 12)
	options := []kgo.Opt{kgo.SeedBrokers(w.node.KafkaAddr), kgo.MaxVersions(versions)}
	if user != "" {
		login := plain.Auth{User: user, Pass: teamPassword}
		options = append(options, kgo.SeedBrokers(w.logins()), kgo.SASL(login.AsMechanism()))
	}
	cl, err := kgo.NewClient(options...)
	testkit.Must(w.T, err)
	return cl
}

// topics lists the topics that a user sees, except for those of the cluster itself.
func (w *teams) topics(user string) []string {
	cl := w.kafka(user)
	defer cl.Close()
	listed, err := kadm.NewClient(cl).ListTopics(deadline(w.T, time.Minute))
	testkit.Must(w.T, err)
	return slices.DeleteFunc(listed.Names(), func(name string) bool { return strings.HasPrefix(name, "_") })
}

// labelsByTopic fetches every topic of the cluster as a user, and returns the labels that it gets.
func (w *teams) labelsByTopic(user string) map[string]string {
	req := kmsg.NewPtrFetchRequest()
	for _, name := range w.topics("") {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.PartitionMaxBytes = 1 << 20
		topic := kmsg.FetchRequestTopic{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{partition}}
		req.Topics = append(req.Topics, topic)
	}
	cl := w.kafka(user)
	defer cl.Close()
	resp, err := req.RequestWith(deadline(w.T, time.Minute), cl.SeedBrokers()[0])
	testkit.Must(w.T, err)

	labels := map[string]string{}
	for _, t := range resp.Topics {
		if found := labelPattern.Find(t.Partitions[0].RecordBatches); found != nil {
			labels[t.Topic] = string(found)
		}
	}
	return labels
}
