package mirror_test

import (
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestRuleM19WeakerClusterCopiesOnlyWithConsent(t *testing.T) {
	t.Parallel()
	src, b := startBroker(t, "authorizer.class.name", authorizer, "super.users", "User:ANONYMOUS"), startBroker(t)
	src.createTopic("orders", 1, nil)
	failsWith(t, b.tryCreate(src.address), "--accept security")
	failsWith(t, b.tryCreate(src.address, config.MirrorDefinitions, "false"), "--accept security")
	b.create(src.address, 1, config.MirrorAccepted, api.NoticeSecurity)

	b.alterMirror(config.MirrorAccepted, "")
	b.awaitGap(api.NoticeSecurity, api.SeverityBlocking)
	src.createTopic("later", 1, nil)
	b.awaitGap("topic:later", api.SeverityMissing)
	if b.node.Image().Topic("later") != nil {
		t.Error("a new topic of the source is copied after the consent was withdrawn")
	}
}

func TestRuleM19MirrorOfSomeTopicsCopiesOnlyTheirACLs(t *testing.T) {
	t.Parallel()
	const topic = kmsg.ACLResourceTypeTopic
	src := startBroker(t, "authorizer.class.name", authorizer, "super.users", "User:ANONYMOUS")
	b := startBroker(t, "authorizer.class.name", authorizer, "super.users", "User:ANONYMOUS")
	src.createTopic("clicks.eu", 1, nil)
	confined := rule("team", true, topic, "clicks.")
	confined.Prefixed = true
	testkit.Must(t, src.node.Admin.ChangeACLs(t.Context(), nil, []meta.ACL{
		confined, rule("web", true, topic, "clicks.eu"), rule("etl", true, topic, "*"), rule("*", false, topic, "pay"),
		rule("root", true, kmsg.ACLResourceTypeCluster, meta.ACLClusterName), rule("eve", false, topic, "*"),
	}))
	src.manage(http.MethodPut, object{"configure": "", "write": "", "read": ".*"}, "permissions", "/", "rabbit")
	b.create(src.address, 1, config.MirrorTopicsInclude, `clicks\..*`)
	m := b.awaitRound()
	if !leavesOut(m, api.NoticeWideACL, "User:etl") || !leavesOut(m, api.NoticeWideACL, "User:root") {
		t.Errorf("the status lists %+v, want the ACLs of etl and root", m.LeftOut)
	}
	if copied := b.node.Image().Permissions(); len(copied) > 0 || !leavesOut(m, api.NoticeWideACL, "rabbit") {
		t.Errorf("the mirror has copied %v and lists %+v, want the permission of rabbit only listed", copied, m.LeftOut)
	}
	testkit.Must(t, equal(b.allowed(), "team web"))
	testkit.Must(t, equal(b.node.Image().ACLs.Count, 3)) // with the deny rule for eve
	b.refuses(api.MirrorPromote, all, api.NoticeWideACL)

	b.alterMirror(config.MirrorACLInclude, ".*")
	b.awaitRound()
	testkit.Must(t, equal(b.allowed(), "etl root team web"))
}
