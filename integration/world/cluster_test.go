//go:build integration

package world

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// observer is the super user with which the test uses Kafka's protocol. Commands and mirrors are anonymous, so an ACL
// can hide something from a mirror but not from the test.
const observer, observerPassword = "observer", "the observer's password"

// cluster is a cluster of one broker, with what it must contain. It backs up, evicts and sweeps only on request.
type cluster struct {
	*harness.Cluster
	w        *walk.Walk
	name, id string

	topics  topics            // for the standby, what it had when it was last checked
	lost    map[position]bool // the records whose only copy the test has destroyed
	secrets map[string]string // the last secret that each user has received here
	origins []*cluster        // the clusters from which it has restored something, directly or not
	fenced  bool              // another cluster has taken over its objects
	gone    bool
	older   bool // it runs the baseline from which the test upgrades
}

func (m *model) startCluster(name string, s store) *cluster {
	c := &cluster{w: m.Walk, name: name, topics: topics{}, lost: map[position]bool{}, older: m.binary != ""}
	c.secrets = map[string]string{}
	c.Cluster = harness.StartForTest(m.T, harness.Options{
		Nodes: 1, Binary: m.binary, Listeners: []string{"PLAINTEXT", "SASL_PLAINTEXT"},
		Set: []string{
			s.setting(), "balsa.backup.interval.ms=-1", "balsa.remote.sweep.interval.ms=-1",
			"balsa.backup.retention.ms=1", // Backups expire as soon as their files are old.
			"log.retention.check.interval.ms=200", "balsa.journal.bytes=1048576", "balsa.log.level=warn",
			"log.cleaner.backoff.ms=200", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
			"balsa.amqp.listen=", "balsa.rocketmq.listen=",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"allow.everyone.if.no.acl.found=true", "super.users=User:" + observer, "sasl.enabled.mechanisms=PLAIN",
			"balsa.http.security=plaintext", // It would otherwise require a login, as one of the listeners does.
		},
	})
	c.anonymously(func(ctx context.Context, admin *kadm.Client) error {
		metadata, err := admin.BrokerMetadata(ctx)
		c.id = metadata.Cluster
		return err
	})
	c.await("has created its marker", func(context.Context) error {
		if !slices.ContainsFunc(harness.StoreFiles(m.T, s.dir, "marker*"), c.wrote) {
			return os.ErrNotExist
		}
		return nil
	})
	return c
}

// deadline ends a step that hangs.
func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func (c *cluster) await(what string, f func(context.Context) error) {
	c.w.Helper()
	ctx := deadline(c.w.T)
	testkit.Must(c.w.T, harness.Until(ctx, 50*time.Millisecond, c.name+" "+what, func() error { return f(ctx) }))
}

func (c *cluster) api() api.Client { return api.Client{Root: "http://" + c.Nodes[0].HTTPAddr} }

func (c *cluster) try(args ...string) (string, bool) { return c.w.Try(c.name, c.Cluster, args...) }

func (c *cluster) run(args ...string) string {
	c.w.Helper()
	return c.w.Command(c.name, c.Cluster, args...)
}

