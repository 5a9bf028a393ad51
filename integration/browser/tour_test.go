package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// tour is a visitor who uses every page and every action. It notes which, so that a new one cannot be left out.
type tour struct {
	*tab
	c    *cluster
	used map[string]bool // page/NAME and do/NAME
	// secured has the tour look at the pages only as its visitor does: they are the same as on the other cluster.
	secured bool
}

// TestTour goes through the console of three brokers. Commands of balsa and kcat check each effect.
func TestTour(t *testing.T) {
	t.Parallel()
	for name, secured := range map[string]bool{"plain": false, "secured": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, secured, nil)
			v := &tour{tab: newTab(t, c.console(1), lightWide), c: c, used: map[string]bool{}, secured: secured}
			v.open("/")
			if secured {
				v.setLook(darkPhone)
				v.page("login")
				v.login("admin", strings.TrimSpace(c.run("cat secure/admin.password")))
			}
			for _, part := range []func(){
				v.firstMessage, v.topics, v.copies, v.groups, v.queues, v.settings, v.moves, v.curves,
				v.declarations, v.usersAndACLs, v.topicAdministration, v.brokers, v.manual, v.withoutScripts,
				v.usage,
			} {
				part()
			}
			if secured {
				v.rights()
			}
			v.checkComplete(false)
		})
	}
}

// page inspects the page that is open, in every look. name begins with the name of the view.
func (v *tour) page(name string) {
	v.t.Helper()
	v.used[strings.TrimPrefix(eval[string](v.tab, "() => location.pathname"), "/console/")] = true
	if v.secured {
		v.inspect(name)
		return
	}
	for _, l := range slices.Backward(looks) { // the first look is the tour's own
		v.setLook(l)
		v.inspect(name)
	}
}

// ask fills in the form that is open, and goes on to the question. It returns the command that is shown there.
func (v *tour) ask(fields ...string) string {
	v.t.Helper()
	if len(v.texts("[name=confirm]")) == 0 {
		v.fill(fields...)
		v.click("Preview")
	}
	return v.text(".command code")
}

// act is ask, and confirms. It returns the command.
func (v *tour) act(fields ...string) string {
	v.t.Helper()
	command := v.ask(fields...)
	action := strings.TrimPrefix(eval[string](v.tab, "() => location.pathname"), "/console/")
	if !v.used[action] {
		v.inspect(strings.ReplaceAll(action, "/", "-"))
	}
	audited := v.auditedChanges()
	v.click(v.text("[name=confirm]"))
	v.used[action] = true
	if v.text(".note.good[role=status]") == "" || v.auditedChanges() == audited {
		v.t.Errorf("%s has no outcome on the page, or no line in the log", action)
	}
	return command
}

// auditedChanges counts the changes in the logs of all brokers.
func (v *tour) auditedChanges() (count int) {
	for _, n := range v.c.Nodes {
		count += strings.Count(n.Tail(1<<26), "audit=change")
	}
	return count
}

// checkComplete compares what was used with the description that the broker serves. The pages and actions of mirrors
// have their own test.
func (v *tour) checkComplete(mirrors bool) {
	for _, name := range slices.Concat(backupPages, schemaPages, teamPages) { // Their own tests use them.
		v.used[name] = true
	}
	v.open("/v1/console/openapi.json")
	var description struct{ Paths map[string]any }
	testkit.Must(v.t, json.Unmarshal([]byte(v.text("pre")), &description))
	v.used["openapi.json"] = true
	for at := range description.Paths {
		if name, ok := strings.CutPrefix(at, "/v1/console/"); ok && !v.used[name] &&
			strings.Contains(name, "mirror") == mirrors {
			v.t.Errorf("the tour leaves out %s", name)
		}
	}
	v.t.Logf("%d pages and actions", len(v.used))
}

// login uses the keyboard alone.
func (v *tour) login(user, password string) {
	v.t.Helper()
	until(v.t, "the name has the focus", func() error {
		if name := eval[string](v.tab, "() => document.activeElement.name ?? ''"); name != "user" {
			return fmt.Errorf("%q has it", name)
		}
		return nil
	})
	v.run(chromedp.KeyEvent(user + kb.Tab + password))
	v.navigate(chromedp.KeyEvent(kb.Enter))
}

