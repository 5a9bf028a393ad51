package backup

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

func (c *testCluster) wantRefusal(r api.RestoreRequest, text string) {
	c.t.Helper()
	before := c.image().Restore
	if _, err := c.first().Restore(c.t.Context(), r); err == nil || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("the restore %+v returns %v, want %q", r, err, text)
	}
	if c.image().Restore != before {
		c.t.Fatal("a refused restore has changed the metadata")
	}
}

func newUser(name, salt string) meta.Command {
	key := strings.Repeat("k", 32)
	return meta.SetUsers{Secret: "secret", Changes: []meta.UserChange{{
		Name: name, Mechanism: meta.ScramSHA256,
		Credential: &meta.Credential{Iterations: meta.MinIterations, Salt: salt, StoredKey: key, ServerKey: key},
	}}}
}

func TestClusterIsRestoredOnAnyNumberOfBrokers(t *testing.T) {
	testbed.Simulate(t, testClusterIsRestoredOnAnyNumberOfBrokers)
}

func testClusterIsRestoredOnAnyNumberOfBrokers(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 3)
	q := c.first().queues
	c.createTopic("orders", 2, "min.insync.replicas", "2", "segment.bytes", "1048576")
	values := []string{large(0), large(1), large(2), large(3), "last"}
	c.produce("orders", 0, values...)
	c.commitOffset("billing", "orders", 3)
	queuetest.DeclareQueues(t, q, "jobs")
	events := meta.QueueName{VHost: "/", Name: "events"}
	c.change(
		newUser("alice", "old"), newUser("admin", "old"), meta.SetVHost{Name: "test", Exists: true},
		meta.SetExchange{Name: events, Exchange: meta.Exchange{Type: "fanout", Durable: true}},
		meta.Bind{Source: events, Binding: meta.Binding{Topic: c.image().Topic("jobs").ID}},
		meta.SetACLs{Add: []meta.ACL{{
			Type: kmsg.ACLResourceTypeTopic, Name: "orders",
			Principal: "User:alice", Host: "*", Operation: kmsg.ACLOperationRead, Allow: true,
		}}},
		meta.SetGroupConfigs{Group: "billing", Set: map[string]*string{"consumer.session.timeout.ms": new("50000")}},
		meta.SetBrokerConfigs{Node: -1, Set: map[string]*string{"log.retention.ms": new("86400000")}},
	)
	queuetest.PublishBodies(t, q, "jobs", "", "acknowledged", "unacknowledged", "ready")
	queuetest.GetOne(t, q, "jobs", queue.Acked)
	queuetest.AwaitReady(t, q, "jobs", 2)
	_, _, _, err := q.Get(t.Context(), "/", "jobs", "")
	testkit.Must(t, err)
	backup := c.backUp()
	original := c.image()
	c.kill()

	for _, size := range []int{1, 4} {
		r := startCluster(t, store, size)
		r.change(newUser("admin", "new"))
		r.createTopic("mine", 1)
		r.wantRefusal(api.RestoreRequest{}, "without topics")
		r.deleteTopic("mine")
		_, _ = r.first().groups.Find(t.Context(), "early") // creates the internal topic, which the restore replaces
		started := r.restore(api.RestoreRequest{Passwords: api.PasswordsOfCluster})
		if notes := strings.Join(started.Notes, " "); started.Backup != backup.ID ||
			strings.Contains(notes, "fewer replicas") != (size == 1) || !strings.Contains(notes, "passwords: admin") {
			t.Errorf("the restore is %+v", started)
		}
		p := r.status().Restore.Progress
		if p.BytesDone != p.Bytes || p.Bytes < backup.Bytes || p.PartitionsDone != p.Partitions {
			t.Errorf("the progress is %+v", p)
		}

		img := r.image()
		orders := img.Topic("orders")
		if orders.ID != original.Topic("orders").ID || len(orders.Partitions[0].Replicas) != min(size, 3) {
			t.Errorf("the topic is %+v", orders)
		}
		if factor := img.OwnFactor(orders); size == 1 && factor != 3 {
			t.Errorf("the topic grows to %d replicas, want the 3 that it was created with", factor)
		}
		if !reflect.DeepEqual(img.Users.ByName.Get("alice"), original.Users.ByName.Get("alice")) ||
			img.Users.ByName.Get("admin")[meta.ScramSHA256].Salt != "new" ||
			!reflect.DeepEqual(maps.Collect(img.ACLs.ByResource.All()), maps.Collect(original.ACLs.ByResource.All())) ||
			!img.HasVHost("test") || !reflect.DeepEqual(img.ClusterConfig, original.ClusterConfig) ||
			!reflect.DeepEqual(img.GroupConfig("billing"), original.GroupConfig("billing")) {
			t.Errorf("the metadata is %+v", img)
		}
		r.wantOffset("billing", "orders", 3)
		r.produce("orders", 0, "new")
		r.produce("orders", 1, "new")
		r.wantValues("orders", 0, append(slices.Clone(values), "new")...)
		r.wantValues("orders", 1, "new")
		testkit.Must(t, queuetest.SendOne(t, r.first().queues, "events", "", "routed", amqp.Properties{}))
		got := queuetest.GetBodies(t, r.first().queues, "jobs", 3)
		if !slices.Equal(got, []string{"unacknowledged", "ready", "routed"}) {
			t.Errorf("the queue delivers %q", got)
		}
		r.kill()
	}
}

