package mirror_test

import (
	"net/http"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestWhatOnlyTheFormerPrimaryHasStaysListed(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	for _, b := range []*broker{first, second} { // a queue that keeps settled messages is never replaced by a copy
		b.declare("jobs", nil)
		b.set("jobs", "retention.ms", new("60000"))
	}
	second.create(first.address, 1)
	second.do(api.MirrorFailover, all)
	second.awaitRound()
	first.createTopic("only", 1, nil)
	first.produce("only", "a")
	first.hire("fresh")
	second.reverse()
	if m := second.awaitRound(); severity(m.LeftOut, "new-topic:only") != api.SeverityMissing {
		t.Errorf("the primary lists %+v", m.LeftOut)
	}
	m := first.awaitRound()
	if !leavesOut(m, "revoked", "for User:fresh") || severity(m.LeftOut, "revoked:User:fresh") == "" {
		t.Errorf("the standby lists %+v, want the user fresh and its ACL", m.LeftOut)
	}
	first.revoke("fresh")
	_, err := first.admin.DeleteTopic(t.Context(), "only")
	testkit.Must(t, err)
	second.awaitGap("new-topic:only", "")

	second.writeFile(name+".properties", "bootstrap.servers="+first.address+"\nsecurity.protocol=NONSENSE\n")
	if _, err := first.api.ChangeMirror(t.Context(), name, api.MirrorReverse, api.MirrorChange{DryRun: true}); err == nil {
		t.Error("a reversal is accepted although the source could not copy")
	}
	second.writeFile(name+".properties", "bootstrap.servers="+first.address+"\n")
	first.reverse()
	second.produce("jobs", "late")
	first.awaitGap("late-messages:jobs", api.SeverityMissing)
}

func TestCancellationCanBeRepeated(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	src.createTopic("orders", 1, nil)
	b.create(src.address, 1)
	src.begin("orders", "open")
	b.do(api.MirrorReverse, all)
	src.stop()
	b.refuses(api.MirrorCancel, all, "still closed")
	src.start()
	b.alterMirror(config.MirrorBootstrap, src.address)
	src.awaitState(api.MirrorPromoted) // rule M18
	b.do(api.MirrorCancel, all)
	src.produce("orders", "a")
	testkit.Must(t, equal(b.awaitRound().Error, ""))
	b.refuses(api.MirrorCancel, all, "no waiting promotion")
}

func TestReversalCopiesNothingBackBeforeThePromotion(t *testing.T) {
	t.Parallel()
	first, second := startBroker(t), startBroker(t)
	first.createTopic("orders", 1, nil)
	second.create(first.address, 1)
	second.manage(http.MethodPut, object{"durable": true}, "queues", "/", "local")
	first.begin("orders", "keeps the reversal waiting")
	second.do(api.MirrorReverse, all)
	second.awaitRound()
	if first.node.Image().Topic("local") != nil {
		t.Error("the primary has copied a queue from its standby")
	}
}