// firstMessage is what a new user does.
func (v *tour) firstMessage() {
	v.shows("h1", "All is well: 3 brokers are up")
	v.click("Create a topic")
	v.act("topic", "orders", "partitions", "3")
	v.c.shows("balsa topic list", `orders +3 +3`)
	v.click("Produce a message")
	v.fill("value", "{\"id\":7,\n\"items\":[\"tea\",\"milk\"]}", "key", "order-7", "headers", "source=shop\nregion=eu", "partition", "1")
	v.page("do-produce-form")
	delete(v.used, "do/produce") // it is used when it was confirmed
	command := v.act()
	const kcat, record = `kcat -q -b $BALSA_BROKERS -C -t orders -e -f '%p %k %h %s|'`, `1 order-7 source=shop,region=eu \{"id":7,\n"items":\["tea","milk"\]\}\|`
	v.c.shows(kcat, "^"+record+"$")
	v.c.run(command) // the command that was shown writes the same record
	v.c.shows(kcat, "^"+record+record+"$")
	v.click("1:0")
	v.shows("#value", "\"items\": \\[\n    \"tea\",")
	v.page("message")
	v.open(eval[string](v.tab, `() => document.querySelector("footer a").getAttribute("href")`))
	v.shows("pre", `"kind":"json"`)
	if got := eval[string](v.tab, `path => { const r = new XMLHttpRequest(); r.open("GET", path, false); r.send(); return r.responseText }`,
		"/v1/console/value?topic=orders&partition=1&offset=0"); !strings.HasPrefix(got, "{\"id\":7,\n") {
		v.t.Errorf("the download is %q", got)
	}
	v.used["value"] = true
	v.open("/")
}

func (v *tour) topics() {
	v.c.run(`for i in $(seq 120); do echo "customer-$((i % 9)):{\"order\":$i,\"total\":$((i * 7)).50}"; done | balsa produce orders -K : -p 0 -H source=till`)
	v.section("Topics")
	v.shows("tbody", `orders\s+ok\s+3\s+3\s+[\d.]+ K?i?B.*7 d`)
	v.page("topics")
	v.click("orders", "Produce a message")
	v.act("value", "AP8Q", "format", "base64", "partition", "2")
	v.c.shows("balsa consume orders -p 2 -o json", `"value_base64":"AP8Q"`)
	v.shows("tbody tr:first-child", `(?s)2:0.*bytes\s+00 ff 10`)
	v.page("messages")

	v.click("Older")
	v.shows("tbody tr:first-child th", "^0:70$")
	v.fill("from", "offset", "at", "118", "partition", "0")
	v.click("Show")
	v.shows("tbody th", "^0:118\n0:119$")
	v.fill("from", "time", "at", "1h", "partition", "", "key", "order-7")
	v.click("Show")
	v.shows("tbody th", "^1:0\n1:1$")
	v.click("Messages", "Live tail")
	v.c.run("echo just now | balsa produce orders")
	v.shows("tbody tr:first-child", "just now")

	v.click("Partitions")
	v.shows("tbody tr:first-child", `0\s+ok\s.*: 0 B.*\s0\s+12[01]\s`)
	v.page("topic")
	v.c.run("balsa topic create scratch")
	v.section("Topics", "scratch", "Partitions", "Delete the topic")
	v.c.shows("balsa topic list", "scratch") // it has only asked so far
	v.act()
	v.c.shows("balsa topic describe scratch", "UNKNOWN_TOPIC")
}

// copies copies a record that no form could carry, in the console and with the command that is shown.
func (v *tour) copies() {
	const record = `{"key_base64":"/wA=","value_base64":"AA0K/w==",` +
		`"headers":[{"key":"a","value_base64":"/g=="},{"key":"a","value":null}]}`
	v.c.run(`balsa topic create binary replay --partitions 1; balsa produce binary --input json <<<"$1"`, record)
	v.section("Topics", "binary", "0:0", "Produce a copy")
	v.c.run(v.act("to", "replay"))
	v.c.run(`show() { kcat -q -b $BALSA_BROKERS -C -t $1 -e -f '%T %k %h %s'; }
		cmp <(show replay) <(show binary; show binary); test -n "$(show replay | base64)"
		balsa topic delete binary replay --yes`)
}

