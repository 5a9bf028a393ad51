package management

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

// RabbitMQ's hashes of the passwords test12 and guest.
const (
	hashOfTest12 = "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"
	hashOfGuest  = "c2FsdDRwMuw4kgNZhm0cEYx1m4NAR6BCdplxDdFbnDjbRIKq"
)

// judge decides by the users and ACLs of a node, as a broker with an authorizer does.
type judge struct {
	t     *testing.T
	guard *auth.Guard
}

func newJudge(t *testing.T, n *cluster.Node) judge {
	t.Helper()
	settings, err := config.NewBroker(map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "connection.failed.authentication.delay.ms": "0",
	})
	if err != nil {
		t.Fatal(err)
	}
	return judge{t, auth.New(auth.Options{Config: func() *config.Broker { return settings }, Image: n.Image, Logger: slog.New(slog.DiscardHandler)})}
}

// permits checks claims such as "alice read shop orders", or "alice !read / orders" for a refusal.
func (j judge) permits(claims ...string) {
	j.t.Helper()
	for _, claim := range claims {
		f := strings.Fields(claim)
		name, refused := strings.CutPrefix(f[1], "!")
		op, err := kmsg.ParseACLOperation(name)
		if err != nil {
			j.t.Fatal(err)
		}
		right := auth.OnCluster(op)
		if len(f) > 2 {
			right = auth.OnQueue(op, f[2], f[3])
		}
		if j.guard.Permits(auth.Identity{Principal: "User:" + f[0], Host: "127.0.0.1"}, right) == refused {
			j.t.Errorf("not true: %s", claim)
		}
	}
}

func (j judge) logsIn(name, password string) bool {
	_, err := j.guard.Password(j.t.Context(), "127.0.0.1", name, password)
	return err == nil
}

func TestUsersAreThoseOfTheCluster(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	expect(t, server, `GET /api/users`, 200, `[]`)
	expect(t, server, `GET /api/users/guest`, 404, ``)
	expect(t, server, `PUT /api/users/ann {"password": "first", "tags": "administrator, management"}`, 201, ``)
	expect(t, server, `PUT /api/users/bob {"password_hash": "`+hashOfTest12+`", "tags": ["monitoring"]}`, 201, ``)
	expect(t, server, `PUT /api/users/eve {"password_hash": "not base64"}`, 400, ``)
	expect(t, server, `PUT /api/users/ANONYMOUS {"password": "x"}`, 400, ``)
	expect(t, server, `GET /api/users`, 200, `[{"name": "ann", "tags": ["administrator", "management"]}, {"name": "bob", "password_hash": "(hidden)"}]`)
	j.permits("ann alter", "bob describe", "bob !alter", "ann !read / orders", "ann !write later q")

	expect(t, server, `PUT /api/users/ann {"tags": "management", "password_hash": "(hidden)"}`, 204, ``)
	j.permits("ann !alter", "ann !describe", "ann !read / orders", "ann !write later q")
	if !j.logsIn("ann", "first") || !j.logsIn("bob", "test12") || j.logsIn("bob", "first") {
		t.Error("the passwords are not those that were set")
	}
	expect(t, server, `PUT /api/users/ann {"password_hash": ""}`, 204, ``)
	expect(t, server, `GET /api/users/ann`, 200, `{"password_hash": "", "tags": ["management"]}`)
	if j.logsIn("ann", "first") || j.logsIn("ann", "") {
		t.Error("a user without a password logs in")
	}

	expect(t, server, `PUT /api/permissions/%2F/bob {"configure": "", "write": "", "read": ".*"}`, 201, ``)
	expect(t, server, `GET /api/users/without-permissions`, 200, `[{"name": "ann"}]`)
	expect(t, server, `DELETE /api/users/bob`, 204, ``)
	expect(t, server, `DELETE /api/users/bob`, 404, ``)
	expect(t, server, `POST /api/users/bulk-delete {"users": ["ann", "bob"]}`, 204, ``)
	if img := n.Image(); img.ACLs != nil || img.Parameters != nil || j.logsIn("bob", "test12") {
		t.Errorf("deleted users have left %v and %v", img.ACLs, img.Parameters)
	}
}

