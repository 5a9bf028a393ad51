package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func TestRuleT17NoGroupIsAheadOfItsRestoredLog(t *testing.T) {
	testbed.Simulate(t, testRuleT17NoGroupIsAheadOfItsRestoredLog)
}

func testRuleT17NoGroupIsAheadOfItsRestoredLog(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 2, "offsets.topic.replication.factor", "1", "offsets.topic.num.partitions", "1")
	c.change(meta.CreateTopic{ID: meta.TopicID{9}, Name: group.Topic, Internal: true, Partitions: [][]int32{{1}}})
	want := map[string]int64{"intact": 2, "short": 1, "missing": 0}
	for name, broker := range map[string]int32{"intact": 1, "short": 1, "missing": 2} {
		c.change(meta.CreateTopic{ID: meta.TopicID{name[0]}, Name: name, Partitions: [][]int32{{broker}}})
		c.produce(name, 0, "a")
	}
	c.backUp()
	for name := range want {
		c.produce(name, 0, "b")
		c.commitOffset("billing", name, 2)
	}
	c.commitOffset("slow", "short", 0)
	c.brokers[1].kill()
	testkit.Until(t, "the broker is down", func() bool { return !c.first().node.Alive(2) })
	b := c.await(c.first().Create(t.Context())).Backup
	last := c.table(b)["short-0"].Pieces[1]
	store.Flip(last.Object, last.Offset)

	r := startCluster(t, store, 1)
	plan, err := r.first().Restore(t.Context(), api.RestoreRequest{AllowPartial: true})
	testkit.Must(t, err)
	wantNote(t, plan, "is set back")
	r.leader(group.Topic, 0)
	r.wantOffset("billing", "missing", 0) // even before the restore has ended
	r.awaitRestore()
	r.wantOffset("slow", "short", 0)
	for name, offset := range want {
		r.wantOffset("billing", name, offset)
		r.deleteTopic(name)
		r.restore(api.RestoreRequest{Backup: b.ID, Topic: name, AllowPartial: true})
		r.wantOffset("billing", name, offset)
	}
}

func TestRestoredQueueSurvivesALowerLimit(t *testing.T) {
	testbed.Simulate(t, testRestoredQueueSurvivesALowerLimit)
}

func testRestoredQueueSurvivesALowerLimit(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	queuetest.DeclareQueues(t, c.first().queues, "mails")
	queuetest.PublishBodies(t, c.first().queues, "mails", "", "a", "b", "c")
	b := c.backUp()
	for queue, policy := range map[string]string{"mails": `{"max-length":1}`, "": `{"max-length-bytes":1}`} {
		r := startCluster(t, store, 1)
		r.change(meta.SetPolicy{Name: meta.QueueName{VHost: "/", Name: "short"}, Policy: meta.QueuePolicy{
			Pattern: "mails", ApplyTo: "queues", Definition: policy,
		}})
		wantNote(t, r.restore(api.RestoreRequest{Backup: b.ID, Queue: queue}), "policy short "+policy)
		r.resume(api.ResumeRequest{})
		queuetest.PublishBodies(t, r.first().queues, "mails", "", "d")
		time.Sleep(10 * time.Second)
		r.wantReady("mails", 4)
		plan := r.resume(api.ResumeRequest{Queue: "mails", DryRun: true})
		if !strings.Contains(fmt.Sprint(plan.Effects), "beyond max-length") {
			t.Errorf("the end of the hold has the effects %v", plan.Effects)
		}
	}
}

func TestRestoreOfAStandbyWarnsLikeAFailover(t *testing.T) {
	testbed.Simulate(t, testRestoreOfAStandbyWarnsLikeAFailover)
}

func testRestoreOfAStandbyWarnsLikeAFailover(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	c.createTopic("orders", 1)
	c.createTopic("promoted", 1)
	c.change(meta.CreateMirror{
		Name: "m", SourceClusterID: "primary", At: 1, Settings: map[string]string{"bootstrap.servers": "127.0.0.1:1"},
	})
	c.change(meta.UpdateMirror{Name: "m", Revision: c.image().Mirror("m").Revision, State: meta.MirrorState{
		Settings: c.image().Mirror("m").Settings, Paused: true, CompleteAt: 60_000,
	}})
	c.change(meta.SetMirrorGaps{Name: "m", Revision: c.image().Mirror("m").Revision, Gaps: meta.MirrorGaps{
		Known: true, Entries: []meta.MirrorGap{{Kind: api.NoticeTopic, Name: "refunds", Reason: "denied"}},
	}})
	c.backUp()
	plan, err := startCluster(t, store, 1).first().Restore(t.Context(), api.RestoreRequest{DryRun: true})
	testkit.Must(t, err)
	wantNote(t, plan, "complete up to 1970-01-01T00:01:00Z, and was paused")
	wantNote(t, plan, "topic refunds: denied")

	for name, phase := range map[string]meta.MirrorPhase{"orders": meta.MirrorCopying, "promoted": meta.MirrorPromoted} {
		topic := *c.image().Topic(name)
		topic.Mirror = &meta.TopicMirror{Name: "m", Phase: phase}
		p := newPlan(api.RestoreRequest{}, backupContents{manifest: &manifest{}, image: c.image().WithTopics(&topic)})
		p.noteMirrors(&topic)
		im := newImport(c.first().node, p.backupContents, importOptions{alone: true})
		im.adapt(&topic)
		notes := fmt.Sprint(p.notes, im.notes())
		for _, text := range []string{"complete up to", "first copy", "Mirrors are not restored"} {
			if strings.Contains(notes, text) != topic.Mirrored() || strings.Contains(notes, "refunds") {
				t.Errorf("%s, %q: the notes are %s", name, text, notes)
			}
		}
	}
}

func TestCopiesOfARegistryDiverge(t *testing.T) {
	theirs := &meta.Topic{ID: meta.TopicID{1}, Name: "_schemas"}
	copied := func(phase meta.MirrorPhase, promoted int64) *meta.Topic {
		link := &meta.TopicMirror{SourceID: theirs.ID, Phase: phase, PromotedAt: promoted}
		return &meta.Topic{ID: meta.TopicID{2}, Name: theirs.Name, Mirror: link}
	}
	for name, c := range map[string]struct {
		ours            *meta.Topic
		excluded, warns bool
	}{
		"mirrored":                     {ours: copied(meta.MirrorCopying, 0)},
		"promoted after the backup":    {ours: copied(meta.MirrorPromoted, 3)},
		"promoted before the backup":   {ours: copied(meta.MirrorPromoted, 1), warns: true},
		"restored from another backup": {ours: theirs, warns: true},
		"excluded":                     {ours: theirs, excluded: true, warns: true},
	} {
		m := &manifest{Cluster: "other", Time: time.UnixMilli(2)}
		p := newPlan(api.RestoreRequest{}, backupContents{manifest: m, image: meta.NewImage().WithTopics(theirs)})
		if c.excluded {
			p.image, m.Excluded = meta.NewImage(), exclusion{Count: 1, Names: []string{theirs.Name}}
		}
		p.checkSchemas(meta.NewImage().WithTopics(c.ours), theirs.Name, &meta.Topic{})
		if (len(p.notes) > 0) != c.warns {
			t.Errorf("%s: the notes are %q", name, p.notes)
		}
	}
}
