package backup

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func TestRestoreKeepsTheEffectiveSettings(t *testing.T) {
	testbed.Simulate(t, testRestoreKeepsTheEffectiveSettings)
}

func testRestoreKeepsTheEffectiveSettings(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1, "log.retention.ms", "86400000", "log.cleanup.policy", "compact")
	c.change(meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{
		"log.retention.ms": new("-1"), "super.users": new("User:old"),
	}})
	empty := c.backUp()
	c.createTopic("ledger", 1)
	c.backUp()
	r := startCluster(t, c.store, 1,
		"log.retention.ms", "86400000", "log.retention.bytes", "1", "super.users", "User:new")
	plan, err := r.first().Restore(t.Context(), api.RestoreRequest{Backup: empty.ID, DryRun: true})
	testkit.Must(t, err)
	wantNote(t, plan, "no topics and no queues")
	wantNote(t, r.restore(api.RestoreRequest{NoHold: true}), "super.users=User:new (the backup has User:old)")
	img, want := r.image(), map[string]string{"cleanup.policy": "compact", "retention.bytes": "-1"}
	if !maps.Equal(img.ClusterConfig, map[string]string{"log.retention.ms": "-1"}) ||
		!maps.Equal(img.Topic("ledger").Configs, want) {
		t.Errorf("the cluster has %v, and the topic %v", img.ClusterConfig, img.Topic("ledger").Configs)
	}
	got := originalDefaults(&manifest{}, c.image(), r.settings)
	if !maps.Equal(got, map[string]string{"retention.ms": "-1"}) {
		t.Errorf("a backup of an older version has the defaults %v", got)
	}
}

func readRule(topic, user string, allow bool) meta.ACL {
	return meta.ACL{
		Type: kmsg.ACLResourceTypeTopic, Name: topic,
		Principal: "User:" + user, Host: "*", Operation: kmsg.ACLOperationRead, Allow: allow,
	}
}

func TestRestoreWidensNoAccess(t *testing.T) { testbed.Simulate(t, testRestoreWidensNoAccess) }

func testRestoreWidensNoAccess(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1,
		"authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	c.createTopic("pay", 1)
	queuetest.DeclareQueues(t, c.first().queues, "%DLQ%pay", "%DELAY%%RETRY%g", "%DLQ%%HALF%p")
	onGroup, onProducer := readRule("g", "b", false), readRule("p", "b", false)
	onGroup.Type, onProducer.Type = kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId
	onProducer.Operation = kmsg.ACLOperationAll
	allowed, denied, revoked := readRule("pay", "a", true), readRule("pay", "b", false), readRule("pay", "c", true)
	c.change(meta.SetACLs{Add: []meta.ACL{
		allowed, denied, revoked, onGroup, onProducer, readRule("*", "b", true), readRule("public", "*", true),
	}})
	backup := c.backUp()
	wantRules := func(topic string, want ...meta.ACLRule) {
		t.Helper()
		if got := c.image().ACLs.ByResource.Get(readRule(topic, "", true).ACLResource); !slices.Equal(got, want) {
			t.Errorf("%s has the rules %v, want %v", topic, got, want)
		}
	}
	c.change(meta.SetACLs{Remove: []meta.ACL{revoked}})
	c.restore(api.RestoreRequest{Topic: "pay", As: "copy"})
	wantRules("copy", allowed.ACLRule, denied.ACLRule)
	c.restore(api.RestoreRequest{Queue: "%DLQ%pay", As: "failed"})
	wantRules("failed", denied.ACLRule)
	write, create := denied.ACLRule, denied.ACLRule
	write.Operation, create.Operation = kmsg.ACLOperationWrite, kmsg.ACLOperationCreate
	c.restore(api.RestoreRequest{Queue: "%DELAY%%RETRY%g", As: "retries"})
	wantRules("retries", denied.ACLRule, write, create)
	c.restore(api.RestoreRequest{Queue: "%DLQ%%HALF%p", As: "undecided"})
	wantRules("undecided", onProducer.ACLRule)
	wantNote(t, c.restore(api.RestoreRequest{Topic: "pay", As: "public"}), "allow User:*")
	c.deleteTopic("pay")
	c.change(meta.SetACLs{Remove: []meta.ACL{denied}})
	_, err := c.first().queues.EnsureBrokerOnly("/", "%HALF%p", nil)
	testkit.Must(t, err)
	back := c.restore(api.RestoreRequest{Topic: "pay"})
	wantNote(t, back, "User:c")
	wantNote(t, back, "RocketMQ transactions")
	wantRules("pay", allowed.ACLRule, denied.ACLRule)

	r := startCluster(t, c.store, 1)
	for _, request := range []api.RestoreRequest{{}, {Topic: "pay", As: "b", Cluster: backup.Cluster}} {
		r.wantRefusal(request, "--allow-weaker-security")
		request.AllowWeakerSecurity = true
		wantNote(t, r.restore(request), "authorizer.class.name")
	}

	older := newPlan(api.RestoreRequest{}, backupContents{manifest: &manifest{}, image: c.image()})
	open, err := c.settings.With(map[string]string{"allow.everyone.if.no.acl.found": "true"}, nil)
	testkit.Must(t, err)
	for settings, refused := range map[*config.Broker]bool{c.settings: false, r.settings: true, open: true} {
		if err := older.checkSecurity(r.image(), settings); (err != nil) != refused {
			t.Errorf("the check of an older version's backup returns %v, want a refusal: %v", err, refused)
		}
	}
}