func (v *tour) groups() {
	v.c.run("balsa consume orders --group billing >/dev/null; seq 30 | balsa produce orders -p 0")
	v.c.background("balsa consume orders --group shipping --follow")
	v.c.background("balsa consume orders --share-group workers --follow")
	v.section("Groups")
	v.shows("tbody", `(?s)^billing\s+Empty\s+classic\s+0\s+30\s+orders.*shipping\s+Stable\s+classic\s+1\s.*workers\s+Stable\s+share\s+1\s`)
	v.page("groups")
	v.click("billing", "Reset offsets")
	v.ask("to", "offset", "at", "100", "topic", "orders:0")
	v.shows("#preview tbody", `^orders\s+0\s+12\d\s+100\s+2\d again$`)
	v.c.shows("balsa group lag billing", `total lag: 30\n`) // it has only asked so far
	v.click("Edit")
	v.act("at", "110")
	v.c.shows("balsa group lag billing", `orders +0 +110 `)
}

// curves comes later in the tour, when the brokers have taken their samples.
func (v *tour) curves() {
	for _, group := range []string{"workers", "billing"} {
		v.section("Groups", group)
		v.shows("#partitions tbody tr:has(.line[d^=M]) th", "orders:0")
	}
	v.page("group")
	v.section("Groups", "workers")
	v.shows("#members", `balsa\s+/?127.0.0.1\s+orders:0,1,2`)
	v.section("Queues", "invoices")
	v.shows(".card:has(.line[d^=M]) h3", "^Length\nRates\nOutcomes$")
	v.shows("#length .plot", `^2\s+1\s+0\s+−\d+ min.*\s+−.*\s+now$`)
	v.page("queue")
	v.section("Overview")
	v.shows(".card:has(.line[d^=M]) h3", "Records in")
	v.shows(".facts", `Ready in queues\s+2$`)
	v.page("overview")
	v.arrived(v.press("#brokers", "2"))
	v.shows("#memory", "^Heap in use")
	v.page("broker")
}

func (v *tour) queues() {
	v.c.run(`balsa exchange declare sales --type topic; balsa exchange declare failures --type fanout; balsa queue declare failed; balsa queue declare invoices
		balsa queue declare shipping -a x-dead-letter-exchange=failures; balsa exchange bind failures failed
		balsa exchange bind sales shipping --key 'sale.*'; balsa exchange bind sales invoices --key sale.paid
		echo late | balsa publish --queue shipping --expiration 1ms --message-id order-9`)
	v.c.shows("balsa queue peek failed", "late")
	v.section("Queues")
	v.shows(".drawing > path title", `^failures → failed\nsales → \w+: sale\S+\nsales → \w+: sale\S+\nshipping → failures$`)
	v.click("Exchanges")
	v.sortBy("Bindings")
	v.page("exchanges")
	v.arrived(v.press("#exchanges tbody tr:first-child", "Publish"))
	command := v.act("key", "sale.paid", "body", `{"order":7}`, "headers", "region=eu", "content-type", "application/json")
	v.c.run(command)
	v.c.shows("balsa queue peek invoices -n 5 -o json", `(?s)(application/json.*){2}`)
	v.shows("#queues", `invoices \w+\s+running\s+2\s+0`)
	v.page("queues")
	v.arrived(v.press("#queues", "failed"))
	v.click("Dead letters")
	v.shows(".letters tbody", `(?s)^0\s.*expired.*\s1\s+shipping\s.*late$`)
	v.page("dead-letters")
	v.click("Peek")
	v.shows("article", `(?s)x-death.*late`)
	v.page("peek")
	v.click("Find", "History")
	v.shows(".events", "stored")
	v.page("find")
	v.click("Dead letters", "Move dead letters back")
	v.ask()
	v.shows("#preview tbody", `^1\s+to the queue shipping$`)
	v.act()
	v.c.shows("balsa queue list", `(?s)failed +\w+ +0 .*shipping +\w+ +3 `)
	v.c.shows("balsa get shipping --all --ack", `^\{"order":7\}\n\{"order":7\}\nlate\n$`)
}

