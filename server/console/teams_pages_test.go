package console_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// lists checks that a view has a text.
func (b *testBroker) lists(view, text string) {
	b.t.Helper()
	b.expect(view, b.send("GET", "/v1/console/"+view, ""), http.StatusOK, text)
}

// refuses checks that both the preview of an action and the action fail.
func (b *testBroker) refuses(action string, status int, text string, fields ...string) {
	b.t.Helper()
	for _, name := range []string{action + "?preview=true", action} {
		b.expect(fmt.Sprint(name, fields), b.try(name, fields...), status, text)
	}
}

func TestTeamOffersTakesAndEndsShares(t *testing.T) {
	t.Parallel()
	b, lead := startTeam(t)
	b.call("PUT", nil, "vhosts", "web")
	b.createTopic("@web@clicks", 1)
	b.call("PUT", nil, "shares", "web", "clicks", "shop")
	b.call("PUT", nil, "shares", "web", "clicks", "hidden")
	lead.act("create-topic", "", "topic", "sales")

	// As the reader.
	take := []string{"owner", "web", "topic", "clicks", "as", "theirs"}
	lead.act("take-share?preview=true", "take clicks --vhost shop --from-vhost web --as theirs", take...)
	lead.lists("shares", `"shares":[{"owner":"web","topic":"clicks","taker":"shop","as":""}]`)
	lead.refuses("take-share", http.StatusBadRequest, "exists", "owner", "web", "topic", "clicks", "as", "sales")
	lead.refuses("take-share", http.StatusNotFound, "no offer", "owner", "/", "topic", "orders")
	lead.act("take-share", "can now be read as theirs", take...)
	lead.lists("topics", `"topic":"theirs"`)

	// As the owner, who cannot act for the other side.
	lead.act("offer-share", "topic share sales --vhost shop --with-vhost web", "topic", "sales", "taker", "web")
	page := lead.send("GET", "/console/shares", "").body
	if strings.Contains(page, "do/take-share") || strings.Count(page, "do/end-share") != 2 {
		t.Errorf("the page is\n%s\nwant two shares to end, and none to take", page)
	}
	lead.refuses("offer-share", http.StatusNotFound, "has no topic", "topic", "theirs", "taker", "web")
	lead.refuses("end-share", http.StatusForbidden, "", "owner", "web", "topic", "clicks", "taker", "hidden")
	lead.act("delete-topic?preview=true", "This ends 1 share: sales from vhost shop to vhost web (not taken)",
		"topic", "sales")

	lead.act("end-share", "consumers of theirs stop", "owner", "web", "topic", "clicks", "taker", "shop")
	lead.act("end-share", "has not been taken", "owner", "shop", "topic", "sales", "taker", "web")
	lead.lists("shares", `"shares":[]`)
}

func TestPreviewsOfDeletionsNameTheSharesThatEnd(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("create-vhost", "", "vhost", "web")
	b.act("create-vhost", "", "vhost", "shop")
	b.createTopic("@web@clicks", 1)
	b.act("declare-queue", "", "vhost", "web", "queue", "log", "type", "stream")
	b.act("offer-share", "", "topic", "@web@clicks", "taker", "shop")
	b.act("offer-share", "", "vhost", "web", "topic", "log", "taker", "shop")
	b.act("take-share", "", "vhost", "shop", "owner", "web", "topic", "clicks")

	const clicks = "clicks from vhost web to vhost shop (as clicks)"
	const log = "log from vhost web to vhost shop (not taken)"
	b.act("delete-topic?preview=true", "1 share: "+clicks, "topic", "@web@clicks")
	b.act("delete-topic?preview=true", "1 share: "+log, "topic", "web.log")
	b.act("delete-queue?preview=true", "1 share: "+log, "vhost", "web", "queue", "log")
	for _, vhost := range []string{"web", "shop"} {
		b.act("delete-vhost?preview=true", "This ends 2 shares", "vhost", vhost)
	}

	// A confirmation does not cover a share that was made after its preview.
	b.createTopic("orders", 1)
	const path = "/console/do/delete-topic?topic=orders"
	question := b.send("GET", path, "")
	b.act("offer-share", "", "topic", "orders", "taker", "shop")
	confirmed := b.send("POST", path, confirmationOf(t, question)+"&token="+hidden(t, question, "token"))
	b.expect("the outdated confirmation", confirmed, http.StatusOK, "This ends 1 share")
}

