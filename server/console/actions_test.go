package console_test

import (
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

func TestTopicGrowsIsEmptiedAndLosesItsGroup(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.fill("orders", "billing", "jobs", "text")
	var readers console.TopicGroups
	if b.get("topic-groups?topic=orders", &readers); len(readers.Groups) != 1 || readers.Groups[0].Group != "billing" || *readers.Groups[0].Lag != 2 {
		t.Errorf("%+v", readers)
	}
	b.expect("fewer partitions", b.try("add-partitions", "topic", "orders", "partitions", "2"), http.StatusBadRequest, "2 partitions already")
	b.act("empty-topic", "up to 3 records", "topic", "orders")
	b.act("add-partitions?preview=true", "Add 3 partitions", "topic", "orders", "partitions", "5")
	b.act("add-partitions", "Add 1 partition ", "topic", "orders", "partitions", "3")
	var topic console.Topic
	if b.get("topic?topic=orders", &topic); topic.Records != 0 || topic.Summary.Partitions != 3 {
		t.Errorf("%+v", topic)
	}
	b.act("delete-group", "its offsets in 1 partition", "group", "billing")
	b.expect("the group", b.send("GET", "/console/group?group=billing", ""), http.StatusNotFound, "no group billing")
}

func TestConnectionIsListedAndClosed(t *testing.T) {
	t.Parallel()
	b := start(t)
	c := b.connect("billing")
	for query, want := range map[string]int{"q=BILL": 1, "q=bill&protocol=amqp": 0} {
		var list console.Connections
		if b.get("connections?"+query, &list); len(list.Connections) != want {
			t.Errorf("%s: %+v", query, list)
		}
	}
	b.act("close-connection", "of the client billing", "connection", c.Name, "broker", "1")
	b.await("/v1/console/connections?q="+url.QueryEscape(c.Name), `"total":0`)
}

func TestSettingsWithoutEffectAreHiddenUnlessSet(t *testing.T) {
	t.Parallel()
	b := start(t, "num.network.threads", "5")
	const set, unset = `data-setting="num.network.threads"`, `data-setting="num.io.threads"`
	page := b.send("GET", "/console/settings", "").body
	changed, defaults, _ := strings.Cut(page, "<h2>Defaults</h2>")
	if !strings.Contains(changed, set) || !strings.Contains(changed, ">no effect<") || !strings.Contains(defaults, `data-setting="num.partitions"`) {
		t.Error("the changed settings do not come first, or the one without effect is not marked")
	}
	if strings.Contains(page, unset) || strings.Contains(defaults, ">no effect<") {
		t.Error("a setting without effect is shown although nobody has set it")
	}
	b.expect("all settings", b.send("GET", "/console/settings?all=true", ""), http.StatusOK, unset)
	b.expect("the JSON", b.send("GET", "/v1/console/settings?q=num.io.threads", ""), http.StatusOK, `"no_effect":true`)
}

// startAsAdmin is startSecured, and logs in as a user who has only Alter on the cluster.
func startAsAdmin(t *testing.T) *testBroker {
	b := startSecured(t)
	acl := kadm.NewACLs().Clusters().Allow("User:shop").AllowHosts("*").Operations(kadm.OpAlter).ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := kadm.NewClient(b.kafka).CreateACLs(t.Context(), acl)
	testkit.Must(t, err)
	return b.login()
}

// as returns a visitor who sends a user's name and password.
func (b *testBroker) as(user, password string) *testBroker {
	r := http.Request{Header: http.Header{}}
	r.SetBasicAuth(user, password)
	return b.with("Authorization", r.Header.Get("Authorization"))
}

func TestPasswordIsInNoPageAndNoLog(t *testing.T) {
	t.Parallel()
	b := startAsAdmin(t)
	const path, password = "/console/do/create-user", "tr0ub4dor"
	token := "&token=" + hidden(t, b.send("GET", path, ""), "token")
	question := b.send("POST", path+"?password="+password, "user=ann&password="+password+token)
	request := hidden(t, question, "request")
	confirm := func(page reply, again string) reply {
		return b.send("POST", path, confirmationOf(t, page)+"&password="+password+"&password-again="+again+token)
	}
	mistyped := confirm(question, "other")
	b.expect("a mistyped password", mistyped, http.StatusBadRequest, "passwords differ")
	decoded, _ := base64.RawURLEncoding.DecodeString(request)
	if string(decoded) != "user=ann&vhost=" || hidden(t, mistyped, "request") != request {
		t.Errorf("the question carries %q", decoded)
	}
	b.expect("before", b.as("ann", password).send("GET", "/v1/console/topics", ""), http.StatusUnauthorized, "")
	b.expect("the confirmation", confirm(mistyped, password), http.StatusSeeOther, "")
	b.expect("after", b.as("ann", password).send("GET", "/v1/console/topics", ""), http.StatusOK, "")
	b.expect("a second time", b.try("create-user", "user", "ann", "password", "x"), http.StatusConflict, "exists already")
	b.expect("no password", b.try("set-password", "user", "ann"), http.StatusBadRequest, "password is empty")
	changed := b.try("set-password", "user", "ann", "password", password+"2")
	b.expect("the new password", b.as("ann", password+"2").send("GET", "/v1/console/topics", ""), http.StatusOK, "")
	b.act("delete-user", "was deleted", "user", "ann")
	b.expect("the deleted user", b.as("ann", password+"2").send("GET", "/v1/console/topics", ""), http.StatusUnauthorized, "")
	var log strings.Builder
	_, _ = b.log.WriteTo(&log)
	if strings.Contains(question.body+mistyped.body+changed.body+log.String(), password) {
		t.Error("the password is in a page or in the log")
	}
}

func TestACLsTakeEffectAndOnlyTheChosenOneIsRemoved(t *testing.T) {
	t.Parallel()
	b := startAsAdmin(t)
	_, err := operations.NewClient(b.kafka).API().Do(t.Context(), "PUT", "/api/vhosts/app", nil, nil)
	testkit.Must(t, err)
	declare := func(status int) {
		t.Helper()
		b.expect("declare", b.try("declare-exchange", "vhost", "app", "exchange", "sales"), status, "")
	}
	declare(http.StatusForbidden)
	b.act("add-acl", "Added 2 ACLs", "user", "shop", "operations", "create, describe", "resource", "exchange", "name", "sales", "vhost", "app")
	declare(http.StatusOK)
	b.act("add-acl", "Deny the user shop create", "user", "shop", "permission", "deny", "operations", "create",
		"resource", "exchange", "name", "sales", "vhost", "app")
	declare(http.StatusForbidden)
	b.act("remove-acl", "that denies", "user", "shop", "permission", "deny", "operation", "create",
		"resource", "exchange", "name", "sales", "vhost", "app", "pattern", "literal", "host", "*")
	declare(http.StatusOK)
	var users console.Users
	if b.get("users", &users); len(users.Users) != 1 || users.Users[0].ACLs != 3 {
		t.Errorf("%+v", users)
	}
	b.expect("a wildcard", b.try("add-acl", "user", "shop", "operations", "read", "name", "a*"), http.StatusBadRequest, "prefixed")
	b.expect("an operation", b.try("add-acl", "user", "shop", "operations", "any", "name", "a"), http.StatusBadRequest, "not an operation")
}
