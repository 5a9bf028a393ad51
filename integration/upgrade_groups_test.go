//go:build integration

package integration

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/streamstest"
)

// Groups keep their members, epochs and offsets through a rolling upgrade.
func TestUpgradeKeepsGroups(t *testing.T) {
	t.Parallel()
	u := newUpgrade(t, upgradeFrom(),
		"offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0",
		// The members send no heartbeats.
		"group.consumer.session.timeout.ms=1800000", "group.consumer.max.session.timeout.ms=1800000",
		"group.share.session.timeout.ms=1800000", "group.share.max.session.timeout.ms=1800000",
	)
	ctx := deadline(t, 10*time.Minute)
	testkit.Must(t, u.CreateTopic(ctx, "orders", 1, 3, nil))
	cl := u.newClient()
	testkit.Must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "orders"}, &kgo.Record{Topic: "orders"}).FirstErr())

	// The older version stores a group of each type, and the offsets of an application with the classic protocol.
	for _, group := range []string{"classic", "consumer", "share --share", "app"} {
		u.run("balsa group reset-offsets " + group + " --topic orders --to-offset 1 --execute")
	}
	u.joinOlderGroups(cl)
	before := u.describeOlderGroups()
	for _, want := range []string{"classic-member", "consumer-member", "share-member", `"committed": 1`} {
		if !strings.Contains(before, want) {
			t.Fatalf("the older version's groups are described without %s:\n%s", want, before)
		}
	}
	unchanged := func(when string) {
		t.Helper()
		if now := u.describeOlderGroups(); now != before {
			t.Fatalf("%s, the groups are described as\n%s\nwant\n%s", when, now, before)
		}
	}

	for _, n := range u.Nodes {
		harness.UpgradeForTest(t, n)
		testkit.Must(t, u.WaitCaughtUp(ctx, "__consumer_offsets", 1))
		unchanged(fmt.Sprintf("after the upgrade of broker %d", n.ID))
	}

	u.run("balsa feature upgrade")
	m := streamstest.New(t, u.newClient(), "app", "first", "orders")
	streamstest.AwaitTasks(2, 0, m)
	m.StartsAt("orders", 0, 1)
	unchanged("with a streams group")
}

// joinOlderGroups gives the groups "classic", "consumer" and "share" a member each, which reads the topic "orders".
func (u *upgrade) joinOlderGroups(cl *kgo.Client) {
	ctx := deadline(u.T, time.Minute)
	check := func(code int16) {
		u.Helper()
		testkit.Must(u.T, kerr.ErrorForCode(code))
	}

	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"orders"}}
	joined, err := (&kmsg.JoinGroupRequest{
		Group: "classic", InstanceID: new("classic-member"), ProtocolType: "consumer",
		SessionTimeoutMillis: 1_800_000, RebalanceTimeoutMillis: 60_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}).RequestWith(ctx, cl)
	testkit.Must(u.T, err)
	check(joined.ErrorCode)
	assignment := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: []int32{0}}},
	}
	synced, err := (&kmsg.SyncGroupRequest{
		Group: "classic", MemberID: joined.MemberID, Generation: joined.Generation,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)},
		},
	}).RequestWith(ctx, cl)
	testkit.Must(u.T, err)
	check(synced.ErrorCode)

	consumer, err := (&kmsg.ConsumerGroupHeartbeatRequest{
		Group: "consumer", MemberID: "consumer-member", RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{"orders"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}).RequestWith(ctx, cl)
	testkit.Must(u.T, err)
	check(consumer.ErrorCode)

	share, err := (&kmsg.ShareGroupHeartbeatRequest{
		GroupID: "share", MemberID: "share-member", SubscribedTopicNames: []string{"orders"},
	}).RequestWith(ctx, cl)
	testkit.Must(u.T, err)
	check(share.ErrorCode)
}

// describeOlderGroups returns the JSON of these groups without their coordinator, which moves with each restart.
func (u *upgrade) describeOlderGroups() (out string) {
	u.Helper()
	testkit.UntilOK(u.T, "the groups are described with their lag", func() (err error) {
		out, err = u.try("balsa group describe classic consumer share -o json")
		if err != nil || strings.Contains(out, "null") {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	return regexp.MustCompile(`"coordinator": \d+`).ReplaceAllString(out, "")
}
