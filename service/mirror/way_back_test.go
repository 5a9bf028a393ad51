package mirror_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// put writes a record with a key. A nil value is a tombstone.
func (b *broker) put(topic, key string, value []byte) {
	b.t.Helper()
	record := &kgo.Record{Topic: topic, Key: []byte(key), Value: value}
	testkit.Must(b.t, b.kafka.ProduceSync(b.t.Context(), record).FirstErr())
}

// firstKey returns the key of the oldest record of a topic.
func (b *broker) firstKey(topic string) string {
	b.t.Helper()
	cl := b.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	return string(cl.PollRecords(b.t.Context(), 1).Records()[0].Key)
}

// bind stores a ZeroMQ endpoint. The broker allows no ports, so it opens none.
func (b *broker) bind(topic string, port int) {
	b.t.Helper()
	set := map[string]*string{config.ZeroMQEndpoints: new(fmt.Sprint(port))}
	testkit.Must(b.t, b.node.Admin.AlterConfigs(b.t.Context(), admin.ResourceTopic, topic, set, false))
}

func (b *broker) setDefault(setting, value string) {
	b.t.Helper()
	set := map[string]*string{setting: &value}
	testkit.Must(b.t, b.node.Admin.AlterConfigs(b.t.Context(), admin.ResourceBroker, "", set, false))
}

func TestRuleM6FormerPrimaryTrustsNoCompactionInItsAbsence(t *testing.T) {
	t.Parallel()
	first, second := startPair(t, "log.cleaner.backoff.ms", "100")
	first.createTopic("people", 1, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("100"),
		"min.cleanable.dirty.ratio": new("0.01"), "max.compaction.lag.ms": new("100"),
	})
	first.put("people", "erased", []byte("1"))
	second.awaitCopied(2)
	second.awaitRound()
	second.do(api.MirrorFailover, all)

	// The former primary never learns that tombstones were kept only briefly.
	second.set("people", "delete.retention.ms", new("100"))
	second.put("people", "erased", nil)
	testkit.UntilOK(t, "the expiry of the tombstone", func() error {
		time.Sleep(100 * time.Millisecond) // Only a record in a later segment lets the cleaner continue.
		second.put("people", "tick", []byte("1"))
		return equal(second.firstKey("people"), "tick")
	})
	second.set("people", "delete.retention.ms", nil)
	second.reverse()
	first.awaitGap("records:people", api.SeverityNote)
	first.refuses(api.MirrorReverse, all, "keys that the source has deleted")

	// A further reason does not hide this one.
	second.deleteTopic("people")
	first.await("the stop", func(m *api.Mirror) bool { return m.Stopped == 1 })
	first.awaitRound()
	named := fmt.Sprint(first.do(api.MirrorFailover, api.MirrorChange{Topics: "people", DryRun: true}).LeftOut)
	if !strings.Contains(named, "was deleted") || !strings.Contains(named, "tombstones") {
		t.Errorf("the failover names %s, want both the deletion and the tombstones", named)
	}
}

func TestResetKeepsTheSettingsThatAreNotCopied(t *testing.T) {
	t.Parallel()
	first, second := startPair(t, "balsa.remote.url", "file://"+t.TempDir())
	second.alterMirror(config.MirrorTiering, "true")
	first.createTopic("audit", 1, map[string]*string{
		config.RemoteStorageEnable: new("true"), "local.retention.ms": new("5000"), "min.insync.replicas": new("1"),
	})
	first.set("orders", config.RemoteStorageEnable, new("true"))
	before := first.overrides("audit")
	second.awaitCopied(2)
	second.do(api.MirrorFailover, trial)
	first.produce("audit", "never copied")
	second.reverse()
	testkit.Must(t, equal(first.status().Settings[config.MirrorTiering], "true"))
	if topics := second.status().Topics; !topics[0].NotReversed || topics[1].NotReversed {
		t.Errorf("the new primary reports %+v, want only audit as not reversed", topics)
	}

	// The settings outlast the controller that has deleted the topic, and do not depend on the source's.
	first.alterMirror(config.MirrorTiering, "false")
	first.do(api.MirrorPause, all)
	first.do(api.MirrorReset, api.MirrorChange{Topics: "audit"})
	first.stop()
	first.start()
	first.do(api.MirrorResume, all)
	first.awaitCopied(2)
	testkit.Must(t, equal(first.overrides("audit"), before))

	// They apply once. Deleting the copy is the way to drop them.
	first.awaitRound()
	first.deleteTopic("audit")
	first.awaitRound()
	testkit.Must(t, equal(first.overrides("audit"), "map[]"))
}

func TestInheritedRetentionStaysInheritedAfterASwitch(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	second.reverse()
	for _, b := range []*broker{first, second} {
		b.setDefault("log.retention.ms", "2592000000")
		first.awaitRound()
	}
	first.reverse()
	testkit.Must(t, equal(first.overrides("orders")+second.overrides("orders"), "map[]map[]"))
}

func TestStoppedCopyNamesWhatTheSuccessorLacks(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	src.createTopic("a.b", 1, nil)
	src.produce("a.b", "a", "b", "c")
	b.awaitCopied(2)
	b.awaitRound()
	src.deleteTopic("a.b")
	b.await("the stop", func(m *api.Mirror) bool { return m.Stopped == 1 })
	src.createTopic("a.b", 1, nil)
	src.produce("a.b", "a")
	b.await("the new reason", func(m *api.Mirror) bool {
		return strings.HasSuffix(m.Topics[0].Reason, "created again")
	})

	plan := fmt.Sprint(b.do(api.MirrorReset, api.MirrorChange{Topics: `a\.b`, DryRun: true}).Destroys)
	if !strings.Contains(plan, "offsets 1 to 2") {
		t.Errorf("the reset would destroy %s, want the offsets that the source lacks", plan)
	}
	b.refuses(api.MirrorPromote, all, `--topics 'a\.b'`) // Without the backslash, it would also select a-b.
}

func TestZeroMQEndpointsAreNamed(t *testing.T) {
	t.Parallel()
	const id = "setting:" + config.ZeroMQEndpoints
	src, b := startPair(t)
	src.manage(http.MethodPut, object{"durable": true}, "queues", "/", "jobs")
	for i, topic := range []string{"orders", "jobs"} {
		src.bind(topic, 6000+i)
	}
	names := func(topics string) func(*api.Mirror) bool {
		return func(m *api.Mirror) bool {
			return slices.ContainsFunc(m.LeftOut, func(n api.MirrorNotice) bool {
				return n.ID() == id && strings.Contains(n.Reason, topics)
			})
		}
	}
	b.await("both topics to be named", names("topics jobs"))
	b.bind("orders", 6000)
	b.await("only the queue to be named", names("topic jobs"))
	b.bind("jobs", 6001)
	b.awaitGap(id, "")
}

func TestResetSparesTheOriginalOfTheSourcesCopy(t *testing.T) {
	t.Parallel()
	east, west := startPair(t)
	east.create(west.address, 0)
	east.refuses(api.MirrorReset, api.MirrorChange{Topics: ".*", Force: true}, "is a copy of this cluster's")
	east.produce("orders", "d")
}