func TestDeletedTopicAndQueueComeBack(t *testing.T) {
	testbed.Simulate(t, testDeletedTopicAndQueueComeBack)
}

func testDeletedTopicAndQueueComeBack(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 3)
	q := c.first().queues
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	queuetest.DeclareQueues(t, q, "jobs with spaces")
	queuetest.BindAll(t, q, "amq.fanout", "jobs with spaces")
	queuetest.PublishBodies(t, q, "jobs with spaces", "", "first")
	first := c.backUp()
	c.produce("orders", 0, "b")
	c.backUp()
	c.wantRefusal(api.RestoreRequest{Topic: "orders"}, "exists")
	c.deleteTopic("orders")
	c.deleteTopic(c.image().Queue("/", "jobs with spaces").Name)
	c.backUp()

	c.restore(api.RestoreRequest{Topic: "orders"})
	c.produce("orders", 0, "c")
	c.wantValues("orders", 0, "a", "b", "c")
	c.restore(api.RestoreRequest{Topic: "orders", As: "older", At: first.Time})
	c.wantValues("older", 0, "a")
	c.restore(api.RestoreRequest{Queue: "jobs with spaces"})
	testkit.Must(t, queuetest.SendOne(t, q, "amq.fanout", "", "second", amqp.Properties{}))
	if got := queuetest.GetBodies(t, q, "jobs with spaces", 2); !slices.Equal(got, []string{"first", "second"}) {
		t.Errorf("the queue delivers %q", got)
	}

	// A restored topic is backed up like any other.
	c.backUp()
	c.restore(api.RestoreRequest{Topic: "orders", As: "again"})
	c.wantValues("again", 0, "a", "b", "c")

	for text, r := range map[string]api.RestoreRequest{
		"no suitable backup":  {Topic: "unknown"},
		"no suitable backup ": {Topic: "orders", As: "x", At: first.Time.Add(-time.Millisecond)},
		"either a topic":      {Topic: "orders", Queue: "jobs"},
		"another name":        {As: "x"},
		"at most 255 bytes":   {Topic: strings.Repeat("x", 256)},
		"not a cluster ID":    {Topic: "orders", Cluster: "../x"},
		"has a character":     {Topic: "orders", As: "a/b"},
	} {
		c.wantRefusal(r, text)
	}
}

func TestRuleT10RestoreChecksItsObjectsFirst(t *testing.T) {
	testbed.Simulate(t, testRuleT10RestoreChecksItsObjectsFirst)
}

func testRuleT10RestoreChecksItsObjectsFirst(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	object := c.table(c.backUp())["orders-0"].Pieces[0].Object
	testkit.Must(t, store.Delete(t.Context(), object))
	startCluster(t, store, 1).wantRefusal(api.RestoreRequest{}, object)
}

func TestRuleT10RestoredClusterUsesNewIDs(t *testing.T) {
	testbed.Simulate(t, testRuleT10RestoredClusterUsesNewIDs)
}

