package mirror_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// startPair returns a primary whose topic orders has three records, and its standby.
func startPair(t *testing.T, set ...string) (primary, standby *broker) {
	t.Helper()
	primary, standby = startBroker(t, set...), startBroker(t, set...)
	primary.createTopic("orders", 1, nil)
	primary.produce("orders", "a", "b", "c")
	standby.create(primary.address, 1)
	return primary, standby
}

func (b *broker) trim(topic string, before int64) {
	b.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, before, -1)
	results, err := kadm.NewClient(b.client()).DeleteRecords(b.t.Context(), offsets)
	testkit.Must(b.t, err)
	testkit.Must(b.t, results.Error())
}

func (b *broker) awaitStart(topic string, want int64) {
	b.t.Helper()
	local, _ := b.node.Partition(b.node.Image().Topic(topic).ID, 0)
	testkit.UntilOK(b.t, "the log start", func() error { return equal(local.LogStart(), want) })
}

func (b *broker) deleteTopic(topic string) {
	b.t.Helper()
	_, err := b.admin.DeleteTopic(b.t.Context(), topic)
	testkit.Must(b.t, err)
}

func (b *broker) overrides(topic string) string {
	return fmt.Sprint(b.node.Image().Topic(topic).Configs)
}

func TestRuleM17SwitchComparesTheStartsOfTheLogs(t *testing.T) {
	t.Parallel()
	first, second := startPair(t, "log.retention.check.interval.ms", "100")
	second.reverse()
	first.reverse() // The next reversal uses this mirror again.
	second.alterMirror(config.MirrorPropertiesExclude, "retention.*")
	second.awaitRound()
	second.set("orders", "retention.ms", new("1"))
	second.awaitStart("orders", 3)
	second.refuses(api.MirrorReverse, all, "older-records orders")

	second.set("orders", "retention.ms", new("86400000"))
	second.alterMirror(config.MirrorAccepted, "older-records:orders")
	second.reverse()
	second.produce("orders", "d")
	testkit.Must(t, equal(first.awaitRound().Settings[config.MirrorAccepted], "older-records:orders"))
	first.reads("orders", "0:a", "1:b", "2:c", "3:d")
	testkit.Must(t, equal(first.overrides("orders"), "map[]"))
}

func TestRuleM17FormerPrimaryFollowsOnlyLaterDeletions(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	second.do(api.MirrorFailover, trial)
	second.trim("orders", 1)
	second.produce("orders", "d")
	first.set("orders", "retention.ms", new("-1"))
	second.refuses(api.MirrorReverse, all, "retention.ms of topic orders")
	second.set("orders", "retention.ms", new("-1"))
	second.reverse()
	first.awaitCopied(1)
	first.reads("orders", "0:a", "1:b", "2:c", "3:d")
	first.awaitGap("records:orders", api.SeverityNote) // They may have been erased on purpose.
	second.trim("orders", 2)
	first.awaitStart("orders", 2)
	first.awaitGap("records:orders", "")
}

func TestRuleM17HoldProtectsBothClusters(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	for _, hold := range []string{config.HoldAll, config.HoldNone, config.HoldExpiry} {
		first.set("orders", config.RestoreHold, &hold)
		second.awaitRound()
		testkit.Must(t, equal(second.node.Image().Topic("orders").Hold(), hold))
	}
	second.reverse()
	second.trim("orders", 2)
	second.produce("orders", "d")
	first.awaitRound()
	first.reads("orders", "0:a", "1:b", "2:c", "3:d")
	second.set("orders", config.RestoreHold, nil)
	first.awaitStart("orders", 2)

	// A hold that was never copied stays.
	first.do(api.MirrorFailover, trial)
	second.set("orders", config.RestoreHold, new(config.HoldAll))
	first.reverse()
	second.awaitGap("setting:"+config.RestoreHold, api.SeverityBlocking)
	testkit.Must(t, equal(second.node.Image().Topic("orders").Hold(), config.HoldAll))
}

func TestSwitchChangesNoSettingOfThePrimary(t *testing.T) {
	t.Parallel()
	first, second := startPair(t, "balsa.remote.url", "file://"+t.TempDir())
	first.createTopic("tuned", 1, map[string]*string{
		"retention.ms": new("604800000"), "preallocate": new("true"), config.RemoteStorageEnable: new("true"),
	})
	before := first.overrides("tuned")
	second.reverse()
	first.awaitRound()
	testkit.Must(t, equal(first.overrides("orders")+first.overrides("tuned"), "map[]"+before))
	second.set("orders", "retention.ms", new("86400000"))
	first.awaitRound()
	testkit.Must(t, equal(first.overrides("orders"), "map[retention.ms:86400000]"))
	second.set("orders", "retention.ms", nil)
	first.reverse()
	testkit.Must(t, equal(first.overrides("orders"), "map[]"))
}

func TestCopiesAreTieredOnRequest(t *testing.T) {
	t.Parallel()
	src, b := startPair(t, "balsa.remote.url", "file://"+t.TempDir())
	src.createTopic("clicks", 1, map[string]*string{config.RemoteStorageEnable: new("true"), "local.retention.ms": new("5")})
	b.awaitGap("setting:remote.storage.enable", api.SeverityNote)
	b.alterMirror("mirror.tiered.storage.enable", "true")
	b.awaitGap("setting:remote.storage.enable", "")
	testkit.Must(t, equal(b.setting("clicks", config.RemoteStorageEnable)+b.setting("clicks", "local.retention.ms"), "true5"))
	testkit.Must(t, equal(b.setting("orders", config.RemoteStorageEnable), "false"))
}

