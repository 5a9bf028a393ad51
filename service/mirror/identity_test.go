package mirror_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var (
	trial      = api.MirrorChange{Trial: true}
	onlyOrders = api.MirrorChange{Topics: "orders"}
	withTopics = api.MirrorChange{DeleteTopics: true}
)

func TestKeptCopyDoesNotHideItsSuccessor(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	src.hire("leaver", "stayer")
	src.deleteTopic("orders")
	b.await("the stop", func(m *api.Mirror) bool { return m.Stopped == 1 })
	b.do(api.MirrorFailover, onlyOrders)
	src.createTopic("orders", 1, nil)
	src.produce("orders", "new")
	src.revoke("leaver")
	b.awaitGap("topic:orders", api.SeverityMissing)
	b.awaitRound()
	b.employs("stayer")
	b.refuses(api.MirrorReset, onlyOrders, "--force")
	b.do(api.MirrorReset, api.MirrorChange{Topics: "orders", Force: true})
	b.awaitCopied(1)
	b.reads("orders", "0:new")
}

func TestPromotedTopicStaysDeleted(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	src.allow("leaver")
	b.awaitRound()
	b.do(api.MirrorFailover, onlyOrders)
	b.revoke("leaver")
	b.deleteTopic("orders")
	if m := b.awaitRound(); m.TopicCount != 0 || !leavesOut(m, "topic", "orders") {
		t.Fatalf("%+v", *m)
	}
	if acls := b.node.Image().ACLs; acls != nil && acls.Count > 0 {
		t.Error("the ACL of the deleted topic is back")
	}
	b.do(api.MirrorReset, onlyOrders)
	b.awaitCopied(1)
	b.reads("orders", "0:a", "1:b", "2:c")
}

func TestRuleM16FailoverNamesDeletedCopies(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	src.createTopic("other", 1, nil)
	b.awaitCopied(2)
	b.do(api.MirrorPause, all)
	b.do(api.MirrorReset, onlyOrders)
	b.deleteTopic("other")
	b.stop()
	b.start()
	lacks := b.do(api.MirrorFailover, all).LeftOut
	testkit.Must(t, equal(severity(lacks, "topic:orders")+" "+severity(lacks, "topic:other"), "missing missing"))
}

func TestDeletionOfCopiesNamesWhatOnlyTheyHave(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	src.commit("copied", "orders", 1)
	b.commit("fraud", "orders", 2)
	b.alterMirror(config.MirrorPropertiesExclude, "retention.*")
	b.awaitRound()
	src.trim("orders", 1)
	for action, change := range map[api.MirrorAction]api.MirrorChange{api.MirrorReset: onlyOrders, api.MirrorDelete: withTopics} {
		change.DryRun = true
		plan := b.do(action, change)
		plan.Mirror = api.Mirror{}
		if text := fmt.Sprint(plan); !strings.Contains(text, "group fraud") || strings.Contains(text, "group copied") ||
			!strings.Contains(text, "records of topic orders") {
			t.Errorf("%s: %s", action, text)
		}
	}
}

func TestRuleM15OwnershipOutlivesTheMirror(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	src.hire("a", "b", "c", "stayer")
	b.awaitRound()
	b.do(api.MirrorDelete, withTopics)
	src.revoke("a")
	b.create(src.address, 1)
	src.revoke("b")
	b.awaitRound()
	b.employs("c stayer")

	// After a promotion, applications may need the users here. They are only listed until the cluster is a standby again.
	b.do(api.MirrorFailover, trial)
	b.do(api.MirrorDelete, all)
	src.revoke("c")
	b.create(src.address, 0)
	b.awaitGap("revoked:User:c", api.SeverityBlocking)
	b.employs("c stayer")
	b.do(api.MirrorReset, api.MirrorChange{Topics: "orders", Force: true})
	b.awaitGap("revoked:User:c", "")
	b.employs("stayer")
}

func TestKeysWaitForTheNextMirrorOfTheSameName(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	src.hire("leaver", "stayer")
	_, err := b.api.CreateMirror(t.Context(), api.NewMirror{Name: "sibling", Settings: map[string]string{
		config.MirrorBootstrap: src.address, config.MirrorRefresh: "100", config.MirrorTopicsInclude: "none",
		config.MirrorACLInclude: "", config.MirrorDefinitions: "false",
	}})
	testkit.Must(t, err)
	b.awaitRound()
	b.do(api.MirrorDelete, withTopics)
	restored := startBroker(t)
	restored.hire("stayer")
	b.create(restored.address, 0)
	b.awaitRound()
	b.employs("stayer")
}

func TestStandbyOwnsWhatBothClustersHad(t *testing.T) {
	t.Parallel()
	src, b := startPair(t)
	b.allow("both", "ours")
	src.allow("both")
	b.awaitRound()
	src.revoke("both")
	if m := b.awaitRound(); b.allowed() != "ours" || !leavesOut(m, "revoked", "User:ours") {
		t.Errorf("the standby allows %s, and lists %+v", b.allowed(), m.LeftOut)
	}
	b.manage(http.MethodPut, object{"durable": true}, "queues", "/", "own") // It is no mere standby now.
	src.allow("ours")
	b.awaitRound()
	src.revoke("ours")
	b.awaitRound()
	testkit.Must(t, equal(b.allowed(), "ours"))
}

func TestRuleM15NothingIsCopiedBackToItsHome(t *testing.T) {
	t.Parallel()
	east, west := startBroker(t), startBroker(t)
	east.createTopic("orders", 1, nil)
	west.createTopic("returns", 1, nil)
	east.hire("a", "b", "east")
	west.hire("west")
	west.create(east.address, 1, config.MirrorTopicsInclude, "orders")
	west.do(api.MirrorPause, all)
	east.revoke("a")
	east.create(west.address, 1, config.MirrorTopicsInclude, "returns", config.MirrorACLInclude, ".*")
	east.employs("b east west")

	west.do(api.MirrorDelete, withTopics)
	east.revoke("b")
	east.manage(http.MethodPut, object{"password": "another secret", "tags": "monitoring"}, "users", "east")
	east.awaitRound()
	testkit.Must(t, equal(east.field("name", "users", "b"), "missing"))
	west.create(east.address, 1, config.MirrorTopicsInclude, "orders", config.MirrorACLInclude, ".*")
	west.revoke("west")
	east.awaitRound()
	west.awaitRound()
	for _, b := range []*broker{east, west} {
		testkit.Must(t, equal(b.node.Image().Users.ByName.Len(), 1))
		testkit.Must(t, equal(b.field("tags", "users", "east"), "[monitoring]"))
	}
}

func TestRuleM15ReversalDoesNotUndoAMissedRevocation(t *testing.T) {
	t.Parallel()
	first, second := startPair(t)
	first.hire("leaver", "stayer")
	second.awaitRound()
	second.do(api.MirrorFailover, all)
	first.revoke("leaver")
	second.refuses(api.MirrorReverse, all, "leaver")
	second.revoke("leaver")
	first.manage(http.MethodPut, object{"password": "after a leak", "tags": ""}, "users", "stayer")
	second.refuses(api.MirrorReverse, all, "stayer")
	second.manage(http.MethodPut, object{"password": "after a leak", "tags": ""}, "users", "stayer")
	second.reverse()
	first.awaitRound()
	first.employs("stayer")
}
