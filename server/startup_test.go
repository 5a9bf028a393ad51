package server_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/server/servertest"
)

const shopDefinitions = "\ufeff" + `{
  "$schema": "unused",
  "vhosts": [{"name": "shop"}],
  "users": [{"name": "app", "password": "secret", "tags": ""}],
  "permissions": [{"user": "app", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}],
  "policies": [{"name": "short", "vhost": "shop", "pattern": "^mail", "definition": {"max-length": 5}}],
  "exchanges": [{"name": "events", "vhost": "shop", "type": "topic"}],
  "queues": [{"name": "mail", "vhost": "shop", "arguments": {"x-message-ttl": 1000}}],
  "bindings": [{"source": "events", "vhost": "shop", "destination": "mail", "routing_key": "#"}]
}`

func definitionsFile(t *testing.T, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "definitions.json")
	testkit.Must(t, os.WriteFile(file, []byte(strings.ReplaceAll(content, "\n", "\r\n")), 0o600))
	return file
}

func shopSettings(t *testing.T) map[string]string {
	t.Helper()
	return map[string]string{
		config.CreateTopics: "orders:3, state:::compact,", config.CreateQueues: "jobs",
		config.DefinitionsFile: definitionsFile(t, shopDefinitions),
	}
}

func checkShop(t *testing.T, b *servertest.Broker, replicas int) {
	t.Helper()
	img := b.Services().Node.Image()
	if o := img.Topic("orders"); o == nil || len(o.Partitions) != 3 || len(o.Partitions[0].Replicas) != replicas {
		t.Fatalf("orders: %+v", o)
	}
	if s := img.Topic("state"); s == nil || s.Configs["cleanup.policy"] != "compact" {
		t.Fatalf("state: %+v", s)
	}
	if img.Queue("/", "jobs") == nil || img.Queue("shop", "mail") == nil || img.Exchange("shop", "events") == nil ||
		img.Users == nil {
		t.Fatal("a queue, the exchange or the user is missing")
	}
}

func TestRestartLeavesStartupObjectsUnchanged(t *testing.T) {
	t.Parallel()
	settings := shopSettings(t)
	settings["log.dirs"] = t.TempDir()
	b := servertest.Start(t, settings)
	checkShop(t, b, 1)
	before := b.Services().Node.Image()
	b.Stop()

	settings[config.CreateTopics] = "orders:5,state,added"
	changed := strings.NewReplacer("1000", "2000", "topic", "fanout").Replace(shopDefinitions)
	settings[config.DefinitionsFile] = definitionsFile(t, changed)
	b = servertest.Start(t, settings)
	checkShop(t, b, 1)
	after := b.Services().Node.Image()
	if after.Topic("added") == nil || after.Topic("orders").ID != before.Topic("orders").ID ||
		after.Queue("shop", "mail").ID != before.Queue("shop", "mail").ID {
		t.Error("the restart did not only add the new topic")
	}
}

func TestAllBrokersCreateTheSameStartupObjects(t *testing.T) {
	t.Parallel()
	for _, b := range servertest.StartCluster(t, 3, func(int) map[string]string { return shopSettings(t) }) {
		checkShop(t, b, 3)
	}
}

func TestStartupTopicWaitsForEnoughBrokers(t *testing.T) {
	t.Parallel()
	join := servertest.Start(t, nil).GossipAddress()
	second := servertest.Launch(t, map[string]string{"node.id": "2", "balsa.join": join, config.CreateTopics: "t:1:3"})
	testkit.Until(t, "the reason why the broker is not ready", func() bool {
		err := second.Ready()
		if err == nil {
			t.Fatal("ready without the topic")
		}
		return strings.Contains(err.Error(), config.CreateTopics)
	})
	servertest.Start(t, map[string]string{"node.id": "3", "balsa.join": join})
	testkit.UntilOK(t, "the broker is ready", second.Ready)
}

func TestMistakeInStartupObjectsStopsASingleBroker(t *testing.T) {
	t.Parallel()
	start := func(setting, value string) error {
		settings := loopback.Broker(t)
		settings["log.dirs"], settings[setting] = t.TempDir(), value
		c, err := config.NewBroker(settings)
		if err != nil {
			return err
		}
		s, err := server.Start(t.Context(), server.Options{Config: c})
		if err != nil {
			return err
		}
		return errors.Join(s.WaitReady(t.Context()), s.Stop())
	}
	for _, c := range []struct{ setting, value, want string }{
		{config.CreateTopics, "a:0", "not a number of partitions"},
		{config.CreateTopics, "a:1 b:2", "not a number of partitions"},
		{config.CreateTopics, "a:1:1:keep", "neither delete nor compact"},
		{config.CreateTopics, "a:1:1:compact:x", "comma-separated"},
		{config.CreateTopics, "a/b", "a/b"},
		{config.CreateTopics, "a:1,a:2", "listed twice"},
		{config.CreateTopics, "__consumer_offsets", "internal topic"},
		{config.CreateTopics, "a:1:3", "replication factor"},
		{config.CreateTopics, "a:1:1:compact,delete", "only one cleanup policy"},
		{config.CreateQueues, `"a,b"`, "remove the quotes"},
		{config.CreateQueues, "amq.x", "reserved prefix"},
		{config.DefinitionsFile, t.TempDir(), "is a directory"},
		{config.DefinitionsFile, definitionsFile(t, "{\n\"queues\": [],\n}"), "line 3"},
		{config.DefinitionsFile, definitionsFile(t, `{"exchanges": [{"name": "x", "type": "odd"}]}`), "exchanges x"},
	} {
		err := start(c.setting, c.value)
		if err == nil || !strings.Contains(err.Error(), c.setting) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s=%s: got %v, want %q", c.setting, c.value, err, c.want)
		}
	}
}

func TestChosenPortIsHeldUntilTheBrokerStops(t *testing.T) {
	t.Parallel()
	b := servertest.Launch(t, map[string]string{
		"listeners": "PLAINTEXT://" + loopback.Any(t), "balsa.join": loopback.Fixed(t), // never becomes ready
	})
	take := func() error {
		l, err := net.Listen("tcp", b.KafkaAddress())
		if err != nil {
			return err
		}
		return l.Close()
	}
	if take() == nil {
		t.Error("another socket got the port of a starting broker")
	}
	b.Stop()
	testkit.UntilOK(t, "the port is free", take)
}