func (v *tour) settings() {
	const retention, cleanup = `[data-setting="retention.ms"]`, `[data-setting="log.retention.ms"]`
	v.section("Operations", "Settings")
	v.fill("q", "retention")
	v.click("Show")
	v.arrived(v.press(cleanup, "Change"))
	v.act("value", "172800000")
	v.c.shows("balsa config describe", `log.retention.ms +172800000`)
	v.section("Topics", "orders", "Settings")
	v.shows(retention, `2 d\)\s+cluster`)
	v.shows(`[data-setting="segment.bytes"]`, `default`)
	v.arrived(v.press(retention, "Change"))
	v.act("value", "3d")
	v.c.shows("balsa config describe --topic orders", `retention.ms +259200000`)
	v.shows(retention, `3 d\)\s+topic`)
	v.page("settings")
	v.arrived(v.press(retention, "Unset"))
	v.act()
	v.c.shows("balsa config describe --topic orders", `retention.ms +172800000`)

	v.section("Operations", "Quotas", "Set a quota")
	v.act("client", "billing", "value", "10MB")
	v.c.shows("balsa quota list", `client billing +producer_byte_rate +10000000`)
	v.page("quotas")
	v.click("Remove")
	v.act()
	v.c.shows("balsa quota list -o json", `^\[\]`)
}

// usage comes last, because the pages of a cluster with virtual hosts have more choices.
func (v *tour) usage() {
	v.open("/console/overview")
	v.section("Operations", "Usage")
	v.shows(".empty", "once the cluster has a virtual host")

	v.c.run(`balsa vhost create finance; balsa topic create ledger --vhost finance --partitions 1
		seq 5 | balsa produce ledger --vhost finance`)
	v.c.shows("balsa usage -o json", `"messages_in": ?5\b`)
	v.section("Operations", "Usage", "Today")
	v.shows("#totals tbody", `(?m)^finance\s+\d+ B\s+0 B\s+5\s+0\s`)
	v.page("usage")
}

// rights has a user who may read one topic.
func (v *tour) rights() {
	v.c.run("echo a-long-password > shop; balsa user create shop --password-file shop; balsa acl allow shop read --topic orders")
	v.arrived(v.press("header", "Log out"))
	v.open("/console/topics")
	v.login("shop", "a-long-password")
	v.shows("tbody th", "^orders$")
	v.open("/console/do/produce?topic=orders") // no page offers it
	v.fill("value", "forbidden")
	if status := v.press("main", "Preview"); status != http.StatusForbidden {
		v.t.Errorf("the preview for a user without the permission has the status %d, want 403", status)
	}
	v.inspect("refused")
}

func (v *tour) manual() {
	v.section("Manual")
	v.contents()
	v.page("manual")
	v.fill("q", "stolen password")
	v.click("Search")
	v.page("search")
	v.click("Security › When something was stolen")
	v.shows(":target", "^When something was stolen$")
}

// contents goes to a page and to one of its headings through the table of contents, in a wide and a narrow window.
func (v *tour) contents() {
	defer v.setLook(v.look)
	for list, l := range map[string]look{".beside": lightWide, ".folded": darkPhone} {
		unfold := func() {
			eval[bool](v.tab, `() => (document.querySelectorAll("summary").forEach(s => s.click()), true)`)
		}
		v.setLook(l)
		v.open("/docs")
		unfold()
		v.inspect("manual-index")
		v.arrived(v.press(list, "Console"))
		unfold()
		v.shows(list+" [aria-current]", "^Console$")
		v.run(chromedp.Click(chromedp.CSS(list + ` [href="#who-may-do-what"]`)))
		v.shows(":target", "^Who may do what$")
		unfold()
	}
}

// withoutScripts reads and produces with JavaScript switched off. It finds its way with the keyboard.
func (v *tour) withoutScripts() {
	v.run(send(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}))
	defer v.run(send(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: false}))
	v.open("/console/overview")
	v.shows("html:not(.script) #brokers", "controller")
	for _, text := range []string{"Topics", "orders", "Produce a message"} {
		for presses := 0; v.text(":focus") != text; presses++ {
			if v.run(chromedp.KeyEvent(kb.Tab)); presses == 50 {
				v.t.Fatalf("the keyboard does not reach %q", text)
			}
		}
		v.arrived(v.navigate(chromedp.KeyEvent(kb.Enter)))
	}
	v.act("value", "no script")
	v.c.shows("balsa consume orders", "no script\n")
	v.shows("tbody tr:first-child", "no script")
}
