package browser

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// These parts of the tour administer queues, clients, topics and groups.

// lacks waits until what a script prints does not contain a text.
func (c *cluster) lacks(script, text string) {
	c.t.Helper()
	until(c.t, script+" lacks "+text, func() error {
		if out := c.run(script); strings.Contains(out, text) {
			return fmt.Errorf("it printed:\n%s", out)
		}
		return nil
	})
}

// sortBy clicks the header of a column.
func (v *tour) sortBy(column string) {
	v.t.Helper()
	v.arrived(v.press("thead", column))
}

// declarations builds a route from an exchange to a queue, uses it, and removes it again.
func (v *tour) declarations() {
	v.section("Queues", "Declare a queue")
	command := v.act("queue", "tasks", "type", "quorum", "arguments", "x-max-length=100")
	v.c.shows(command, "there already") // the command that was shown declares the same queue
	v.section("Queues", "Exchanges", "Declare an exchange")
	v.c.shows(v.act("exchange", "work", "type", "topic"), "there already")
	v.click("Add a binding")
	v.act("destination", "tasks", "key", "task.#")
	v.shows("#outgoing tbody", `^tasks queue\s+task\.#`)
	v.page("exchange")
	v.c.run("seq 5 | balsa publish work --key task.new")

	v.section("Queues")
	v.shows("#queues", `tasks quorum\s+running\s+5\s`)
	v.sortBy("Ready")
	v.shows("#queues tbody th", `^tasks \w+\ninvoices`)
	v.sortBy("Ready")
	v.shows("#queues tbody th", `invoices \w+\ntasks \w+$`)
	v.click("tasks", "Find")
	v.fill("contains", "4")
	v.arrived(v.press("form", "Find"))
	v.shows("article pre", "^4$")
	v.click("State", "Pause")
	v.act()
	v.shows("#paused", "^The queue is paused")
	v.c.shows("balsa queue list", `tasks .* paused`)
	v.click("Resume")
	v.act()
	v.click("Purge")
	v.shows(".question", "Remove 5 messages")
	v.act()
	v.c.shows("balsa queue list", `tasks +quorum +0 `)
	v.c.run("balsa topic alter tasks -c retention.ms=1d")
	v.c.run("seq 2 | balsa publish --queue tasks; balsa get tasks --ack -n 2")
	v.click("Rewind")
	v.ask("since", "1h")
	v.shows(".question", "2 messages")
	v.act()
	v.c.shows("balsa get tasks --ack -n 2", `(?s)1.*2`)
	v.c.run("balsa topic alter tasks --delete-config retention.ms --yes")
	v.click("Add partitions")
	v.act("partitions", "2")
	v.c.shows("balsa topic list", `tasks +2 `)

	v.policies()
	v.links()
	v.connections()

	v.section("Queues", "tasks", "Unbind")
	v.act()
	v.c.lacks("balsa exchange list work", "tasks")
	v.click("Delete")
	v.act()
	v.c.lacks("balsa exchange list", "work")
	v.section("Topics")
	v.shows("tbody", `tasks queue\s.*until acknowledged`)
	v.section("Queues", "tasks", "Delete")
	v.act()
	v.c.lacks("balsa queue list", "tasks")
}

func (v *tour) policies() {
	v.section("Queues", "Policies", "Set a policy")
	v.act("policy", "limits", "pattern", "^task", "definition", "message-ttl=600000\ndead-letter-exchange=failures")
	v.click("Change")
	v.c.shows(v.act("priority", "4"), "limits: replaced") // the command that was shown sets the same policy
	v.c.shows("balsa queue describe tasks", "policy: limits")
	v.shows("#policies tbody", `(?s)^limits\s+\^task\s+queues.*message-ttl=600000\s+4\s+1\s`)
	v.page("policies")
	v.click("Delete")
	v.shows("#preview tbody", `^tasks\s+quorum\s+–$`)
	v.act()
	v.c.lacks("balsa queue describe tasks", "limits")
}

func (v *tour) links() {
	v.section("Queues", "Links", "Set a shovel or an upstream")
	v.act("link", "relay", "definition", "src-uri=amqp://\nsrc-queue=tasks\ndest-uri=amqp://\ndest-queue=invoices")
	v.shows("#links tbody", `^relay shovel\s+running\s+queue tasks`)
	v.page("links")
	v.click("Pause")
	v.act()
	v.c.shows("balsa link list", "relay +shovel +paused")
	v.click("Delete")
	v.act()
	v.c.lacks("balsa link list", "relay")
}

func (v *tour) connections() {
	v.c.background("balsa get tasks --follow --ack")
	const consumer = `[data-protocol=amqp]`
	v.section("Clients")
	v.shows("#connections", `(?s)AMQP.*1 consumer`)
	v.shows("#connections", "Kafka")
	v.sortBy("Protocol")
	v.page("connections")
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(v.text(consumer))
	v.c.shows("balsa connection list", address+" ")
	v.arrived(v.press(consumer, v.text(consumer+" th a")))
	v.shows("#channels", "tasks")
	v.page("connection")
	v.click("Close")
	v.act("reason", "maintenance")
	v.c.lacks("balsa connection list", address+" ")
}

func (v *tour) usersAndACLs() {
	setPassword := func(password string) {
		v.fill("password", password, "password-again", password)
		v.act()
		if v.secured {
			v.c.run(`echo "$1" > ann; balsa topic list --user ann --password-file ann`, password)
		}
	}
	row := func() string { // ann's; the secured cluster has admin before her
		return fmt.Sprintf("#users tbody tr:nth-child(%d)", slices.Index(v.texts("#users tbody th"), "ann")+1)
	}
	v.section("Clients", "Users", "Create a user")
	v.ask("user", "ann")
	setPassword("the first password")
	v.c.shows("balsa user list", "ann +SCRAM-SHA-256,SCRAM-SHA-512")
	v.arrived(v.press(row(), "Change password"))
	setPassword("the second password")
	v.page("users")

	v.arrived(v.press(row(), "Add ACLs"))
	v.fill("operations", "read, write", "resource", "queue", "name", "invoices")
	v.inspect("do-add-acl-form")
	v.c.run(v.act()) // the command that was shown adds nothing else
	v.c.shows("balsa acl list ann",
		`^.*\nann +allow +read +queue +invoices .*\nann +allow +write +queue +invoices .*\n$`)
	v.fill("q", "invoices")
	v.click("Show")
	v.page("acls")
	v.click("Remove")
	v.act()
	v.c.shows("balsa acl list ann", `^.*\nann +allow +write .*\n$`)

	v.click("Users")
	v.arrived(v.press(row(), "Delete"))
	v.act()
	v.c.lacks("balsa user list", "ann")
}

func (v *tour) topicAdministration() {
	v.c.run(`balsa topic create events --partitions 1; printf 'signed up\nlogged in\nSigned out\n' | balsa produce events
		balsa consume events --group audit --count 1`)
	v.section("Topics", "events")
	v.fill("contains", "signed")
	v.click("Show")
	v.shows("tbody .value", "^Signed out\nsigned up$")
	v.click("Groups")
	v.shows("#groups tbody", `^audit\s+Empty\s+classic\s+0\s+2$`)
	v.page("topic-groups")
	v.click("audit", "Delete")
	v.act()
	v.c.lacks("balsa group list", "audit")
	v.section("Topics", "events", "Partitions", "Empty the topic")
	v.act()
	v.c.shows("balsa consume events 2>/dev/null", "^$")
	v.click("Add partitions")
	v.act("partitions", "2")
	v.c.shows("balsa topic list", `events +2 `)
	v.c.run("balsa topic delete events --yes")
}
