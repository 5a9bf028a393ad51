package mirror_test

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// hire creates users that may read the topic orders.
func (b *broker) hire(users ...string) {
	b.t.Helper()
	for _, user := range users {
		b.manage(http.MethodPut, object{"password": "secret of " + user, "tags": ""}, "users", user)
	}
	b.allow(users...)
}

func (b *broker) revoke(user string) {
	b.t.Helper()
	_, err := b.admin.DeleteACLs(b.t.Context(), readACL(user))
	testkit.Must(b.t, err)
	if b.field("name", "users", user) == user {
		b.manage(http.MethodDelete, nil, "users", user)
	}
}

// employs checks that exactly these users exist, and have an ACL.
func (b *broker) employs(users string) {
	b.t.Helper()
	testkit.Must(b.t, equal(b.allowed(), users))
	testkit.Must(b.t, equal(fmt.Sprint(slices.Sorted(b.node.Image().Users.ByName.Keys())), "["+users+"]"))
}

func (b *broker) reverse() {
	b.t.Helper()
	b.do(api.MirrorReverse, all)
	b.awaitState(api.MirrorPromoted)
}

// asReversedByLevel11 pauses the mirror, and removes its keys. At balsa.version 11, a reversal handed over none.
func (b *broker) asReversedByLevel11() {
	b.t.Helper()
	b.do(api.MirrorPause, all)
	testkit.UntilOK(b.t, "the removal of the keys", func() error {
		m := b.node.Image().Mirror(name)
		return b.node.Metadata.Change(b.t.Context(), meta.UpdateMirror{
			Name: name, Revision: m.Revision, State: m.MirrorState, Disown: slices.Collect(maps.Keys(m.Owned)),
		})[0]
	})
}

func TestRuleM15RevokedUserStaysRevoked(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	first.hire("a", "b", "c", "d", "stayer")
	first.allow("both")
	second.allow("both")
	second.create(first.address, 1)

	second.do(api.MirrorFailover, all)
	second.awaitState(api.MirrorPromoted)
	second.revoke("a")
	second.revoke("both")
	second.reverse()
	first.awaitRound()
	first.employs("b c d stayer")
	first.hire("a") // the handover happens once, so this is the standby's own user
	first.awaitRound()
	first.employs("a b c d stayer")
	first.revoke("a")

	first.asReversedByLevel11()
	second.revoke("b")
	_, err := second.api.ReverseMirror(t.Context(), api.MirrorReversal{ // as an older version switches back
		ClusterID: second.node.ClusterID(), SourceClusterID: first.node.ClusterID(), Step: api.ReversalBegin,
	})
	failsWith(t, err, "upgrade it before the reversal")
	second.hire("newcomer")
	first.do(api.MirrorResume, all)
	first.awaitRound()
	first.employs("c d newcomer stayer")

	first.reverse()
	first.revoke("newcomer")
	second.awaitRound()
	second.employs("c d stayer")

	// If the source cannot hand over anything, the mirror owns what both clusters have, and names the rest.
	second.asReversedByLevel11()
	first.do(api.MirrorDelete, all)
	first.revoke("c")
	second.do(api.MirrorResume, all)
	second.awaitRound()
	first.revoke("d")
	if m := second.awaitRound(); !leavesOut(m, "revoked", "for User:c") {
		t.Errorf("%+v", m.LeftOut)
	}
	second.employs("c stayer")
	second.refuses(api.MirrorReverse, all, "revoked User:c")
}

func rule(user string, allow bool, kind kmsg.ACLResourceType, resource string) meta.ACL {
	return meta.ACL{
		Type: kind, Name: resource,
		Principal: "User:" + user, Host: "*", Operation: kmsg.ACLOperationAll, Allow: allow,
	}
}

