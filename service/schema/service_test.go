package schema_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/service/schema/format"
)

func TestOnlyAnAcceptedChangeCreatesTheTopic(t *testing.T) {
	t.Parallel()
	b := start(t, map[string]string{"balsa.schema.topic": "own"})
	c := clientOf(t, b)
	c.expect("GET /subjects", "", "[]")
	c.expect("POST /subjects/a/versions", submission("nonsense"), "42201")
	c.expect("DELETE /subjects/a", "", "40401")
	c.expect("POST /balsa/adopt", "", "42205")
	for topic := range b.Services().Node.Image().Topics() {
		t.Errorf("the topic %s exists", topic.Name)
	}
	c.expect("POST /subjects/a/versions", submission(`"int"`), `"id":1,`)
	c.expect("GET /balsa/status", "", `"topic":"own","state":"owned"`)
}

func TestRuleG6AnotherRegistryKeepsItsTopicUntilItIsAdopted(t *testing.T) {
	t.Parallel()
	b := start(t, map[string]string{"group.initial.rebalance.delay.ms": "0"})
	c, other, records := clientOf(t, b), kafkaClient(t, b), recordedTopic(t)
	writeForeignTopic(t, other, records[:3])
	join := &kmsg.JoinGroupRequest{
		Group: "schema-registry", ProtocolType: "sr", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		InstanceID: new("server"), Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "v0"}},
	}
	testkit.Until(t, "the other registry has joined its group", func() bool {
		joined, err := join.RequestWith(t.Context(), other)
		return err == nil && joined.ErrorCode == 0
	})
	c.expect("GET /subjects/user/versions", "", "[1]")
	c.expect("POST /subjects/new/versions", submission(`"int"`), "balsa schema adopt")
	c.expect("PUT /mode", `{"mode":"READONLY"}`, "42205")
	c.expect("DELETE /subjects/user", "", "42205")
	c.expect("POST /balsa/adopt", "", "still running")

	testkit.Must(t, other.ProduceSync(t.Context(), records[3:]...).FirstErr())
	c.expect("POST /subjects/old/versions", submission(`{"type":"long"}`), `"id":90,`)
	if got := len(readTopic(t, b)); got != len(records) {
		t.Fatalf("the topic has %d records, and the other registry has written %d", got, len(records))
	}

	_, err := kadm.NewClient(other).LeaveGroup(t.Context(), kadm.LeaveGroup(join.Group).InstanceIDs("server"))
	testkit.Must(t, err)
	c.expect("POST /balsa/adopt", "", `"state":"owned"`)
	c.expect("POST /balsa/adopt", "", `"state":"owned"`)
	c.expect("POST /subjects/new/versions", submission(`"int"`), `"id":92,`) // 91 was deleted permanently
}

func TestATopicWithOtherDataIsNotAdopted(t *testing.T) {
	t.Parallel()
	b := start(t, nil)
	writeForeignTopic(t, kafkaClient(t, b), []*kgo.Record{kgo.KeyStringRecord("k", "1"), kgo.KeyStringRecord("k", "2")})
	clientOf(t, b).expect("POST /balsa/adopt", "", "2 other records")
	clientOf(t, b).expect("GET /balsa/status", "", `"state":"foreign","unreadable":2`)
}

func TestRuleG4ACopyOfTheTopicSkipsIDs(t *testing.T) {
	t.Parallel()
	b := start(t, nil)
	c := clientOf(t, b)
	c.expect("POST /subjects/a/versions", submission(`"int"`), `"id":1,`)
	saved := readTopic(t, b)
	c.expect("POST /subjects/lost/versions", submission(`"long"`), `"id":2,`)
	c.expect("GET /schemas/ids/2", "", "long")

	admin := kadm.NewClient(kafkaClient(t, b))
	release := []kadm.AlterConfig{{Name: "balsa.schema.registry", Value: new("false")}}
	_, err := admin.AlterTopicConfigs(t.Context(), release, "_schemas")
	testkit.Must(t, err)
	_, err = admin.DeleteTopic(t.Context(), "_schemas")
	testkit.Must(t, err)
	c.expect("GET /schemas/ids/2", "", "40403")

	for i, r := range saved {
		saved[i] = kgo.KeySliceRecord(r.Key, r.Value)
	}
	writeForeignTopic(t, kafkaClient(t, b), saved)
	c.expect("POST /balsa/adopt", "", `"state":"owned"`)
	c.expect("GET /schemas/ids/1", "", "int")
	var first struct{ ID int }
	_, response := c.do("POST /subjects/b/versions", submission(`"string"`))
	if json.Unmarshal([]byte(response), &first) != nil || first.ID < 10_002 {
		t.Fatalf("too few IDs are skipped: %s", response)
	}
	c.expect("POST /subjects/c/versions", submission(`"bytes"`), fmt.Sprintf(`"id":%d,`, first.ID+1))
	c.expect("POST /subjects/:.new:c/versions", submission(`"bytes"`), fmt.Sprintf(`"id":%d,`, first.ID-1))
}

