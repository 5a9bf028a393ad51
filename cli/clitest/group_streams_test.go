package clitest

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/streamstest"
)

// streamsBroker starts a broker that assigns tasks without a delay.
func streamsBroker(t *testing.T) commands {
	return commands{t, testBroker(t, map[string]string{"group.streams.initial.rebalance.delay.ms": "0"})}
}

// streamsMember returns a member of the group "app" that reads the topic "orders".
func (c commands) streamsMember(id string) *streamstest.Member {
	return streamstest.New(c.t, c.client(kgo.ClientID("client-"+id)), "app", id, "orders")
}

func TestStreamsGroupIsDescribedWithItsTasks(t *testing.T) {
	t.Parallel()
	c := streamsBroker(t)
	c.must("topic create orders -p 2")
	c.must("topic create returns -p 1")
	c.produce("orders", 0, 5)
	a := c.streamsMember("a")
	a.Join.Topology.Subtopologies[0].SourceTopics = []string{"orders", "returns"}
	a.Join.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "shop-1", Port: 8080}
	a.Join.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "east"}}
	streamstest.AwaitTasks(4, 0, a)
	a.Commit("orders", 0, 3)

	// The topic returns has no partition for task 1.
	c.must("group list --type streams", "app streams streams Stable 1")
	c.must("group describe app", "group app streams, Stable", "1 member",
		"app-repartition:0,1 orders:0,1 returns:0 MEMBER", "a process-a shop-1:8080 zone=east 0:0,1 1:0,1 -",
		"0 source orders 0 source returns 0 repartition sink app-repartition",
		"1 repartition source app-repartition 1 changelog app-changelog", "orders 0 3 5 2 client-a a")
	c.must("group lag", "app Stable 1 5 2")
	c.must("group list --topic orders", "app streams Stable 1 2")
	c.must("topic describe orders --groups", "app streams Stable 1 2")

	// A second process takes half of the tasks, and keeps the state of the other's.
	c.must("config set --group app streams.num.standby.replicas=1")
	b := c.streamsMember("b")
	b.Join.Topology = a.Join.Topology
	streamstest.AwaitTasks(2, 1, a, b)
	described := decode[[]operations.GroupState](c, "group describe app", base.ExitOK)[0]
	want := operations.Tasks{"1": b.Standby[0].Partitions}
	if got := described.Members[1].Streams; got.Process != "process-b" || !reflect.DeepEqual(got.Standby, want) {
		t.Errorf("the second member is described as %+v, want process-b with the standby tasks %v", got, want)
	}
}

func TestStreamsGroupIsChangedOnlyWithoutMembers(t *testing.T) {
	t.Parallel()
	c := streamsBroker(t)
	c.must("topic create orders -p 2")
	c.produce("orders", 0, 5)
	a, static := c.streamsMember("a"), c.streamsMember("b")
	static.Join.InstanceID = new("shop-2")
	streamstest.AwaitTasks(2, 0, a, static)
	a.Commit("orders", 0, 3)
	a.Commit("app-repartition", 0, 0)

	c.fails("group reset-offsets app --to-start --execute", base.ExitFailed, "has 2 members")
	c.fails("group delete app --dry-run", base.ExitFailed, "has members")
	c.fails("group delete app", base.ExitFailed, "has members")
	c.fails("group delete-offsets app --topic orders", base.ExitFailed, "consumes the topic")
	c.fails("consume orders --group app", base.ExitFailed, "INCONSISTENT_GROUP_PROTOCOL")
	c.fails("consume orders --share-group app", base.ExitFailed, "is a streams group")

	c.must("group remove-member app a shop-2", "a - ", "b shop-2 ", "removed")
	if err := a.Heartbeat(); !errors.Is(err, kerr.UnknownMemberID) {
		t.Errorf("the heartbeat of a removed member got %v, want UNKNOWN_MEMBER_ID", err)
	}
	c.must("group describe app", "streams, Empty", "0 members", "0 source orders", "total lag: 2")

	// The application continues at the offsets of a file.
	file := writeFile(t, c.must("group export-offsets app", "orders,0,3"))
	c.must("group reset-offsets app --to-end --execute", "orders 0 3 5")
	c.must("group reset-offsets app --from-file "+file+" --execute", "orders 0 5 3")
	next := c.streamsMember("c")
	streamstest.AwaitTasks(4, 0, next)
	next.StartsAt("orders", 0, 3)
	next.Leave()

	c.must("group delete-offsets app --topic app-repartition:0", "offset deleted")
	c.must("group delete app", "app: deleted")
	c.fails("group describe app", base.ExitNotFound, "there is no group app")
}