func TestTeamManagesItsRolesAndQuotas(t *testing.T) {
	t.Parallel()
	b, lead := startTeam(t)
	app := b.with("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("app:long enough")))
	lead.act("create-user", "", "user", "app", "password", "long enough")
	lead.act("create-topic", "", "topic", "sales")

	lead.act("create-role", "role create readers --vhost shop", "role", "readers")
	lead.refuses("create-role", http.StatusConflict, "exists already", "role", "readers")
	lead.refuses("create-role", http.StatusBadRequest, "is not *", "role", "*")
	lead.act("add-acl", "Allow Role:readers read", "user", "Role:readers", "operations", "read", "name", "sales")
	lead.refuses("add-role-member", http.StatusBadRequest, "without @VHOST@", "role", "readers", "member", "@hidden@x")
	lead.act("add-role-member?preview=true", `["allow","read","topic","sales"`, "role", "readers", "member", "app")
	app.lists("topics", `"total":0`)
	lead.act("add-role-member", "was added", "role", "readers", "member", "app")
	app.lists("topics", `"topic":"sales"`)
	lead.lists("roles", `{"role":"readers","principal":"Role:readers","members":["User:app"],"acls":1}`)

	b.expect("a member's list", app.send("GET", "/console/roles", ""), http.StatusForbidden, "virtual host shop")
	app.refuses("delete-role", http.StatusForbidden, "needs alter", "role", "readers")

	lead.act("remove-role-member", "was removed", "role", "readers", "member", "User:app")
	lead.refuses("remove-role-member", http.StatusNotFound, "not a member", "role", "readers", "member", "User:app")
	app.lists("topics", `"total":0`)
	lead.act("delete-role", "was deleted", "role", "readers")
	lead.lists("acls?user=Role:readers", `"total":0`)

	lead.act("set-quota", "", "user", "app", "value", "1MB")
	lead.lists("quotas", `"quotas":[{"user":"app","quota":"producer_byte_rate"`)
	lead.act("remove-quota", "", "user", "app", "quota", "producer_byte_rate")
	lead.refuses("set-limit", http.StatusForbidden, "needs alter on the cluster",
		"vhost", "shop", "limit", "storage", "value", "1TB")
}

func TestConsoleServesATeamAtItsConnectionLimit(t *testing.T) {
	t.Parallel()
	b, lead := startTeam(t)
	b.call("PUT", object{"value": 0}, "vhost-limits", "shop", "max-connections")
	lead.act("create-topic", "was created", "topic", "sales")
	lead.lists("usage", `"max-connections":0`)
}

func TestOperatorCreatesLimitsSuspendsAndDeletesATeam(t *testing.T) {
	t.Parallel()
	b := start(t)
	shop := []string{"vhost", "shop"}
	in := func(fields ...string) []string { return append(fields, shop...) }
	if page := b.send("GET", "/console/topics", "").body; strings.Contains(page, "/console/shares") {
		t.Errorf("the page of a cluster without virtual hosts is\n%s\nwant no link to shares", page)
	}

	b.refuses("create-user", http.StatusConflict, "no vhost", in("user", "lead")...)
	b.act("create-vhost", "was created", shop...)
	b.refuses("create-vhost", http.StatusConflict, "exists already", shop...)
	b.act("create-user", "user create lead --vhost shop", in("user", "lead", "password", "long enough")...)
	b.act("add-administrator", `"@shop@lead","allow","alter","cluster","@shop@kafka-cluster"`, in("user", "lead")...)
	b.act("create-role", "", in("role", "readers")...)
	b.act("add-acl", "@shop@sales", "user", "Role:@shop@readers", "operations", "read", "name", "sales")
	b.lists("roles?vhost=shop", `"principal":"Role:@shop@readers","members":[],"acls":1`)

	b.refuses("set-limit", http.StatusBadRequest, "whole number", in("limit", "partitions", "value", "many")...)
	b.act("set-limit", "quota set partitions=1 --vhost shop", in("limit", "partitions", "value", "1")...)
	b.lists("vhost?vhost=shop", `"limits":{"max-partitions":1}`)
	b.createTopic("@shop@sales", 1)
	b.refuses("declare-queue", http.StatusBadRequest, "max-partitions", in("queue", "jobs")...)
	b.act("remove-limit", "which is 1", in("limit", "partitions")...)
	b.refuses("remove-limit", http.StatusNotFound, "has no limit", in("limit", "partitions")...)

	b.act("create-backup?preview=true", `["topics","1","sales"]`, shop...)
	b.refuses("create-backup", http.StatusNotFound, "no virtual host", "vhost", "none")

	b.act("suspend-vhost?preview=true", `"rows":[["lead"]]`, shop...)
	b.lists("vhosts?q=shop", `"suspended":false`)
	b.act("suspend-vhost", "was suspended", shop...)
	b.lists("vhosts?q=shop", `"suspended":true`)
	b.expect("the page", b.send("GET", "/console/vhost?vhost=shop", ""), http.StatusOK, "do/resume-vhost")
	b.act("resume-vhost", "was resumed", shop...)
	b.lists("vhosts?q=shop", `"suspended":false`)

	b.call("POST", nil, "vhosts", "shop", "deletion", "protection")
	b.refuses("delete-vhost", http.StatusPreconditionFailed, "protected", shop...)
	b.call("DELETE", nil, "vhosts", "shop", "deletion", "protection")
	b.act("delete-vhost?preview=true", `["topics","1","sales"],["users","1","lead"]`, shop...)
	b.act("delete-vhost", "was deleted", shop...)
	b.lists("vhosts", `"total":1`)
	b.lists("topics", `"total":0`)
}

func TestMirrorIsCreatedIntoATeam(t *testing.T) {
	t.Parallel()
	b, source := start(t, "balsa.mirror.dir", ""), start(t)
	source.createTopic("orders", 2)
	brokers, err := kadm.NewClient(source.kafka).ListBrokers(t.Context())
	testkit.Must(t, err)
	fields := []string{"mirror", "a", "from", fmt.Sprint(brokers[0].Host, ":", brokers[0].Port), "into-vhost", "shop"}

	b.refuses("create-mirror", http.StatusConflict, "balsa vhost create", fields...)
	b.act("create-vhost", "", "vhost", "shop")
	b.act("set-limit", "", "vhost", "shop", "limit", "partitions", "value", "1")
	b.act("create-mirror?preview=true", "Problem: The virtual host shop would have 2 partitions", fields...)
	b.act("remove-limit", "", "vhost", "shop", "limit", "partitions")
	b.act("create-mirror?preview=true", `"rows":[["@shop@orders","2","0"]]`, fields...)
	b.lists("mirrors", `"mirrors":[]`)

	b.act("create-mirror", "--into-vhost shop", fields...)
	b.await("/v1/console/topics", `"topic":"@shop@orders"`)
	b.refuses("create-mirror", http.StatusConflict, "exists already", fields...)
}
