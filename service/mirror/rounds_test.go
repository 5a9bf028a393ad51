package mirror_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// stall keeps the records of a topic from being copied, until the fault is removed.
func (f fake) stall(topic string) *kfake.FaultHandle {
	return f.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: topic, Err: kerr.KafkaStorageError, Count: -1})
}

func TestMirrorFollowsTopicsAndGroups(t *testing.T) {
	oldest := kversion.V2_1_0()
	oldest.SetMaxKeyVersion(int16(kmsg.OffsetForLeaderEpoch), 3) // kfake does not implement version 2
	for version, options := range map[string][]kfake.Opt{"newest": nil, "2.1": {kfake.MaxVersions(oldest)}} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			src, b := startFake(t, nil, append(options, kfake.SeedTopics(2, "orders", "private"))...), startBroker(t)
			src.produce("orders", "a", "b", "c")
			src.commit("billing", "orders", 2)
			src.commit("test-1", "orders", 1)
			b.create(src.address, 1, config.MirrorTopicsExclude, "private", config.MirrorGroupsExclude, "test-.*")
			b.reads("orders", "0:a", "1:b", "2:c")
			testkit.Must(t, equal(b.committed("billing", "orders"), 2))
			testkit.Must(t, equal(b.committed("test-1", "orders"), -1))
			testkit.Must(t, equal(b.setting("orders", config.MirrorName), name))
			b.awaitGroup("billing", api.GroupReady)

			src.createTopic("invoices", 1, nil)
			_, err := src.admin.UpdatePartitions(t.Context(), 3, "orders")
			testkit.Must(t, err)
			b.await("the new partitions", func(m *api.Mirror) bool {
				return m.Partitions == 4 && m.FirstCopy == 0 && m.Lag == 0 && m.Total == 3 && !m.CompleteUpTo.IsZero()
			})
			grown, err := b.admin.UpdatePartitions(t.Context(), 5, "orders")
			testkit.Must(t, err)
			testkit.Must(t, equal[error](grown["orders"].Err, kerr.PolicyViolation))

			member := src.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
			b.awaitGroup("billing", api.GroupActive)
			member.Close()
			b.awaitGroup("billing", api.GroupReady)
			testkit.Must(t, equal(b.do(api.MirrorPause, all).Mirror.Groups[0].State, api.GroupWaiting))
			b.do(api.MirrorResume, all)
			b.commit("billing", "orders", 3)
			b.awaitGroup("billing", api.GroupMoved)
			testkit.Must(t, equal(b.committed("billing", "orders"), 3))
		})
	}
}

func TestRuleM7OffsetsWaitForAllRecords(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "input", "output")), startBroker(t)
	src.produce("input", "a", "b")
	src.commit("app", "input", 1)
	b.create(src.address, 2)
	b.do(api.MirrorPause, all)
	stalled := src.stall("output")
	b.do(api.MirrorResume, all)
	testkit.Must(t, stalled.Wait(t.Context(), 1))
	src.produce("output", "B")
	src.commit("app", "input", 2)
	b.awaitRound()
	testkit.Must(t, equal(b.committed("app", "input"), 1))
	b.awaitGroup("app", api.GroupWaiting)
	stalled.Remove()
	b.awaitCommitted("app", "input", 2)
}

// The source shows a transaction's offsets as soon as their marker is written, which may be before the markers of its
// records. A failover would abort these records.
func TestRuleM7OffsetsWaitForOpenTransactions(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	src.createTopic("input", 1, nil)
	src.createTopic("output", 1, nil)
	src.produce("input", "a", "b")
	src.commit("app", "input", 1)
	b.create(src.address, 2)
	txn := src.begin("output", "B")
	src.commit("app", "input", 2)
	b.await("the record", func(m *api.Mirror) bool { return m.Topics[1].Details[0].End == 1 })
	b.awaitRound()
	testkit.Must(t, equal(b.committed("app", "input"), 1))
	testkit.Must(t, txn.EndTransaction(t.Context(), kgo.TryCommit))
	b.awaitCommitted("app", "input", 2)
}

// After an unclean election, the source may have lost records that a round is waiting for, but that were never copied.
func TestRoundDoesNotWaitForRecordsThatSourceHasLost(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders")), startBroker(t)
	src.produce("orders", "a")
	b.create(src.address, 1)
	var lost atomic.Bool
	src.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		src.KeepControl()
		resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
		resp.Topics = []kmsg.ListOffsetsResponseTopic{
			{Topic: "orders", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: 100}}},
		}
		return resp, nil, !lost.Load() && req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp == -1
	})
	b.await("the higher end", func(m *api.Mirror) bool { return m.Lag == 99 })
	lost.Store(true)
	src.commit("app", "orders", 1)
	b.awaitCommitted("app", "orders", 1)
}