func TestDescriptionSaysWhyAStreamsGroupCannotWork(t *testing.T) {
	t.Parallel()
	c := streamsBroker(t)
	c.must("topic create returns -p 3")
	a := c.streamsMember("a")
	join := &a.Join.Topology.Subtopologies[0]
	join.SourceTopics = []string{"orders", "returns"}
	join.CopartitionGroups = []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{
		{SourceTopics: []int16{0, 1}},
	}
	a.Join.Topology.Subtopologies[1].StateChangelogTopics[0].ReplicationFactor = 3

	a.AwaitStatus("Source topics")
	c.must("group describe app", "streams, NotReady", "problem: Source topics orders are missing.")
	c.must("group list --state NotReady", "app streams")
	c.must("group list --topic returns", "app streams NotReady 0")

	c.must("topic create orders -p 2")
	c.must("group describe app", "do not have the same number of partitions: [{orders=2, returns=3}]")

	c.must("topic alter orders --partitions 3")
	a.AwaitStatus("Creation failed")
	c.must("group describe app", "Internal topics are missing: app-changelog; Creation failed: app-changelog (")

	c.must("topic create app-changelog -p 3")
	streamstest.AwaitTasks(6, 0, a)
	if out := c.must("group describe app", "Stable"); strings.Contains(out, "problem") {
		t.Errorf("a stable group is described with a problem:\n%s", out)
	}

	a.Join.ShutdownApplication = true
	a.AwaitStatus("shutdown")
	c.must("group describe app", "problem: The member a has asked the whole application to stop.")
}

func TestTextsOfAStreamsMemberCannotControlTheTerminal(t *testing.T) {
	t.Parallel()
	const text = "x\x1b[2J\nforged"
	c := streamsBroker(t)
	c.must("topic create orders -p 1")
	a := c.streamsMember(text)
	a.Join.Topology.Subtopologies[0].SubtopologyID = text
	a.Join.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: text}
	a.Join.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: text, Value: text}}
	streamstest.AwaitTasks(2, 0, a)
	a.Join.ShutdownApplication = true
	a.AwaitStatus("shutdown")
	out := c.must("group describe app", `process-x`, `\nforged`)
	if strings.Contains(out, "\x1b") || strings.Contains(out, "\nforged") {
		t.Errorf("the description has a member's control characters:\n%q", out)
	}
}

func TestBrokerWithoutStreamsGroupsHasNoSuchGroup(t *testing.T) {
	t.Parallel()
	old := otherBroker(t, kfake.MaxVersions(kversion.V3_9_0()))
	old.fails("group describe app", base.ExitNotFound, "there is no group app")
	disabled := commands{t, testBroker(t, map[string]string{"group.coordinator.rebalance.protocols": "classic"})}
	disabled.fails("group describe app", base.ExitNotFound, "there is no group app")
}

// cutAtStreamsDescribe is a connection that breaks when a client sends StreamsGroupDescribe.
type cutAtStreamsDescribe struct{ net.Conn }

func (c cutAtStreamsDescribe) Write(frame []byte) (int, error) {
	if kmsg.Key(binary.BigEndian.Uint16(frame[4:])) == kmsg.StreamsGroupDescribe {
		return 0, errors.Join(net.ErrClosed, c.Close())
	}
	return c.Conn.Write(frame)
}

func TestStreamsGroupThatCannotBeDescribedIsNotCalledMissing(t *testing.T) {
	t.Parallel()
	c := streamsBroker(t)
	c.streamsMember("a").AwaitStatus("Source topics")
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return cutAtStreamsDescribe{conn}, err
	}
	adm := operations.NewClient(c.client(kgo.Dialer(dial), kgo.RequestRetries(0)))
	if _, err := operations.DescribeGroup(t.Context(), adm, "app"); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a description over a breaking connection got %v, want the connection's error", err)
	}
}