func TestBackupOfAnotherClusterReturnsNoRevokedPermission(t *testing.T) {
	testbed.Simulate(t, testBackupOfAnotherClusterReturnsNoRevokedPermission)
}

func testBackupOfAnotherClusterReturnsNoRevokedPermission(t *testing.T) {
	enforced := []string{"authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
	lost := startCluster(t, &remotetest.Memory{}, 1, enforced...)
	lost.createTopic("pay", 1)
	allowed, denied := readRule("pay", "leaver", true), readRule("pay", "guest", false)
	lost.change(meta.SetACLs{Add: []meta.ACL{allowed, denied}})
	backup := lost.backUp()

	// The successor has no rule for the topic, as after a failover and the revocation of the last one.
	successor := startCluster(t, lost.store, 1, enforced...)
	successor.createTopic("pay", 1)
	plan := successor.restore(api.RestoreRequest{Cluster: backup.Cluster, Topic: "pay", As: "copy"})
	wantNote(t, plan, "User:leaver")
	got := successor.image().ACLs.ByResource.Get(readRule("copy", "", true).ACLResource)
	if want := []meta.ACLRule{denied.ACLRule}; !slices.Equal(got, want) {
		t.Errorf("the restored copy has the rules %v, want %v", got, want)
	}
}

func TestDeletedTopicComesBackWithItsOffsets(t *testing.T) {
	testbed.Simulate(t, testDeletedTopicComesBackWithItsOffsets)
}

func testDeletedTopicComesBackWithItsOffsets(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, 2)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a", "b", "c")
	groups := []string{"a", "b", "c"}
	for _, name := range groups {
		c.commitOffset(name, "orders", 2)
	}
	good := c.backUp()
	c.deleteTopic("orders")
	c.backUp()
	c.createTopic("orders", 1)
	c.backUp()
	c.backUp()
	wantNote(t, c.restore(api.RestoreRequest{Topic: "orders", As: "copy"}), good.ID)
	c.deleteTopic("orders")

	store.Set(remotetest.Fault{Delay: time.Second})
	_, err := c.first().Restore(t.Context(), api.RestoreRequest{Topic: "orders", Backup: good.ID})
	testkit.Must(t, errors.Join(err, c.first().node.Lease.Everywhere(t.Context())))
	c.commitOffset("c", "orders", 1)
	c.wantOffset("a", "orders", 2) // a consumer waits for its offset
	c.awaitRestore()
	c.wantOffset("b", "orders", 2)
	c.wantOffset("c", "orders", 1)
}

func TestDownloadWaitsForTheStoreAndForRoom(t *testing.T) {
	testbed.Simulate(t, testDownloadWaitsForTheStoreAndForRoom)
}

func testDownloadWaitsForTheStoreAndForRoom(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	c.backUp()
	c.produce("orders", 0, "b")
	pieces := c.table(c.backUp())["orders-0"].Pieces
	request := api.RestoreRequest{Topic: "orders", As: "copy"}
	c.diskFull.Store(true)
	c.wantRefusal(request, "to spare")
	c.diskFull.Store(false)

	var firstReads atomic.Int32
	store.SetHook(func(_ remote.Op, name string) (f remotetest.Fault) {
		if name == pieces[0].Object {
			firstReads.Add(1)
		} else if name == pieces[1].Object && firstReads.Load() > 0 && !c.diskFull.Load() {
			f.Err = errors.New("slow down")
		}
		return f
	})
	_, err := c.first().Restore(t.Context(), request)
	testkit.Must(t, err)
	c.awaitProblem("slow down")
	time.Sleep(30 * time.Second) // simulated
	c.diskFull.Store(true)
	c.awaitProblem("disk space")
	c.diskFull.Store(false)
	c.awaitRestore()
	c.wantValues("copy", 0, "a", "b")
	if n := firstReads.Load(); n != 2 {
		t.Errorf("the first piece was read %d times, want once for the plan's count and once for the download", n)
	}
}