func TestTopicInFirstCopyDoesNotHoldUpOthers(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "large", "small")), startBroker(t)
	src.produce("large", "a", "b")
	src.produce("small", "a")
	src.commit("app", "large", 2)
	src.commit("app", "small", 1)
	src.stall("large")
	testkit.Must(t, b.tryCreate(src.address))
	b.awaitCommitted("app", "small", 1)
	m := b.awaitRound()
	if m.FirstCopy != 1 || m.Lag != 2 || m.Total != 3 || m.Groups[0].State != api.GroupWaiting {
		t.Errorf("%+v", *m)
	}
	testkit.Must(t, equal(b.committed("app", "large"), -1))
	testkit.Must(t, equal(fmt.Sprint(b.do(api.MirrorFailover, all).Incomplete), "[large]"))
}

func TestRuleM12EffectiveSettingsAreCopied(t *testing.T) {
	t.Parallel()
	src := startBroker(t, "log.retention.hours", "720", "log.roll.ms", "60000")
	b := startBroker(t, "log.cleanup.policy", "compact")
	src.createTopic("orders", 1, map[string]*string{"compression.type": new("zstd"), "min.insync.replicas": new("1")})
	b.create(src.address, 1)
	for setting, want := range map[string]string{
		"retention.ms": "2592000000", "segment.ms": "60000", "cleanup.policy": "delete", "compression.type": "zstd",
	} {
		testkit.Must(t, equal(b.setting("orders", setting), want))
	}
	b.set("orders", "min.insync.replicas", new("2"))
	src.set("orders", "compression.type", nil)
	src.set("orders", "retention.ms", new("-1"))
	b.awaitRound()
	for setting, want := range map[string]string{
		"retention.ms": "-1", "compression.type": "producer", "min.insync.replicas": "2",
	} {
		testkit.Must(t, equal(b.setting("orders", setting), want))
	}
}

func TestRuleM12TopicWithoutSettingsIsNotCopied(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders")), startBroker(t)
	denied := src.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.TopicAuthorizationFailed, Count: -1})
	testkit.Must(t, b.tryCreate(src.address))
	if m := b.awaitRound(); m.TopicCount != 0 || !leavesOut(m, "topic", "orders") {
		t.Fatalf("%+v", *m)
	}
	b.refuses(api.MirrorPromote, all, "does not copy topic orders")
	denied.Remove()
	b.awaitCopied(1)
}

func TestRuleM13OwnTopicsAreNotTakenOver(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders")), startBroker(t)
	src.produce("orders", "theirs")
	b.createTopic("orders", 1, nil)
	b.produce("orders", "ours")
	testkit.Must(t, b.tryCreate(src.address))
	if m := b.awaitRound(); m.TopicCount != 0 || !leavesOut(m, "topic", "orders") {
		t.Fatalf("%+v", *m)
	}
	b.refuses(api.MirrorReset, all, "--topics")
	b.refuses(api.MirrorReset, api.MirrorChange{Topics: "orders"}, "add --force")
	b.do(api.MirrorReset, api.MirrorChange{Topics: "orders", Force: true, DryRun: true})
	b.reads("orders", "0:ours")
	b.do(api.MirrorReset, api.MirrorChange{Topics: "orders", Force: true})
	b.awaitCopied(1)
	b.reads("orders", "0:theirs")
}

func TestRuleM13CopyOutlivesItsSourceTopic(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders", "other")), startBroker(t)
	src.produce("orders", "first")
	b.create(src.address, 2)
	stops := func(reason string) {
		t.Helper()
		b.await(reason, func(m *api.Mirror) bool { return m.Stopped == 1 && strings.HasSuffix(m.Topics[0].Reason, reason) })
		b.reads("orders", "0:first")
	}
	testkit.Must(t, src.DeleteTopic("orders"))
	stops("the source's topic was deleted")
	src.commit("app", "other", 0)
	b.awaitCommitted("app", "other", 0) // the rounds go on without the topic
	b.refuses(api.MirrorReset, api.MirrorChange{Topics: "orders", Force: true}, "would not be copied again")
	b.refuses(api.MirrorPromote, all, "balsa mirror failover old --topics orders")

	testkit.Must(t, src.CreateTopic("orders", 1, nil))
	src.produce("orders", "second", "third")
	testkit.Must(t, equal(b.awaitRound().Stopped, 1))
	b.reads("orders", "0:first")
	b.do(api.MirrorReset, api.MirrorChange{Topics: "orders"})
	b.awaitCopied(2)
	b.reads("orders", "0:second", "1:third")
}

