package console_test

import (
	"cmp"
	"encoding/base64"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
)

// startTeam returns a secured broker, and a visitor who administers the virtual host shop. What does not belong to that
// team has the text "hidden" in its name or in its contents.
func startTeam(t *testing.T) (b, lead *testBroker) {
	b = startSecured(t)
	b.call("PUT", nil, "vhosts", "shop")
	b.call("PUT", nil, "vhosts", "hidden")
	b.call("PUT", object{"password": "right", "tags": "administrator"}, "users", "@shop@lead")
	b.call("PUT", object{"password": "right"}, "users", "@hidden@hidden-user")
	selection := operations.ACLSelection{User: new("@shop@lead"), VHost: new("shop"), Administrator: true}
	rules, err := selection.NewRules(true, nil)
	testkit.Must(t, err)
	testkit.Must(t, operations.AddACLs(t.Context(), operations.NewClient(b.kafka), rules))

	b.fill("orders", "billing", "jobs", "hidden")
	b.fill("@hidden@hidden", "@hidden@hidden", "hidden", "hidden")
	b.createTopic("shop.hidden", 1)
	b.connect("hidden")
	return b, b.with("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("lead:right")))
}

// Every view and action is tried by a team's administrator, with names that exist only outside the team.
func TestAdministratorOfATeamIsAStrangerOutsideIt(t *testing.T) {
	t.Parallel()
	b, lead := startTeam(t)
	values := map[string]string{
		"topic": "orders", "group": "billing", "queue": "jobs", "exchange": "jobs", "policy": "jobs", "user": "shop",
		"link":      "jobs",
		"partition": "0", "offset": "0", "broker": "1", "connection": b.connect("hidden").Name,
	}
	valueOf := func(f console.Field) string {
		if len(f.Choices) > 0 {
			return f.Choices[0]
		}
		return cmp.Or(values[f.Name], "1")
	}

	// Only these pages work without an object of the team. A new page about the cluster must be refused.
	lists := strings.Fields(`topics groups queues exchanges policies links connections users acls search subjects usage
		shares roles quotas`)
	creations := strings.Fields(`create-topic declare-queue declare-exchange register-schema create-role`)
	for _, view := range console.Views() {
		query := url.Values{}
		for _, f := range view.Fields {
			if f.Required {
				query.Set(f.Name, valueOf(f))
			}
		}
		for _, root := range []string{"/v1/console/", "/console/"} {
			got := lead.send("GET", root+view.Name+"?"+query.Encode(), "")
			body := strings.NewReplacer(" hidden>", "", `type="hidden"`, "").Replace(got.body)
			if (got.status == http.StatusOK) != slices.Contains(lists, view.Name) || strings.Contains(body, "hidden") {
				t.Errorf("%s returned %d %.2000s, want only the team's lists", root+view.Name, got.status, got.body)
			}
		}
		b.expect(view.Name, lead.send("GET", "/v1/console/"+view.Name+"?vhost=hidden&"+query.Encode(), ""), 403, "")
	}

	for _, action := range console.Actions() {
		var fields []string
		for _, f := range action.Fields {
			if f.Required {
				fields = append(fields, f.Name, valueOf(f))
			}
		}
		name := action.Name
		if slices.Contains(creations, name) {
			name += "?preview=true"
		}
		got := lead.try(name, fields...)
		if (got.status == http.StatusOK && name == action.Name) || strings.Contains(got.body, "hidden") {
			t.Errorf("%s returned %d %s, want a refusal", name, got.status, got.body)
		}
	}
}

func TestConsoleShowsAMemberItsOwnObjects(t *testing.T) {
	t.Parallel()
	b, lead := startTeam(t)
	for _, step := range [][]string{
		{"create-topic", "topic", "orders"},
		{"produce", "topic", "orders", "value", "mine"},
		{"declare-queue", "queue", "jobs"},
		{"set-policy", "policy", "short", "pattern", "jobs", "definition", "max-length=5"},
		{"create-user", "user", "app", "password", "long enough"},
		{"add-acl", "user", "app", "operations", "read", "resource", "topic", "name", "orders"},
		{"add-acl", "user", "app", "operations", "read", "resource", "queue", "name", "jobs"},
	} {
		b.expect(step[0], lead.try(step[0], step[1:]...), http.StatusOK, "")
	}
	offsets := kadm.OffsetsList{{Topic: "@shop@orders", LeaderEpoch: -1}}.Offsets()
	testkit.Must(t, kadm.NewClient(b.kafka).CommitAllOffsets(t.Context(), "@shop@billing", offsets))

	for view, says := range map[string]string{
		"topics?q=orders": `"bytes":[1-9]`, "messages?topic=orders": "mine", "groups": `"group":"billing"`,
		"group?group=billing": `"topic":"orders"`, "queues": `"topic":"jobs"`, "policies": `"queues":1`,
		"queue?queue=jobs": `"curves":\{"ready":\[0`, "dead-letters?queue=jobs": "jobs",
		"users": `"user":"app".*"acls":2`, "acls?user=app": `"name":"jobs","vhost":"shop"`,
	} {
		got := lead.send("GET", "/v1/console/"+view, "")
		isClean := !regexp.MustCompile("hidden|@shop@|problems").MatchString(got.body)
		if !isClean || !regexp.MustCompile(says).MatchString(got.body) {
			t.Errorf("%s returned %d %s, want %s and only the team's names", view, got.status, got.body, says)
		}
	}

	page := lead.send("GET", "/console/queue?queue=jobs", "").body
	if !strings.Contains(page, "do/purge-queue") || strings.Contains(page, `href="/console/operations"`) {
		t.Errorf("the page of a queue is\n%s\nwant the team's actions and no page about the cluster", page)
	}
	operatorPolicy := lead.try("set-policy", "policy", "p", "pattern", "x",
		"definition", "max-length=5", "kind", "operator")
	b.expect("an operator policy", operatorPolicy, http.StatusForbidden, "")

	b.call("PUT", nil, "vhosts", "shop", "suspension")
	b.expect("the console", lead.send("GET", "/v1/console/topics", ""), http.StatusUnauthorized, "is suspended")
	b.expect("the API", lead.send("GET", "/api/queues", ""), http.StatusForbidden, "is suspended")
}

func TestUsagePageComparesUseWithLimits(t *testing.T) {
	t.Parallel()
	b, lead := startTeam(t)
	b.call("PUT", object{"value": 200}, "vhost-limits", "shop", "max-partitions")
	b.call("PUT", object{"value": 1 << 20}, "vhost-limits", "shop", "max-producer-byte-rate")

	for _, want := range []string{"of 200 (0 %)", "at most 1"} {
		b.expect("the usage page", lead.send("GET", "/console/usage?days=7", ""), http.StatusOK, want)
	}
	b.expect("an invalid period", lead.send("GET", "/console/usage?days=0", ""), http.StatusBadRequest, "days")
}
