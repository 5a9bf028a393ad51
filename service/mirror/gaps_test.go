package mirror_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// severity returns the severity of an entry, or "" if the list does not have it.
func severity(notices []api.MirrorNotice, id string) string {
	if i := slices.IndexFunc(notices, func(n api.MirrorNotice) bool { return n.ID() == id }); i >= 0 {
		return notices[i].Severity
	}
	return ""
}

func (b *broker) awaitGap(id, want string) *api.Mirror {
	b.t.Helper()
	return b.await(id+" to be "+want, func(m *api.Mirror) bool { return severity(m.LeftOut, id) == want })
}

func (b *broker) alterMirror(setting, value string) {
	b.t.Helper()
	b.do(api.MirrorAlter, api.MirrorChange{Settings: map[string]*string{setting: &value}})
}

func (f fake) denyOffsets() {
	f.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetFetch}, Err: kerr.GroupAuthorizationFailed, Count: -1})
}

func TestRuleM16FailoverNamesGapsAfterRestart(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "large", "taken")), startBroker(t)
	b.createTopic("taken", 1, nil)
	src.produce("large", "a")
	src.commit("app", "large", 1)
	src.stall("large")
	testkit.Must(t, b.tryCreate(src.address))
	b.await("a whole round", func(m *api.Mirror) bool { return m.LeftOutKnown })
	b.stop()
	src.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListGroups}, Err: kerr.CoordinatorLoadInProgress, Count: -1})
	b.start()
	for _, dryRun := range []bool{true, false} {
		r := b.do(api.MirrorFailover, api.MirrorChange{DryRun: dryRun})
		if !r.Mirror.LeftOutKnown || severity(r.LeftOut, "topic:taken") == "" || severity(r.LeftOut, "offsets:app") == "" {
			t.Errorf("dry run %t: %+v", dryRun, *r)
		}
	}
	testkit.Must(t, equal(severity(b.awaitRound().LeftOut, "topic:taken"), api.SeverityNote))
}

func TestRuleM16PromotionNeedsGroupsAndACLs(t *testing.T) {
	t.Parallel()
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.DescribeACLs), -1)
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders"), kfake.MaxVersions(versions)), startBroker(t)
	src.commit("app", "orders", 0)
	b.create(src.address, 1)
	b.refuses(api.MirrorPromote, all, config.MirrorACLInclude)
	b.alterMirror(config.MirrorAccepted, "acl")

	stalled := src.stall("orders")
	testkit.Must(t, stalled.Wait(t.Context(), 1))
	b.do(api.MirrorPromote, all)
	src.denyOffsets()
	b.awaitWaiting("does not copy group app")
	b.do(api.MirrorCancel, all)
	b.refuses(api.MirrorPromote, api.MirrorChange{Topics: "orders"}, "does not copy group app")
	stalled.Remove()
	b.do(api.MirrorPromote, api.MirrorChange{Force: true})
	b.awaitState(api.MirrorPromoted)
	m := b.awaitRound()
	if m.Missing != 0 || severity(m.LeftOut, "acl") == "" || severity(m.LeftOut, "group:app") == "" {
		t.Errorf("%+v", *m)
	}

	src.createTopic("late", 1, nil)
	src.produce("late", "a")
	b.awaitGap("new-topic:late", api.SeverityMissing)
}

func TestUnreadableTopicStopsNothingElse(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "dead", "denied", "orders")), startBroker(t)
	src.produce("orders", "a", "b")
	b.create(src.address, 3)
	src.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "denied", Err: kerr.TopicAuthorizationFailed, Count: -1})
	b.awaitGap("topic:denied", api.SeverityMissing)
	src.commit("app", "orders", 1)
	b.awaitCommitted("app", "orders", 1)
	if since := time.Now(); b.awaitRound().CompleteUpTo.After(since) {
		t.Error("the copy counts as complete without a topic")
	}

	src.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "dead", Err: kerr.LeaderNotAvailable, Count: -1})
	b.alterMirror(config.MirrorTopicsExclude, "dead")
	b.awaitGap("topic:dead", api.SeverityAccepted)
	src.commit("app", "orders", 2)
	b.awaitCommitted("app", "orders", 2)
	b.do(api.MirrorPromote, api.MirrorChange{Topics: "orders", DryRun: true})

	since := time.Now()
	b.alterMirror(config.MirrorAccepted, "topic:denied")
	b.await("a complete copy", func(m *api.Mirror) bool { return m.CompleteUpTo.After(since) })
}

func TestRuleM16OfflineCoordinatorIsNoticed(t *testing.T) {
	t.Parallel()
	const offsets = "__consumer_offsets"
	src, b := startFake(t, nil, kfake.SeedTopics(1, offsets, "orders")), startBroker(t)
	src.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: offsets, Err: kerr.LeaderNotAvailable, Count: -1})
	testkit.Must(t, b.tryCreate(src.address))
	if m := b.awaitRound(); !m.CompleteUpTo.IsZero() || (m.LeftOutKnown && m.Missing == 0) {
		t.Fatalf("%+v", *m)
	}
	b.alterMirror(config.MirrorAccepted, "group")
	b.awaitGap("group", api.SeverityAccepted)
	b.awaitCopied(1)
}

