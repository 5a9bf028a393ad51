package management

import (
	"strings"
	"testing"
)

// secondRabbitMQ is a definitions file whose names are all taken in the tests.
const secondRabbitMQ = ` {"vhosts": [{"name": "/"}, {"name": "staging"}],
	"users": [{"name": "app", "password": "theirs", "tags": ""},
		{"name": "boss", "password": "theirs", "tags": "administrator"},
		{"name": "guest", "password": "guest", "tags": "administrator"}],
	"permissions": [{"user": "app", "vhost": "/", "configure": "", "write": "", "read": ".*"},
		{"user": "app", "vhost": "staging", "configure": "", "write": "", "read": ".*"},
		{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
	"policies": [{"name": "short", "vhost": "/", "pattern": ".*", "definition": {"max-length": 5}}],
	"queues": [{"name": "orders", "VHost": "/", "durable": true}, {"name": "mails", "durable": true}],
	"bindings": [{"vhost": "/", "source": "amq.fanout", "destination": "orders"}]}`

const asTeam = `?rename-vhost=%2F%3Dteam-b&rename-vhost=staging%3Dstaging&user-prefix=b-&members-of=team-b`

func TestDefinitionsAreImportedAsATeam(t *testing.T) {
	server, n := startNode(t, nil)
	j := newJudge(t, n)
	expect(t, server, `PUT /api/users/app {"password": "mine"}`, 201, ``)
	expect(t, server, `PUT /api/queues/%2F/orders {"durable": true}`, 201, ``)

	// The review names the collisions that remain after a renaming.
	for query, want := range map[string]string{
		``: `["users app: it exists, so both would be the same user", "queues orders: it exists`,
		`&members-of=team-b&rename-vhost=/=a&rename-vhost=staging=s`: `["users @team-b@app: its login is taken`,
	} {
		_, answer := expect(t, server, `POST `+ReviewPath+`?collisions=true`+query+secondRabbitMQ, 200, ``)
		if !strings.Contains(strings.ReplaceAll(answer, `","`, `", "`), want) {
			t.Errorf("the review with %q answers %s, want %s", query, answer, want)
		}
	}
	_, answer := expect(t, server, `POST `+ReviewPath+asTeam+`&collisions=true`+secondRabbitMQ, 200, ``)
	if strings.Contains(answer, "collisions") {
		t.Errorf("the review of the renamed file answers %s, want no collisions", answer)
	}
	expect(t, server, `POST /api/definitions?rename-vhost=typo%3Dteam-b`+secondRabbitMQ, 400, ``)
	expect(t, server, `POST /api/definitions?rename-vhost=%2F%3Dteam-b&members-of=team-b`+secondRabbitMQ, 400, ``)
	expect(t, server, `GET /api/vhosts/team-b`, 404, ``)
	expect(t, server, `GET /api/vhosts/staging`, 404, ``)

	expect(t, server, `POST /api/definitions`+asTeam+secondRabbitMQ, 204, ``)
	j.permits("@team-b@b-app read team-b orders", "@team-b@b-app !read / orders", "@team-b@b-app !read staging q",
		"@team-b@b-boss !alter", "@team-b@b-boss !describe", "b-boss !alter", "app !read team-b orders")
	if !j.logsIn("b-app", "theirs") || !j.logsIn("app", "mine") || j.logsIn("b-guest", "guest") {
		t.Error("want b-app and app with their own passwords, and no renamed guest")
	}
	img := n.Image()
	if img.Queue("team-b", "orders") == nil || img.Queue("team-b", "mails") == nil || img.Queue("/", "mails") != nil ||
		len(img.Policies.Names()) != 1 || img.Policies.Names()[0].VHost != "team-b" ||
		len(img.AllBindings()) != 1 || img.AllBindings()[0].Source.VHost != "team-b" {
		t.Errorf("the import has left the policies %v and the bindings %v, want everything in team-b",
			img.Policies.Names(), img.AllBindings())
	}
	for _, rule := range img.AllACLs() {
		if rule.Name != "@team-b@kafka-cluster" || rule.Principal != "User:@team-b@b-boss" {
			t.Errorf("the import has added the rule %v, want only those of the team's administrator", rule)
		}
	}
	if len(img.AllACLs()) == 0 {
		t.Error("the tag administrator grants nothing in the team")
	}
}

func TestDefinitionsOfTeamsSurviveAnExport(t *testing.T) {
	server, _ := startNode(t, nil)
	expect(t, server, `POST /api/definitions`+asTeam+secondRabbitMQ, 204, ``)
	_, exported := expect(t, server, `GET /api/definitions`, 200, ``)

	other, _ := startNode(t, nil)
	expect(t, other, `POST /api/definitions `+exported, 204, ``)
	for _, list := range []string{"permissions", "policies", "bindings"} {
		_, want := expect(t, server, `GET /api/`+list, 200, ``)
		expect(t, other, `GET /api/`+list, 200, want)
	}
	expect(t, other, `GET /api/users/@team-b@b-boss`, 200, `{"tags": ["administrator"]}`)

	// Members move with their virtual host.
	third, n := startNode(t, nil)
	expect(t, third, `POST /api/definitions?rename-vhost=team-b%3Dteam-c `+exported, 204, ``)
	newJudge(t, n).permits("@team-c@b-app read team-c orders")
	if got := n.Image().StoredUser("b-app"); got != "@team-c@b-app" {
		t.Errorf("the login b-app belongs to %s, want a member of team-c", got)
	}
}
