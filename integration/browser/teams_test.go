package browser

import (
	"net/http"
	"strings"
	"testing"
)

var teamPages = []string{
	"shares", "do/offer-share", "do/take-share", "do/end-share",
	"roles", "do/create-role", "do/delete-role", "do/add-role-member", "do/remove-role-member",
	"vhosts", "vhost", "do/create-vhost", "do/add-administrator", "do/set-limit", "do/remove-limit",
	"do/suspend-vhost", "do/resume-vhost", "do/delete-vhost",
}

// TestTeams is the part of the tour in which the operator creates a team, and its administrator does the daily work.
func TestTeams(t *testing.T) {
	t.Parallel()
	c := start(t, true, nil)
	used := map[string]bool{}
	visitor := func(user, password string) *tour {
		v := &tour{tab: newTab(t, c.console(1), lightWide), c: c, used: used}
		v.open("/")
		v.login(user, password)
		return v
	}
	c.run(`echo "$1" > password; balsa vhost create web; balsa topic create clicks --vhost web --partitions 1
		echo first-click | balsa produce clicks --vhost web`, teamPassword)

	operator := visitor("admin", strings.TrimSpace(c.run("cat secure/admin.password")))
	operator.createTeam()
	c.run("balsa topic share clicks --vhost web --with-vhost shop")

	lead := visitor("shop-lead", teamPassword)
	lead.teamTopicsAndUsers()
	lead.teamRoles()
	lead.teamShares()
	operator.suspendAndDeleteTeam(lead)

	for _, name := range teamPages {
		if !used[name] {
			t.Errorf("the test leaves out %s", name)
		}
	}
}

const (
	teamPassword = "a password of the team"
	// asApp are the flags with which a command logs in as the team's application.
	asApp = " --user shop-app --password-file password"
)

// createUser fills in the form that is open.
func (v *tour) createUser(name string) {
	v.t.Helper()
	v.ask("user", name)
	v.fill("password", teamPassword, "password-again", teamPassword)
	v.act()
}

func (v *tour) createTeam() {
	v.section("Operations", "Virtual hosts", "Create a virtual host")
	v.act("vhost", "shop")
	v.click("Create a user")
	v.createUser("shop-lead")
	v.click("Add an administrator")
	v.c.run(v.act("user", "shop-lead"))

	for limit, value := range map[string]string{"storage": "500GB", "partitions": "20", "connections": "1"} {
		v.arrived(v.press("[data-limit="+limit+"]", "Set"))
		v.c.run(v.act("value", value))
	}
	v.arrived(v.press("[data-limit=connections]", "Remove"))
	v.act()
	v.c.shows("balsa quota list --vhost shop", `^.*\n.*storage .*\n.*partitions +20\n$`)
}

func (v *tour) teamTopicsAndUsers() {
	v.shows("header nav", `^Topics\s+Groups\s+Queues\s+Schemas\s+Clients\s+Usage\s+Manual$`)
	v.section("Topics", "Create a topic")
	v.act("topic", "orders", "partitions", "2")
	v.click("Produce a message")
	v.act("value", "first-order")
	v.c.shows("balsa consume @shop@orders", "^first-order\n")

	v.section("Topics", "Create a topic")
	v.fill("topic", "large", "partitions", "19")
	if status := v.press("main", "Preview"); status != http.StatusConflict {
		v.t.Errorf("the preview of a topic beyond the limit has the status %d, want 409", status)
	}
	v.shows("[role=alert]", "max-partitions")

	v.section("Clients", "Users", "Create a user")
	v.createUser("shop-app")
	v.shows("#users tbody th", "^shop-app\nshop-lead$")
	v.click("Add ACLs")
	v.act("operations", "write", "name", "orders")
	v.c.run("echo second-order | balsa produce orders" + asApp)

	v.section("Usage")
	v.shows("#limits tbody", `^shop\s.*\s2 of 20`)
	v.inspect("usage-of-team")
}

func (v *tour) teamRoles() {
	v.section("Clients", "Roles", "Create a role")
	v.c.run(v.act("role", "readers"))
	v.click("Add ACLs")
	v.act("operations", "read", "name", "*")
	v.click("Roles", "Add a member")
	v.act("member", "Group:analysts")
	v.click("Add a member")
	v.ask("member", "shop-app")
	v.shows("#preview tbody", `^allow\s+read\s+topic\s+\*`)
	v.c.shows("balsa consume orders"+asApp, "AUTHORIZATION_FAILED") // it has only asked so far
	v.act()
	v.c.shows("balsa consume orders"+asApp, "first-order")
	v.shows("#roles tbody", `^readers\s+Group:analysts Remove\s+User:shop-app Remove\s+1\s`)
	v.page("roles")

	v.click("Remove")
	v.act()
	v.c.shows("balsa role list --vhost shop", `readers +User:shop-app\n`)
}

func (v *tour) teamShares() {
	v.section("Topics", "Shares", "Take")
	v.c.run(v.act("as", "web-clicks"))
	v.c.shows("balsa consume web-clicks"+asApp, "^first-click\n")
	v.section("Topics", "web-clicks")
	v.shows("tbody", "first-click")

	v.section("Topics", "orders", "Partitions", "Share")
	v.c.run(v.act("taker", "web"))
	v.shows("#shares tbody", `^orders\s+shop\s+web\s+not taken\s+End\nclicks\s+web\s+shop\s+web-clicks\s+End$`)
	v.page("shares")
	v.section("Topics", "orders", "Partitions", "Delete the topic")
	v.shows(".note.warn", "This ends 1 share")

	v.section("Topics", "Shares")
	v.arrived(v.press("#shares tbody tr:last-child", "End"))
	v.act()
	v.c.lacks("balsa topic list"+asApp, "web-clicks")

	v.section("Clients", "Roles", "Delete")
	v.act()
	v.c.lacks("balsa acl list --vhost shop", "readers")
}

func (v *tour) suspendAndDeleteTeam(lead *tour) {
	v.section("Operations", "Virtual hosts", "shop", "Suspend")
	v.act()
	v.shows("#contents tbody", `(?s)^topics\s+1\s+orders.*users\s+2\s+shop-app, shop-lead`)
	v.page("vhost")
	v.click("Virtual hosts")
	v.shows("#vhosts tbody", `shop\s+suspended`)
	v.page("vhosts")
	lead.open("/console/topics")
	lead.shows("h1", "Log in")

	v.click("shop", "Resume")
	v.act()
	v.c.run("balsa topic list" + asApp)
	v.click("Delete")
	v.shows(".note.warn", "This ends 1 share: orders")
	v.act()
	v.c.lacks("balsa vhost list", "shop")
}