// connect returns a new client of the observer, which has no outdated metadata. The caller closes it.
func (c *cluster) connect(opts ...kgo.Opt) *kgo.Client {
	client, err := c.Client(append(opts, kgo.SeedBrokers(c.Addresses("SASL_PLAINTEXT")...),
		kgo.SASL(plain.Auth{User: observer, Pass: observerPassword}.AsMechanism()), kgo.DisableClientMetrics(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	testkit.Must(c.w.T, err)
	return client
}

// administer makes a change with Kafka's protocol.
func (c *cluster) administer(f func(context.Context, *kadm.Client) error) {
	c.w.Helper()
	client := c.connect()
	defer client.Close()
	testkit.Must(c.w.T, f(deadline(c.w.T), kadm.NewClient(client)))
}

// anonymously is administer for a cluster that has no users yet.
func (c *cluster) anonymously(f func(context.Context, *kadm.Client) error) {
	c.w.Helper()
	client, err := c.Client()
	testkit.Must(c.w.T, err)
	defer client.Close()
	testkit.Must(c.w.T, f(deadline(c.w.T), kadm.NewClient(client)))
}

func (c *cluster) withChannel(f func(*amqp.Channel) error) error {
	conn, err := amqp.DialConfig("amqp://"+c.Addresses("SASL_PLAINTEXT")[0], amqp.Config{
		SASL: []amqp.Authentication{&amqp.PlainAuth{Username: observer, Password: observerPassword}},
	})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	channel, err := conn.Channel()
	if err != nil {
		return err
	}
	return f(channel)
}

func (c *cluster) registry() *sr.Client {
	client, err := sr.NewClient(sr.URLs(c.api().Root+api.RegistryPath), sr.HTTPClient(http.DefaultClient))
	testkit.Must(c.w.T, err)
	return client
}

// set changes a setting of a topic. An empty value removes the override.
func (c *cluster) set(topic, key, value string) {
	c.w.Helper()
	c.w.Step("%s: %s gets %s=%s", c.name, topic, key, value)
	change := kadm.AlterConfig{Name: key, Value: &value}
	if value == "" {
		change.Op = kadm.DeleteConfig
	}
	c.administer(func(ctx context.Context, admin *kadm.Client) error {
		altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{change}, topic)
		if err == nil && altered[0].Err != nil {
			err = fmt.Errorf("%w: %s", altered[0].Err, altered[0].ErrMessage)
		}
		return err
	})
}

func (c *cluster) deleteTopic(name string) {
	c.run("topic", "delete", name, "--yes", "--if-exists")
	delete(c.topics, name)
	maps.DeleteFunc(c.lost, func(at position, _ bool) bool { return at.topic == name })
}

func (c *cluster) running() bool { return c.Nodes[0].Running() }

func (c *cluster) stop() {
	if c.running() {
		c.w.Step("%s stops", c.name)
		testkit.Must(c.w.T, c.Nodes[0].Stop())
	}
}

func (c *cluster) restart() {
	c.stop()
	c.w.Step("%s starts", c.name)
	testkit.Must(c.w.T, c.Start(deadline(c.w.T)))
}

func (c *cluster) destroy() {
	c.w.Step("%s is gone for good", c.name)
	c.Close()
	c.gone = true
	testkit.Must(c.w.T, os.RemoveAll(c.Nodes[0].Dir))
}

// wrote reports whether an object is below the cluster's ID.
func (c *cluster) wrote(path string) bool { return strings.Contains(path, c.id) }

// uses reports whether an object is the cluster's own, or may have come to it with a restore.
func (c *cluster) uses(path string) bool {
	return c.wrote(path) || slices.ContainsFunc(c.origins, func(origin *cluster) bool { return origin.wrote(path) })
}

// remote returns the matching records that are not on the cluster's disk.
func (c *cluster) remote(matches func(value string) bool) []entry {
	return those(c.topics.entries(), func(e entry) bool {
		return e.offset < c.topics[e.topic].logs[e.partition].local && matches(e.value)
	})
}

// excuse notes that the store has lost the matching records. The cluster must keep those that are on its disk.
func (c *cluster) excuse(matches func(value string) bool) {
	for _, e := range c.remote(matches) {
		c.lost[e.position] = true
	}
}

func (c *cluster) hasLost(topic string) bool {
	return slices.ContainsFunc(c.topics.entries(), func(e entry) bool { return e.topic == topic && c.lost[e.position] })
}

// sweep enables sweeps until one has ended, and returns its error. No sweep is running when it returns.
func (c *cluster) sweep() (failure string) {
	for _, interval := range []string{"1000", "-1"} {
		c.administer(func(ctx context.Context, admin *kadm.Client) error {
			_, err := admin.AlterBrokerConfigs(ctx,
				[]kadm.AlterConfig{{Name: "balsa.remote.sweep.interval.ms", Value: &interval}})
			return err
		})
		c.await("applies the sweep interval "+interval, func(ctx context.Context) error {
			status, err := c.api().Remote(ctx)
			switch {
			case err != nil:
				return err
			case (status.Sweep == nil) != (interval == "-1"):
				return fmt.Errorf("the last sweep is %+v", status.Sweep)
			case status.Sweep != nil:
				failure = status.Sweep.Error
			}
			return nil
		})
	}
	return failure
}