func TestIDsSurviveCompactionAndARestart(t *testing.T) {
	t.Parallel()
	settings := map[string]string{
		"log.dirs": t.TempDir(), "log.cleaner.backoff.ms": "20", "log.cleaner.max.compaction.lag.ms": "1",
		"log.cleaner.delete.retention.ms": "0",
	}
	b := start(t, settings)
	c := clientOf(t, b)
	c.expect("POST /subjects/kept/versions", submission(`"int"`), `"id":1,`)
	c.expect("POST /subjects/removed/versions", submission(`"long"`), `"id":2,`)
	c.expect("DELETE /subjects/removed", "", "[1]")
	c.expect("DELETE /subjects/removed?permanent=true", "", "[1]")
	c.expect("GET /schemas/ids/2", "", "40403")
	c.expect("DELETE /subjects/kept", "", "[1]")
	testkit.Until(t, "the removed schema is compacted away", func() bool {
		return !slices.ContainsFunc(readTopic(t, b), func(r *kgo.Record) bool { return bytes.Contains(r.Value, []byte("long")) })
	})
	b.Stop()

	c = clientOf(t, start(t, settings))
	c.expect("GET /schemas/ids/1", "", `"deleted":true`)
	c.expect("GET /schemas/ids/2", "", "40403")
	c.expect("POST /subjects/new/versions", submission(`"string"`), `"id":3,`)
}

func TestEveryPortServesTheRegistry(t *testing.T) {
	t.Parallel()
	address := loopback.Fixed(t)
	b := start(t, map[string]string{"balsa.schema.listen": address})
	own := client{t: t, root: "http://" + address}
	tunnel := client{t: t, root: "http://any" + api.RegistryPath, transport: api.Tunnel(kafkaClient(t, b).Request)}
	withDoc := func(quotes int) string {
		return submission(`{"type":"enum","name":"E","symbols":["A"],"doc":"` + strings.Repeat(`\"`, quotes) + `"}`)
	}
	for _, c := range []client{tunnel, own, clientOf(t, b)} {
		c.expect("POST /subjects/a%2F..%2F/versions", withDoc(format.MaxTextBytes/2-100), `"id":1,`)
		c.expect("POST /subjects/b/versions", withDoc(format.MaxTextBytes/2), "42209")
		c.expect("GET //subjects/", "", `["a/../"]`)
		c.expect("GET /metrics", "", `"error_code":404`)
		c.expect("GET /../metrics", "", `"error_code":404`)
		c.expect("PATCH /subjects", "", `"error_code":405`)
		c.header = http.Header{"Sec-Fetch-Site": {"cross-site"}}
		c.expect("POST /subjects/c/versions", submission(`"int"`), "40301")
	}
}

func TestHTTPPortsDoNotBypassTheLoginOfClients(t *testing.T) {
	t.Parallel()
	address := loopback.Fixed(t)
	b := start(t, map[string]string{
		"balsa.schema.listen": address, "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT",
		"balsa.amqp.listen": "", "balsa.rocketmq.listen": "", "balsa.http.security": "plaintext",
	})
	for _, c := range []client{{t: t, root: "http://" + address}, clientOf(t, b)} {
		c.expect("GET /subjects", "", `"error_code":403`)
		c.expect("POST /subjects/a/versions", submission(`"int"`), `"error_code":403`)
	}
}

func TestStrangersNeitherSeeNorAdoptTheTopic(t *testing.T) {
	t.Parallel()
	authorizer := "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	c := clientOf(t, start(t, map[string]string{"authorizer.class.name": authorizer}))
	for _, request := range []string{"GET /balsa/status", "POST /balsa/adopt", "GET /v1/metadata/id"} {
		c.expect(request, "", "40301")
	}
}

func TestAMirrorThatMayBringTheTopicPreventsItsCreation(t *testing.T) {
	t.Parallel()
	b := start(t, nil)
	node := b.Services().Node
	testkit.Must(t, node.Metadata.Change(t.Context(), meta.CreateMirror{
		Name: "old", SourceClusterID: "other", Settings: map[string]string{"bootstrap.servers": loopback.Fixed(t)},
	})[0])
	clientOf(t, b).expect("POST /subjects/a/versions", submission(`"int"`), "mirror alter old --exclude-topics _schemas")
	testkit.Must(t, node.Metadata.Change(t.Context(), meta.DeleteMirror{Name: "old"})[0])
	clientOf(t, b).expect("POST /subjects/a/versions", submission(`"int"`), `"id":1,`)
}