func testRuleT10RestoredClusterUsesNewIDs(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	backup := c.backUp()
	epoch, _ := c.replica("orders", 0).Leading()
	c.change(meta.AllocateProducerIDs{})
	c.deleteTopic("orders")
	c.wantRefusal(api.RestoreRequest{Backup: backup.ID}, "only into a new cluster")

	r := startCluster(t, store, 1)
	r.restore(api.RestoreRequest{})
	was, img := c.image(), r.image()
	restoredEpoch, _ := r.replica("orders", 0).Leading()
	if id := img.Topic("orders").Partitions[0].Replicas[0].ID; id < was.NextReplicaID ||
		img.NextProducerID < was.NextProducerID || restoredEpoch <= epoch {
		t.Errorf("replica ID %d, next producer ID %d, epoch %d", id, img.NextProducerID, restoredEpoch)
	}
	r.deleteTopic("orders")
	r.wantRefusal(api.RestoreRequest{}, "only into a new cluster")
}

func (c *testCluster) awaitProblem(text string) {
	c.t.Helper()
	testkit.UntilOK(c.t, "the restore reports a problem", func() error {
		r := c.status().Restore
		if r.State != api.JobRunning {
			c.t.Fatalf("the restore has ended: %+v", r)
		}
		matches := func(p api.BackupProblem) bool { return strings.Contains(p.Problem, text) }
		if !slices.ContainsFunc(r.Problems, matches) {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}

// A damaged object stops only its partition. The restore then survives a restart of all brokers.
func TestRuleT10RestoreWaitsForItsLogs(t *testing.T) {
	testbed.Simulate(t, testRuleT10RestoreWaitsForItsLogs)
}

func testRuleT10RestoreWaitsForItsLogs(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 2)
	c.produce("orders", 0, "a")
	c.produce("orders", 1, "b")
	c.backUp()
	c.produce("orders", 1, "c")
	damaged := c.table(c.backUp())["orders-1"].Pieces[1]
	store.Flip(damaged.Object, damaged.Offset)

	r := startCluster(t, store, 1)
	_, err := r.first().Restore(t.Context(), api.RestoreRequest{})
	testkit.Must(t, err)
	r.awaitProblem(damaged.Object)
	r.produce("orders", 0, "new")
	if _, led := r.first().node.Leader(r.image().Topic("orders").ID, 1); led {
		t.Fatal("a partition without its log has a leader")
	}
	if _, err := r.first().CancelRestore(t.Context()); err == nil {
		t.Error("the restore of a cluster was cancelled")
	}
	if err := r.first().claims.Exclusive(t.Context(), func(context.Context) error { return nil }); err == nil {
		t.Error("objects may be deleted during a restore")
	}

	r.kill()
	store.Flip(damaged.Object, damaged.Offset)
	r.boot(r.first())
	r.awaitBrokers()
	r.awaitRestore()
	r.wantValues("orders", 0, "a", "new")
	r.wantValues("orders", 1, "b", "c")
}

func TestRestoreOfATopicIsCancelled(t *testing.T) {
	testbed.Simulate(t, testRestoreOfATopicIsCancelled)
}

func testRestoreOfATopicIsCancelled(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	damaged := c.table(c.backUp())["orders-0"].Pieces[0]
	store.Flip(damaged.Object, damaged.Offset)
	request := api.RestoreRequest{Topic: "orders", As: "copy"}
	_, err := c.first().Restore(t.Context(), request)
	testkit.Must(t, err)
	c.awaitProblem(damaged.Object)
	c.wantRefusal(api.RestoreRequest{Topic: "orders", As: "other"}, "another restore is running")
	c.awaitProblem("restore --allow-partial --topic orders --as copy " + c.image().Restore.Backup)
	if b := c.backUp(); b.Topics != 1 {
		t.Errorf("a backup during the restore has %d topics", b.Topics)
	}
	r, err := c.first().CancelRestore(t.Context())
	if err != nil || r.State != api.JobCancelled || c.image().Topic("copy") != nil {
		t.Fatalf("%+v: %v", r, err)
	}
	store.Flip(damaged.Object, damaged.Offset)
	c.restore(request)
	c.wantValues("copy", 0, "a")
}

func TestQueueIsDeletedDuringItsRestore(t *testing.T) {
	testbed.Simulate(t, testQueueIsDeletedDuringItsRestore)
}

func testQueueIsDeletedDuringItsRestore(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	q := c.first().queues
	queuetest.DeclareQueues(t, q, "jobs")
	queuetest.PublishBodies(t, q, "jobs", "", "a")
	damaged := c.table(c.backUp())["jobs-0"].Pieces[0]
	store.Flip(damaged.Object, damaged.Offset)
	_, err := c.first().Restore(t.Context(), api.RestoreRequest{Queue: "jobs", As: "copy"})
	testkit.Must(t, err)
	c.awaitProblem(damaged.Object)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // simulated
	defer cancel()
	_, err = q.DeleteQueue(ctx, "/", "copy", "", false, true)
	queuetest.WantRefusal(t, err, refusal.Invalid, "while it is being restored")
	_, err = q.DeleteQueue(ctx, "/", "copy", "", false, false)
	if err != nil || c.image().Topic("copy") != nil {
		t.Fatalf("deleting the queue returns %v, and leaves %v; want neither", err, c.image().Topic("copy"))
	}
	testkit.Until(t, "the restore ends", func() bool { return !c.image().Restore.Running() })
}

func TestTieredRecordsAreNotCopied(t *testing.T) {
	testbed.Simulate(t, testTieredRecordsAreNotCopied)
}

func testTieredRecordsAreNotCopied(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("history", 1, "remote.storage.enable", "true", "segment.bytes", "1048576")
	var values []string
	for i := range 10 {
		values = append(values, large(i))
	}
	c.produce("history", 0, values...)
	p := c.replica("history", 0)
	testkit.Until(t, "the closed segments are uploaded, and have checkpoints", func() bool {
		last, _ := p.Tier().Last()
		return last == 8 && len(p.Checkpoints()) >= 4
	})
	backup := c.backUp()
	if backup.Bytes > 400<<10 {
		t.Errorf("the backup has %d bytes", backup.Bytes)
	}
	object := c.table(backup)["history-0"].Tiered[0].Key()
	kept := map[string]bool{}
	keep := func(name string) { kept[name] = true }
	testkit.Must(t, c.first().claims.Referenced(t.Context(), []string{backup.Cluster}, keep))
	if !kept[object] {
		t.Errorf("the backup does not keep %s", object)
	}

	r := startCluster(t, store, 1)
	r.restore(api.RestoreRequest{})
	r.produce("history", 0, "new")
	r.wantValues("history", 0, append(slices.Clone(values), "new")...)

	store.Flip(object, 1000)
	if job := c.verify(backup.ID); job.ProblemCount != 1 || job.Problems[0].Topic != "history" {
		t.Errorf("%+v", job)
	}
	request := api.RestoreRequest{Backup: backup.ID, Topic: "history", As: "rest"}
	c.wantRefusal(request, object)
	request.AllowPartial = true
	c.restore(request)
	c.wantValues("rest", 0, values[3:]...)
	testkit.Must(t, store.Delete(t.Context(), object))
	c.wantRefusal(api.RestoreRequest{Backup: backup.ID, Topic: "history", As: "copy"}, remote.ErrNotFound.Error())
}

func TestBrokerThatIsDownCostsNoReplicas(t *testing.T) {
	testbed.Simulate(t, testBrokerThatIsDownCostsNoReplicas)
}

func testBrokerThatIsDownCostsNoReplicas(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 2)
	c.createTopic("orders", 1, minInsync, "2")
	backup := c.image()
	c.deleteTopic("orders")
	c.brokers[1].kill()
	testkit.Until(t, "the broker is down", func() bool { return !c.first().node.Alive(2) })

	im := newImport(c.first().node, backupContents{manifest: &manifest{}, image: backup}, importOptions{})
	if factor, configs := im.adapt(backup.Topic("orders")); factor != 2 || configs[minInsync] != "2" {
		t.Errorf("the topic gets %d replicas and the settings %v", factor, configs)
	}
	if _, err := im.topicCommands(""); err == nil || !strings.Contains(err.Error(), "replication factor of 2") {
		t.Errorf("placing the topic without a majority gives %v", err)
	}
}