func TestReversalNamesTheMessagesThatStay(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	second.createTopic("own", 1, nil) // it is no mere standby, so it keeps its own queues
	for queue, arguments := range map[string]object{
		"dead": {}, "bound": {}, "mails": {"x-dead-letter-exchange": "amq.fanout"},
		"jobs": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"},
	} {
		second.declare(queue, arguments)
		first.declare(queue, arguments)
	}
	first.manage(http.MethodPost, object{}, "bindings", "/", "e", "amq.fanout", "q", "bound")
	first.produce("dead", "before")
	first.produce("bound", "before")
	open := first.begin("orders", "open")
	second.do(api.MirrorReverse, all)
	first.produce("jobs", "meanwhile")
	second.awaitRound()
	testkit.Must(t, open.EndTransaction(t.Context(), kgo.TryCommit))
	if m := second.awaitState(api.MirrorPromoted); !leavesOut(m, "messages", "dead") || !leavesOut(m, "messages", "jobs") {
		t.Errorf("%+v", m.LeftOut)
	}
}

func TestRuleM18BlockedReversalUndoesItself(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.createTopic("moved", 1, nil)
	second.awaitCopied(2)
	second.do(api.MirrorFailover, api.MirrorChange{Topics: "moved"})
	first.begin("orders", "open")
	second.do(api.MirrorReverse, all)
	second.refuses(api.MirrorPause, all, "is being reversed")
	second.refuses(api.MirrorFailover, onlyOrders, "is being reversed")
	second.createTopic("taken", 1, nil)
	first.createTopic("taken", 1, nil)
	if m := fmt.Sprint(second.awaitState(api.MirrorCopying)); !strings.Contains(m, "does not copy topic taken") {
		t.Errorf("the status lacks the reason: %s", m)
	}
	first.awaitState(api.MirrorPromoted)
	first.produce("orders", "d")
}

func TestTwoReversalsDoNotShareAMirror(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.begin("orders", "open")
	second.do(api.MirrorReverse, all)
	_, err := first.api.ReverseMirror(t.Context(), api.MirrorReversal{
		ClusterID: first.node.ClusterID(), SourceClusterID: second.node.ClusterID(), Step: api.ReversalBegin,
		TakesOver: true,
	})
	failsWith(t, err, "--name")
}

func TestLateCancellationOpensNoStandby(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	second.reverse()
	_, err := first.api.ReverseMirror(t.Context(), api.MirrorReversal{
		ClusterID: first.node.ClusterID(), SourceClusterID: second.node.ClusterID(), Step: api.ReversalCancel, Name: name,
	})
	failsWith(t, err, "already copies")
}

func TestReversalRefusesToSelectTopics(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	for setting, value := range map[string]string{config.MirrorTopicsInclude: "other", config.MirrorTopicsExclude: "o.*"} {
		second.refuses(api.MirrorReverse, api.MirrorChange{Settings: map[string]*string{setting: &value}}, "all topics")
	}
	first.produce("orders", "d")
}

func TestGroupThatIsAheadInTheStandbyIsNamed(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.commit("idle", "orders", 1)
	first.commit("running", "orders", 1)
	second.awaitRound()
	second.do(api.MirrorPause, all) // One round sees the commits of both clusters.
	second.commit("idle", "orders", 3)
	second.commit("running", "orders", 3)
	first.commit("running", "orders", 2)
	second.do(api.MirrorResume, all)
	second.awaitGap("offsets:idle", api.SeverityNote)
	second.awaitGap("moved-group:running", api.SeverityMissing)
	second.stop()
	second.start()
	second.awaitGroup("running", api.GroupMoved)
	second.refuses(api.MirrorReverse, all, "moved-group running")
	named := second.do(api.MirrorReverse, api.MirrorChange{Force: true}).LeftOut
	testkit.Must(t, equal(severity(named, "offsets:idle")+" "+severity(named, "moved-group:running"), "note missing"))
}

func TestReversalRefusesToDeleteOrGrantInTheSource(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	limit := object{"pattern": ".*", "definition": object{"max-length": 1}}
	second.manage(http.MethodPut, limit, "policies", "/", "cap")
	second.refuses(api.MirrorReverse, all, "cap")
	first.manage(http.MethodPut, limit, "policies", "/", "cap")
	first.allow("leaver")
	second.do(api.MirrorReverse, api.MirrorChange{DryRun: true})

	second.do(api.MirrorFailover, onlyOrders)
	first.revoke("leaver")
	second.refuses(api.MirrorReverse, all, "User:leaver")
	second.do(api.MirrorFailover, trial)
	first.set("orders", "cleanup.policy", new("compact"))
	second.refuses(api.MirrorReverse, all, "cleanup.policy of topic orders")
	denial := rule("eve", false, kmsg.ACLResourceTypeTopic, "orders")
	testkit.Must(t, first.node.Admin.ChangeACLs(t.Context(), nil, []meta.ACL{denial}))
	second.refuses(api.MirrorReverse, all, "User:eve")
}

func TestReversalWithoutACommonTopic(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	second.reverse()
	first.reverse()
	first.hire("leaver", "stayer")
	second.awaitRound()
	second.do(api.MirrorFailover, trial)
	second.revoke("leaver")
	first.deleteTopic("orders")
	second.reverse()
	first.awaitCopied(1)
	first.employs("stayer")
}