func TestMetricsCountStreamsGroups(t *testing.T) {
	t.Parallel()
	address, broker := runBroker(t, map[string]string{
		"balsa.http.listen": "127.0.0.1:0", "group.streams.initial.rebalance.delay.ms": "0",
	})
	c := commands{t, address}
	exports := func(path, sample string) {
		t.Helper()
		resp, err := http.Get("http://" + broker.HTTPAddress() + path)
		testkit.Must(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		testkit.Must(t, err)
		if !strings.Contains(string(body), sample+"\n") {
			t.Errorf("%s has\n%swant %s", path, body, sample)
		}
	}
	a := c.streamsMember("a")
	a.AwaitStatus("Source topics")
	exports("/metrics", `balsa_group_groups{state="NotReady",type="streams"} 1`)

	c.must("topic create orders -p 1")
	c.produce("orders", 0, 5)
	streamstest.AwaitTasks(2, 0, a)
	a.Commit("orders", 0, 3)
	exports("/metrics", `balsa_group_groups{state="Stable",type="streams"} 1`)
	exports("/metrics", `balsa_group_members{type="streams"} 1`)
	exports("/metrics/kafka", `kafka_consumergroup_members{consumergroup="app"} 1`)
	exports("/metrics/kafka", `kafka_consumergroup_lag{consumergroup="app",partition="0",topic="orders"} 2`)
}

func TestStatusNamesWhatKeepsAStreamsGroupStuck(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for several samples of the lag")
	}
	t.Parallel()
	c := commands{t, testBroker(t, map[string]string{
		"group.streams.initial.rebalance.delay.ms": "0", "balsa.consumer.stuck.ms": "1000",
		"group.streams.session.timeout.ms": "600000", "group.streams.max.session.timeout.ms": "600000",
	})}
	c.must("topic create orders -p 2")
	a, b := c.streamsMember("a"), c.streamsMember("b")
	streamstest.AwaitTasks(2, 0, a, b)

	// One member is stuck, while the other keeps committing.
	stuck, busy := a.Active[0].Partitions[0], b.Active[0].Partitions[0]
	c.produce("orders", stuck, 5)
	a.Commit("orders", stuck, 1)
	producer := c.client()
	testkit.UntilOK(t, "the status names the stuck member", func() error {
		r, err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: busy}).First()
		testkit.Must(t, err)
		b.Commit("orders", busy, r.Offset)
		if out := c.must("cluster status"); !strings.Contains(squeezed(out), "The client client-a at") {
			return errors.New(out)
		}
		return nil
	})

	c.must("topic alter orders --partitions 3")
	a.AwaitStatus("different number of partitions")
	c.awaits("cluster status", "Its members are told: \"Existing topic app-")
}

func TestStreamsApplicationContinuesAfterARestore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := withDirectory(t, dir)
	c.awaitStore()
	c.must("topic create orders -p 1")
	c.produce("orders", 0, 5)
	c.must("config set --group app streams.num.standby.replicas=1 streams.initial.rebalance.delay.ms=0")
	a := c.streamsMember("a")
	streamstest.AwaitTasks(2, 0, a)
	c.produce("app-repartition", 0, 4)
	a.Commit("orders", 0, 4)
	a.Commit("app-repartition", 0, 3)
	c.must("topic trim app-repartition --before 3 --yes")
	c.must("backup create --wait", "is complete: 3 topics")

	restored := withDirectory(t, dir)
	restored.awaitStore()
	restored.must("backup restore --wait")
	restored.must("config get --group app", "streams.num.standby.replicas 1")
	restored.must("group remove-member app a") // instead of waiting for its session to expire
	b := restored.streamsMember("b")
	streamstest.AwaitTasks(2, 0, b)
	b.StartsAt("orders", 0, 4)
	b.StartsAt("app-repartition", 0, 3)
	b.Commit("app-repartition", 0, 4)
	restored.must("group describe app", "streams, Stable", "1 member", "total lag: 1")

	// A single topic brings its offsets back into the existing group.
	a.Leave()
	c.must("topic delete orders --yes")
	c.must("backup restore --topic orders --wait")
	next := c.streamsMember("c")
	streamstest.AwaitTasks(2, 0, next)
	next.StartsAt("orders", 0, 4)
}