func TestRuleM15ACLsMoveWithTheirTopic(t *testing.T) {
	t.Parallel()
	const topic, group = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup
	src, b := startBroker(t), startBroker(t)
	src.createTopic("orders", 1, nil)
	src.createTopic("other", 1, nil)
	wide := rule("wide", true, topic, "o")
	wide.Prefixed = true
	granted := []meta.ACL{
		rule("shop", true, topic, "orders"), rule("shop", true, group, "shop"), wide,
		rule("web", true, topic, "other"), rule("web", true, group, "web"),
	}
	testkit.Must(t, src.node.Admin.ChangeACLs(t.Context(), nil, granted))
	b.create(src.address, 2)
	b.do(api.MirrorFailover, api.MirrorChange{Topics: "orders"})
	testkit.Must(t, src.node.Admin.ChangeACLs(t.Context(), granted, []meta.ACL{rule("lock", false, topic, "orders")}))
	if m := b.awaitRound(); !leavesOut(m, "acl-conflict", "User:wide") || m.Missing != 1 {
		t.Errorf("%+v", m.LeftOut)
	}
	testkit.Must(t, equal(b.allowed(), "shop shop wide"))
	testkit.Must(t, equal(b.node.Image().ACLs.Count, 3))

	testkit.Must(t, b.node.Admin.ChangeACLs(t.Context(), []meta.ACL{wide}, nil))
	b.refuses(api.MirrorReverse, all, "User:shop") // The source may have meant to revoke them.
	for _, dryRun := range []bool{true, false} {
		result := b.do(api.MirrorReverse, api.MirrorChange{Force: true, DryRun: dryRun})
		if said := fmt.Sprint(operations.MirrorGaps(result)); !regexp.MustCompile("prevails.*User:shop").MatchString(said) {
			t.Errorf("a forced reversal does not name what it overrides: %s", said)
		}
	}
	b.awaitState(api.MirrorPromoted)
	src.awaitRound()
	testkit.Must(t, equal(src.allowed(), "shop shop"))
	testkit.Must(t, equal(src.node.Image().ACLs.Count, 2)) // the lock must not come back with a second reversal
}

func TestQueuesArriveWithTheirBindingsOrAreNamed(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	declare := func(queue string, length int) {
		src.manage(http.MethodPut, object{"durable": true, "arguments": object{"x-max-length": length}},
			"queues", "/", queue)
	}
	src.createTopic("orders", 1, nil)
	declare("jobs", 1)
	declare("obsolete", 1)
	b.createTopic("own", 1, nil) // it is no mere standby, so it keeps its own queues
	for _, queue := range []string{"jobs", "obsolete"} {
		b.declare(queue, object{"x-max-length": 1})
	}
	b.create(src.address, 1)
	src.manage(http.MethodDelete, nil, "queues", "/", "jobs")
	src.manage(http.MethodDelete, nil, "queues", "/", "obsolete")
	declare("jobs", 2)
	if m := b.awaitRound(); !leavesOut(m, "queue", "jobs") || !leavesOut(m, "deleted-queue", "obsolete") {
		t.Errorf("%+v", m.LeftOut)
	}
	b.manage(http.MethodDelete, nil, "queues", "/", "jobs")
	b.manage(http.MethodDelete, nil, "queues", "/", "obsolete")
	if m := b.awaitRound(); leavesOut(m, "queue", "") || leavesOut(m, "deleted-queue", "") {
		t.Errorf("%+v", m.LeftOut)
	}
	testkit.Must(t, equal(b.field("arguments", "queues", "/", "jobs"), src.field("arguments", "queues", "/", "jobs")))

	// The round that declares a queue may be the last.
	b.do(api.MirrorAlter, api.MirrorChange{Settings: map[string]*string{config.MirrorRefresh: new("3600000")}})
	b.do(api.MirrorPause, all)
	declare("billing", 1)
	src.manage(http.MethodPost, object{"routing_key": "bill"}, "bindings", "/", "e", "amq.direct", "q", "billing")
	since := time.Now()
	b.do(api.MirrorResume, all)
	b.await("one round", func(m *api.Mirror) bool { return m.Observed.After(since) })
	testkit.Must(t, equal(b.field("routing_key", "bindings", "/", "e", "amq.direct", "q", "billing", "bill"), "bill"))
}
