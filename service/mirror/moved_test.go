package mirror_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// backdate turns the failover of a topic into a planned promotion that happened two days ago.
func (b *broker) backdate(topic string) {
	b.t.Helper()
	testkit.UntilOK(b.t, "the change of the link", func() error {
		img := b.node.Image()
		m, link := img.Mirror(name), *img.Topic(topic).Mirror
		link.FailedOver, link.PromotedAt = false, time.Now().AddDate(0, 0, -2).UnixMilli()
		return b.node.Metadata.Change(b.t.Context(), meta.UpdateMirror{
			Name: name, Revision: m.Revision, State: m.MirrorState,
			Links: []meta.MirrorLink{{Topic: img.Topic(topic).ID, Link: link}},
		})[0]
	})
}

func TestSourceChangesAfterOneTopicHasMoved(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t), startBroker(t)
	for _, topic := range []string{"orders", "other"} {
		src.createTopic(topic, 1, nil)
		src.produce(topic, "a", "b")
		src.commit("early", topic, 1)
	}
	src.hire("shop", "wide")
	testkit.Must(t, src.node.Admin.ChangeACLs(t.Context(), nil, []meta.ACL{rule("wide", true, kmsg.ACLResourceTypeTopic, "*")}))
	b.create(src.address, 2)
	b.do(api.MirrorFailover, api.MirrorChange{Topics: "orders"})
	b.backdate("orders")

	// Offsets are copied as long as the mirror copies any topic.
	src.commit("late", "orders", 2)
	b.awaitCommitted("late", "orders", 2)

	src.revoke("shop")
	src.manage(http.MethodDelete, nil, "users", "wide")
	if m := b.awaitRound(); !leavesOut(m, "definition", "shop") || b.field("name", "users", "shop") != "shop" {
		t.Errorf("the user of the moved application is not kept: %+v", m.LeftOut)
	}
	if b.field("name", "users", "wide") == "wide" {
		t.Error("a deleted user can still read a copy")
	}

	b.commit("early", "other", 2)
	b.awaitGroup("early", api.GroupMoved)
	_, err := src.admin.DeleteOffsets(t.Context(), "early", kadm.TopicsSet{"orders": {0: {}}})
	testkit.Must(t, err)
	if m := b.awaitRound(); leavesOut(m, api.NoticeMovedGroup, "early") {
		t.Error("a deleted offset counts as a commit in the source")
	}

	src.produce("orders", "forgotten")
	m := b.do(api.MirrorPromote, api.MirrorChange{DryRun: true, Force: true}).Mirror
	if !leavesOut(&m, api.NoticeRecords, "orders") {
		t.Errorf("the last promotion does not name the records that only the source has: %+v", m.LeftOut)
	}
}