func readACL(user string) *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:" + user).AllowHosts("*").Topics("orders").Operations(kadm.OpRead).
		ResourcePatternType(kadm.ACLPatternLiteral)
}

func (s side) allow(users ...string) {
	s.t.Helper()
	for _, user := range users {
		results, err := s.admin.CreateACLs(s.t.Context(), readACL(user))
		testkit.Must(s.t, err)
		testkit.Must(s.t, results[0].Err)
	}
}

// allowed returns the sorted principals of all ACLs.
func (s side) allowed() string {
	s.t.Helper()
	filter := kadm.NewACLs().AnyResource().Allow().AllowHosts().Operations().ResourcePatternType(kadm.ACLPatternAny)
	results, err := s.admin.DescribeACLs(s.t.Context(), filter)
	testkit.Must(s.t, err)
	if err := results[0].Err; !errors.Is(err, kerr.SecurityDisabled) {
		testkit.Must(s.t, err)
	}
	var users []string
	for _, acl := range results[0].Described {
		users = append(users, strings.TrimPrefix(acl.Principal, "User:"))
	}
	slices.Sort(users)
	return strings.Join(users, " ")
}

func TestRuleM13OnlyCopiedACLsAreRemoved(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	src.allow("both", "theirs")
	b.allow("both", "ours")
	testkit.Must(t, b.tryCreate(src.address))
	testkit.Must(t, equal(b.awaitRound().Definitions, 1))
	testkit.Must(t, equal(b.allowed(), "both ours theirs"))
	for _, user := range []string{"both", "theirs"} {
		_, err := src.admin.DeleteACLs(t.Context(), readACL(user))
		testkit.Must(t, err)
	}
	testkit.Must(t, equal(b.awaitRound().Definitions, 0))
	testkit.Must(t, equal(b.allowed(), "both ours"))
	b.refuses(api.MirrorPromote, all, "for User:both")
}

func TestMirrorContinuesAfterRestart(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders")), startBroker(t)
	src.produce("orders", "a")
	b.create(src.address, 1)
	testkit.Must(t, equal(b.do(api.MirrorPause, all).Mirror.State, api.MirrorPaused))
	b.stop()
	src.produce("orders", "b")
	src.commit("app", "orders", 2)
	b.start()
	if m := b.status(); m.State != api.MirrorPaused || m.CompleteUpTo.IsZero() || !m.Observed.IsZero() {
		t.Errorf("%+v", *m)
	}
	b.refuses(api.MirrorPromote, all, "balsa mirror resume old")
	b.do(api.MirrorResume, all)
	b.awaitCommitted("app", "orders", 2)
	b.reads("orders", "0:a", "1:b")
}

// holdNext makes the source hold back its next answer to a request, and returns when that request has arrived.
func (f fake) holdNext(key kmsg.Key) (release func()) {
	arrived, released := make(chan struct{}), make(chan struct{})
	f.ControlKey(key.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		f.DropControl()
		close(arrived)
		f.SleepControl(func() { <-released })
		return nil, nil, false
	})
	<-arrived
	return func() { close(released) }
}

func TestRunningRoundDoesNotCopyNewlyExcludedSetting(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders")), startBroker(t)
	b.create(src.address, 1)

	release := src.holdNext(kmsg.DescribeConfigs)
	b.alterMirror(config.MirrorPropertiesExclude, "retention.*")
	b.set("orders", "retention.ms", new("-1"))
	src.set("orders", "retention.ms", new("1"))
	release()

	b.awaitRound()
	testkit.Must(t, equal(b.node.Image().Topic("orders").Configs["retention.ms"], "-1"))
}

func TestRunningRoundDoesNotRecreateNewlyExcludedTopic(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.SeedTopics(1, "orders", "private")), startBroker(t)
	b.create(src.address, 2)

	release := src.holdNext(kmsg.DescribeACLs)
	b.alterMirror(config.MirrorTopicsExclude, "private")
	b.deleteTopic("private")
	release()

	b.awaitRound()
	testkit.Must(t, equal(b.node.Image().Topic("private"), nil))
}
