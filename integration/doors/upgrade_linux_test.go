//go:build integration

package doors

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
)

// beforeClosure is the last baseline in which each port has its own switch.
const beforeClosure = "496b4d79"

// TestPrerequisites builds the binaries. It is not parallel, so no compiler runs beside the other tests.
func TestPrerequisites(t *testing.T) {
	program(t)
	harness.BuildForTest(t, beforeClosure)
}

const definitions = `{
  "vhosts": [{"name": "shop"}, {"name": "pay"}],
  "users": [{"name": "rabbit", "password": "` + password + `", "tags": ""}],
  "permissions": [{"user": "rabbit", "vhost": "shop", "configure": "^$", "write": ".*", "read": "^tasks$"}],
  "queues": [{"name": "tasks", "vhost": "shop", "durable": true}, {"name": "tasks", "vhost": "pay", "durable": true}]
}`

func TestUpgradeUnderLoadKeepsAccessAndClosesTheDefaultDoors(t *testing.T) {
	for name, flags := range map[string]string{
		"secure": "--secure=DIR --amqp-listen=",
		// The ports between brokers, AMQP's and HTTP's are open.
		"only-logins": "--set=ssl.keystore.location=DIR/localhost.pem --set=balsa.first.users.location=DIR/users " +
			"--set=super.users=User:admin --set=authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
	} {
		t.Run(name, func(t *testing.T) {
			old := harness.BuildForTest(t, beforeClosure)
			inOwnNetwork(t, func(t *testing.T) { testUpgrade(t, old, flags) })
		})
	}
}

func testUpgrade(t *testing.T, old, flags string) {
	// Three brokers of the old version have virtual hosts, imported permissions and ACLs.
	dir := t.TempDir()
	secure := filepath.Join(dir, "secure")
	runProgram(t, old, "cert", "create", secure, "--hosts=localhost", "--brokers=127.0.0.1:9092")
	start := func(binary string, id int) *broker {
		at := func(port int) string { return fmt.Sprint("127.0.0.1:", port+100*(id-1)) }
		args := []string{
			"serve", fmt.Sprint("--node-id=", id), fmt.Sprint("--data-dir=", dir, "/", id), "--bootstrap-expect=3",
			"--kafka-listen=SASL_SSL://" + at(9092), "--http-listen=" + at(9644), "--rocketmq-listen=",
			fmt.Sprint("--cluster-listen=127.0.0.1:", 8000+id), fmt.Sprint("--gossip-listen=127.0.0.1:", 7000+id),
			"--join=127.0.0.1:7001,127.0.0.1:7002",
		}
		args = append(args, strings.Fields(strings.ReplaceAll(flags, "DIR", secure))...)
		return launchProgram(t, binary, nil, args...)
	}
	brokers := []*broker{start(old, 1), start(old, 2), start(old, 3)}
	for _, b := range brokers {
		b.awaitReady(t)
	}
	properties := filepath.Join(secure, "client.properties")
	admin := "--client-config=" + properties
	for name, content := range map[string]string{"definitions.json": definitions, "password": password} {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	for _, line := range []string{
		"definitions import DIR/definitions.json", "topic create orders -p 3",
		"user create shop --password-file DIR/password", "acl allow shop --producer --topic orders",
	} {
		runProgram(t, old, append(strings.Fields(strings.ReplaceAll(line, "DIR", dir)), admin)...)
	}

	// A Kafka client retries by itself. The AMQP client tries each broker for each message.
	conf, err := clientconf.Read(properties)
	testkit.Must(t, err)
	encrypted, err := conf.TLS()
	testkit.Must(t, err)
	publish := func(vhost string) (err error) {
		for _, port := range []int{9092, 9192, 9292} {
			url := fmt.Sprintf("amqps://rabbit:%s@127.0.0.1:%d/%s", password, port, vhost)
			if err = publishOnce(url, encrypted.Clone()); err == nil {
				break
			}
		}
		return err
	}
	login := kgo.SASL(scram.Auth{User: "shop", Pass: password}.AsSha256Mechanism())
	kafka := kafkaLoad(t, "logged-in", new(atomic.Int64), login, kgo.DialTLSConfig(encrypted))
	amqp := startLoad(t, "amqp", func() error { return publish("shop") })
	progress := func() {
		t.Helper()
		kafka.awaitProgress(t)
		amqp.awaitProgress(t)
	}
	progress()

	for i, b := range brokers {
		testkit.Must(t, syscall.Kill(b.pid, syscall.SIGTERM))
		<-b.exited
		brokers[i] = start(program(t), i+1)
		brokers[i].awaitReady(t)
		run(t, "cluster", "status", "--check", "--wait", "--timeout=1m", admin)
		progress()
	}
	run(t, "feature", "upgrade", "--yes", admin)
	testkit.Until(t, "the status names no open door", func() bool {
		return !strings.Contains(run(t, "cluster", "close", "--dry-run", "--force", admin), "now open")
	})
	progress()

	// No write has failed, everything that was acknowledged is there, and nobody has gained access.
	for _, l := range []*load{kafka, amqp} {
		if err := l.stop(); err != nil {
			t.Errorf("the %s client has failed during the upgrade: %v", l.name, err)
		}
	}
	if n := int64(strings.Count(run(t, "consume", "orders", admin), "logged-in")); n != kafka.done.Load() {
		t.Errorf("the topic has %d records, want %d", n, kafka.done.Load())
	}
	if n := int64(strings.Count(run(t, "consume", "shop.tasks", admin), "amqp")); n < amqp.done.Load() {
		t.Errorf("the queue has %d messages, want at least %d", n, amqp.done.Load())
	}
	if publish("pay") == nil {
		t.Error("the user of one virtual host has published in another, want a refusal")
	}
	for _, b := range brokers {
		wantAllClosed(t, b)
	}
}

func publishOnce(url string, encrypted *tls.Config) error {
	c, err := rabbit.DialTLS(url, encrypted)
	if err != nil {
		return err
	}
	defer c.Close()
	channel, err := c.Channel()
	if err == nil {
		err = channel.Confirm(false)
	}
	if err != nil {
		return err
	}
	return confirmOne(channel)
}