// The source either has no groups yet, or hides __consumer_offsets from the mirror's user.
func TestUnlistedOffsetsTopicPreventsNoPromotion(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders")), startBroker(t)
	// Kafka before 2.8 answers like this while it creates the topic.
	src.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Metadata}, Topic: "__consumer_offsets", Err: kerr.LeaderNotAvailable, Count: 1,
	})
	request := api.MirrorCheckRequest{Settings: map[string]string{config.MirrorBootstrap: src.address}}
	report, err := b.api.CheckMirror(t.Context(), request)
	testkit.Must(t, err)
	if slices.ContainsFunc(report.Findings, func(f api.CheckFinding) bool { return f.Problem }) {
		t.Errorf("%+v", report.Findings)
	}
	b.create(src.address, 1)
	for _, answer := range []*kerr.Error{kerr.InvalidReplicationFactor, kerr.TopicAuthorizationFailed} {
		fault := src.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "__consumer_offsets", Err: answer, Count: -1})
		testkit.Must(t, fault.Wait(t.Context(), 1))
		if m := b.awaitRound(); m.Error != "" || m.Missing > 0 {
			t.Errorf("%v: %+v", answer, *m)
		}
		b.do(api.MirrorPromote, api.MirrorChange{DryRun: true})
		fault.Remove()
	}
}

func TestGroupsAreComparedWithTheSource(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders")), startBroker(t)
	src.produce("orders", "a", "b", "c")
	src.commit("app", "orders", 1)
	b.create(src.address, 1)
	b.commit("app", "orders", 2)
	b.awaitGroup("app", api.GroupMoved)
	testkit.Must(t, equal(b.awaitRound().Missing, 0))
	for _, offset := range []int64{3, 2, 0} { // it continues in the source, is copied back, and is reset there
		src.commit("app", "orders", offset)
		b.await("the comparison", func(m *api.Mirror) bool {
			return (m.Missing == 0) == (offset == 2) && (m.Groups[0].Reason == "") == (offset == 2)
		})
	}
	deleteGroup := func(s side) {
		_, err := s.admin.DeleteGroup(t.Context(), "app")
		testkit.Must(t, err)
	}
	deleteGroup(b.side)
	b.awaitCommitted("app", "orders", 0)
	b.awaitGap("moved-group:app", "")

	deleteGroup(src.side)
	b.awaitGap("deleted-group:app", api.SeverityNote)
}

func TestWhatStaysInBalsaSourceIsListed(t *testing.T) {
	t.Parallel()
	src := startBroker(t, "balsa.rocketmq.listen", "127.0.0.1:0", "balsa.rocketmq.gateway.port", "0")
	b := startBroker(t)
	src.createTopic("orders", 1, nil)
	src.createTopic("taken", 1, nil)
	b.manage(http.MethodPut, object{"durable": true}, "queues", "/", "taken")
	src.declare("jobs", nil)
	b.declareJobs()
	b.create(src.address, 1)
	b.awaitGap("topic:taken", api.SeverityMissing)
	b.alterMirror(config.MirrorTopicsExclude, "taken")
	b.awaitGap("messages:jobs", "")
	src.produce("jobs", "a")
	testkit.Must(t, equal(b.awaitGap("messages:jobs", api.SeverityBlocking).Missing, 0))
	b.refuses(api.MirrorReverse, all, "messages jobs")

	src.commit("app", "orders", 0)
	b.awaitGroup("app", api.GroupReady)
	rocketmqtest.Dial(t, src.rocketMQ).Join("client", "app")
	b.awaitGroup("app", api.GroupActive)

	b.stop()
	src.produce("orders", "a", "b")
	_, err := src.admin.DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: "orders", At: 2}}.Offsets())
	testkit.Must(t, err)
	b.start()
	b.awaitGap("records:orders", api.SeverityNote)
}

func TestRepeatedCreationIsNoConflict(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil), startBroker(t)
	m := api.NewMirror{
		Name: name, Settings: map[string]string{config.MirrorBootstrap: src.address}, At: time.Now().UnixMilli(),
	}
	for range 2 {
		_, err := b.api.CreateMirror(t.Context(), m)
		testkit.Must(t, err)
	}
	m.At++
	_, err := b.api.CreateMirror(t.Context(), m)
	failsWith(t, err, "exists")
}

func TestTopicsThatTheUserCannotSeeAreNoted(t *testing.T) {
	t.Parallel()
	const topic = kmsg.ACLResourceTypeTopic
	secured := []string{"authorizer.class.name", authorizer, "allow.everyone.if.no.acl.found", "true"}
	src, b := startBroker(t, secured...), startBroker(t, secured...)
	src.createTopic("orders", 1, nil)
	src.createTopic("secret", 1, nil)
	acls := []meta.ACL{
		rule("ANONYMOUS", true, topic, "orders"), rule("team", true, topic, "secret"), rule("team", true, topic, "*"),
	}
	testkit.Must(t, src.node.Admin.ChangeACLs(t.Context(), nil, acls))
	b.create(src.address, 1)
	b.awaitGap("hidden-topic", api.SeverityNote)
	b.awaitGap("hidden-topic:secret", api.SeverityNote)
	b.do(api.MirrorPromote, api.MirrorChange{DryRun: true})

	testkit.Must(t, src.node.Admin.ChangeACLs(t.Context(), acls[2:], nil))
	b.awaitGap("hidden-topic", "")
	b.alterMirror(config.MirrorTopicsInclude, "orders")
	b.awaitGap("hidden-topic:secret", "")
}