func TestPermissionsAreStoredAsTheyAreGiven(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	expect(t, server, `PUT /api/vhosts/shop`, 201, ``)
	const given = `{"configure": "^(tmp|cache)-", "write": "^orders$|amq.default", "read": "-dlq$"}`
	expect(t, server, `PUT /api/permissions/shop/ann `+given, 201, ``)
	expect(t, server, `GET /api/permissions/shop/ann`, 200, given)
	j.permits("ann create shop tmp-1", "ann delete shop cache-", "ann !create shop orders", "ann write shop orders",
		"ann !write shop orders2", "ann read shop any-dlq", "ann !read / any-dlq")

	const lookahead = `{"configure": "", "write": "^(?!a)", "read": ""}`
	_, answer := expect(t, server, `PUT /api/permissions/shop/ann `+lookahead, 400, ``)
	if !strings.Contains(answer, "the write pattern '^(?!a)'") {
		t.Errorf("the refusal does not name the pattern: %s", answer)
	}
	expect(t, server, `PUT /api/permissions/shop/ann {"read": ".*"}`, 400, ``)
	expect(t, server, `PUT /api/permissions/none/ann `+given, 400, ``)
	expect(t, server, `GET /api/users/ann/permissions`, 200, `[`+given+`]`)

	const keys = `{"exchange": "amq.topic", "write": "^eu", "read": ".*"}`
	expect(t, server, `PUT /api/topic-permissions/shop/ann `+keys, 201, ``)
	expect(t, server, `GET /api/topic-permissions`, 200, `[`+keys+`]`)
	expect(t, server, `GET /api/definitions`, 200, `{"topic_permissions": [`+keys+`]}`)
	expect(t, server, `DELETE /api/topic-permissions/shop/ann/other`, 404, ``)
	expect(t, server, `DELETE /api/topic-permissions/shop/ann`, 204, ``)
	expect(t, server, `GET /api/topic-permissions/shop/ann`, 404, ``)

	// A rule from another tool is neither shown nor replaced.
	resource := meta.Scope{Kind: meta.ScopeQueue, VHost: "shop", Name: "shared"}.Resource()
	rule := meta.ACL{ACLResource: resource, ACLRule: ruleFor("ann", consume, true)}
	if err := n.Admin.ChangeACLs(t.Context(), nil, []meta.ACL{rule}); err != nil {
		t.Fatal(err)
	}
	expect(t, server, `PUT /api/permissions/shop/ann {"configure": "", "write": "", "read": "^$"}`, 204, ``)
	j.permits("ann read shop shared", "ann !read shop any-dlq")
	expect(t, server, `GET /api/permissions`, 200, `[{"user": "ann", "vhost": "shop", "write": "", "read": "^$"}]`)
	expect(t, server, `DELETE /api/permissions/shop/ann`, 204, ``)
	expect(t, server, `GET /api/permissions/shop/ann`, 404, ``)
}

func TestPermissionInOneVHostGrantsNothingInAnother(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	const all = ` {"configure": ".*", "write": ".*", "read": ".*"}`
	expect(t, server, `PUT /api/vhosts/shop`, 201, ``)
	expect(t, server, `PUT /api/permissions/%2F/ann`+all, 201, ``)
	expect(t, server, `PUT /api/permissions/shop/bob`+all, 201, ``)
	expect(t, server, `PUT /api/vhosts/shop.eu`, 201, ``)
	expect(t, server, `PUT /api/vhosts/later`, 201, ``)
	j.permits("ann read / q", "ann read / shop.q", "ann !read shop q", "ann !describe shop q", "ann !write later q",
		"bob read shop q", "bob !read shop.eu q", "bob !read / shop.q")

	expect(t, server, `PUT /api/permissions/later/ann {"configure": "", "write": "", "read": "^q$"}`, 201, ``)
	j.permits("ann read later q", "ann !read later r", "ann !write later q", "ann !create later q")
	expect(t, server, `DELETE /api/permissions/later/ann`, 204, ``)
	j.permits("ann !read later q", "ann read / q")

	expect(t, server, `DELETE /api/permissions/%2F/ann`, 204, ``)
	expect(t, server, `DELETE /api/vhosts/shop`, 204, ``)
	if img := n.Image(); img.ACLs != nil || img.Parameters != nil {
		t.Errorf("left: %v and %v", img.ACLs, img.Parameters)
	}
}

func TestPatternThatCannotBeCompiledGrantsLess(t *testing.T) {
	server, n := startNode(t, nil)
	const file = ` {"permissions": [{"user": "ann", "vhost": "/", "configure": "^(?!a)", "write": ".*", "read": ".*"}],
		"topic_permissions": [{"user": "ann", "vhost": "/", "exchange": "amq.topic", "write": "^(?!a)", "read": ""}]}`
	_, report := expect(t, server, `POST /api/definitions?report=true`+file, 200, `{"not_taken": null}`)
	if got := strings.Count(report, "matches nothing"); got != 2 {
		t.Errorf("the report names %d patterns, want 2: %s", got, report)
	}
	j := newJudge(t, n)
	j.permits("ann !create / q", "ann read / q")
	if j.guard.ExplainPublish(auth.Identity{Principal: "User:ann"}, "/", "amq.topic", "b").Allowed {
		t.Error("a topic permission that cannot be compiled allows a routing key")
	}
}

func TestUserWhoseRulesWouldBeInvalidIsRefused(t *testing.T) {
	server := start(t).URL
	const path = "/api/users/ann,User:bob"
	status, body := ask(t, server, http.MethodPut, path, `{"password": "secret-enough", "tags": "administrator"}`)
	if status != http.StatusBadRequest || !strings.Contains(body, "names several users") {
		t.Errorf("creating the user returned %d %s, want the error that Kafka's CreateAcls returns", status, body)
	}
	if status, body := ask(t, server, http.MethodGet, path, ""); status != http.StatusNotFound {
		t.Errorf("reading the refused user returned %d %s, want 404", status, body)
	}
}
