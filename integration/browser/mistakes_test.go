package browser

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// TestMistakes has a visitor hesitate, click twice, mistype and lack permissions, and checks that the console neither
// does nor claims too much. The parts share one cluster, so each has its own names. The last ones stop brokers.
func TestMistakes(t *testing.T) {
	t.Parallel()
	c := start(t, true, nil, "balsa.consumer.stuck.ms=1000")
	v := &tour{tab: newTab(t, c.console(1), lightWide), c: c, used: map[string]bool{}, secured: true}
	v.openAsAdmin("/")

	// The brokers need a few samples to notice this group, so it is checked late.
	c.run(`balsa topic create brief -p 1; seq 9 | balsa produce brief; balsa consume brief --group visitor --count 1`)

	for _, part := range []struct {
		name string
		run  func()
	}{
		{"a late confirmation", v.lateConfirmations},
		{"a late rebalance", v.lateRebalance},
		{"a repeated confirmation", v.repeatedConfirmation},
		{"a lower limit", v.lowerLimits},
		{"the command that removes an ACL", v.aclCommand},
		{"a missing dead-letter exchange", v.missingDeadLetterExchange},
		{"leaving a redrive", v.leftRedrive},
		{"old timestamps and deleted records", v.oldAndDeletedRecords},
		{"case in searches", v.caseInSearches},
		{"a typing error", v.typingErrors},
		{"cancelling a move", v.cancelledMove},
		{"types of headers", v.headerTypes},
		{"a queue named ..", v.dottedQueue},
		{"few permissions and a new password", v.fewPermissions},
		{"a brief consumer", v.briefConsumer},
		{"a lost leader", v.lostLeader},
	} {
		t.Run(part.name, func(sub *testing.T) {
			v.t, c.t = sub, sub
			defer func() { v.t, c.t = t, t }()
			part.run()
		})
	}
}

// confirm presses the confirming button, and returns the status of the next page.
func (v *tour) confirm() int64 {
	v.t.Helper()
	return v.press("main", v.text("[name=confirm]"))
}

func (v *tour) lateConfirmations() {
	v.c.run("balsa topic create late -p 1; seq 10 | balsa produce late; balsa queue declare backlog")
	v.open("/console/do/reset-offsets?group=latecomer")
	v.ask("to", "end", "topic", "late")
	v.c.run("seq 5 | balsa produce late")
	v.arrived(v.confirm())
	v.c.shows("balsa group lag latecomer", `total lag: 5\n`)

	v.open("/console/do/empty-topic?topic=late")
	v.shows(".question", "up to 15")
	v.c.run("echo later | balsa produce late")
	v.arrived(v.confirm())
	v.c.shows("balsa consume late 2>/dev/null", "^later\n$")

	v.open("/console/do/delete-topic?topic=late")
	v.c.run("balsa topic delete late; balsa topic create late -p 1")
	v.arrived(v.confirm())
	v.shows("#again", "^Nothing was changed")
	v.c.run("balsa topic describe late")

	v.open("/console/do/purge-queue?queue=backlog")
	v.c.run("seq 500 | balsa publish --queue backlog")
	v.arrived(v.confirm())
	v.shows(".question", "^Remove 500 messages")
	v.arrived(v.confirm())
	v.shows(".note.good", "^Removed 500 messages")
}

func (v *tour) lateRebalance() {
	const skew = `balsa topic create $1 -p 3 -r 1; balsa partition reassign $1 --to 1 --wait`
	v.c.run(skew, "skew-shown")
	v.open("/console/do/rebalance")
	v.ask("topic", "skew-*", "measure", "0")
	v.c.run(skew, "skew-later")
	v.arrived(v.confirm())
	v.shows("#rebalance", "(?s)has ended.*a new rebalance would move")
	v.c.shows("balsa partition list skew-later", `(?s)(skew-later +\d +1 +1 .*){3}`)
	v.c.run("balsa topic delete skew-shown skew-later")
}

func (v *tour) repeatedConfirmation() {
	v.c.run("balsa topic create once -p 1")
	v.open("/console/do/produce?topic=once")
	v.ask("value", "single")

	// The first click of a double click sends the form, and the browser then abandons that request.
	eval[int](v.tab, `() => {
		const form = document.querySelector("main form"), r = new XMLHttpRequest();
		r.open("POST", form.action, false);
		r.send(new URLSearchParams(new FormData(form, form.elements.confirm)));
		return r.status;
	}`)
	v.arrived(v.confirm())
	v.shows(".note.good", "at offset 0")

	// Back shows the form, and not the browser's page about sending it again.
	v.arrived(v.navigate(chromedp.Evaluate[chromedp.Void]("history.back()")))
	v.shows("h1", "^Produce a message$")
	v.c.shows("balsa consume once 2>/dev/null", "^single\n$")
}

func (v *tour) lowerLimits() {
	v.c.run(`balsa queue declare long; seq 20 | balsa publish --queue long
		balsa topic create kept -p 1; seq 3 | balsa produce kept`)
	v.open("/console/do/set-policy")
	v.ask("policy", "short", "pattern", "^long$", "definition", "max-length=1")
	v.shows(".note.warn", "max-length can delete messages from long: up to 19 messages at once")
	v.open("/console/do/set-topic-setting?topic=kept&name=retention.ms")
	v.ask("value", "7")
	v.shows(".note.warn", "older than 7 milliseconds: up to 3 records now")
}

func (v *tour) aclCommand() {
	v.c.run("balsa acl allow both read --topic kept; balsa acl deny both read --topic kept")
	v.open("/console/do/remove-acl?user=both&permission=allow&operation=read&resource=topic&name=kept" +
		"&pattern=literal&host=*")
	v.c.run(v.ask())
	v.c.shows("balsa acl list both", `^.*\nboth +deny +read .*\n$`)
}

func (v *tour) missingDeadLetterExchange() {
	const warning = "The dead-letter exchange nowhere does not exist. Until that changes, each dead letter "
	v.open("/console/do/declare-queue")
	v.ask("queue", "orphan", "arguments", "x-dead-letter-exchange=nowhere")
	v.shows(".note.warn", warning)
	v.arrived(v.confirm())
	v.shows("#unroutable", warning)
	v.c.run("balsa exchange declare nowhere")
	v.open("/console/do/delete-exchange?exchange=nowhere")
	v.shows(".note.warn", "^The queue orphan dead-letters to this exchange")
}

func (v *tour) leftRedrive() {
	v.c.run("balsa queue declare parked resumed; seq 1000 | balsa publish --queue parked")
	v.open("/console/do/redrive?queue=parked")
	v.ask("to", "resumed")
	v.arrived(v.confirm())
	v.section("Topics")
	v.openQueue("parked")
	v.shows(".redrive", "has ended. Moved back: 1000 dead letters")
	v.c.shows("balsa queue list", `resumed +\w+ +1000 `)
}

func (v *tour) oldAndDeletedRecords() {
	const produceOld = `echo '{"value":"'$1'","timestamp":'$(($(date +%s) - 3600))'000}' |
		balsa produce aged --input json --partition 1`
	v.c.run("balsa topic create aged -p 2; seq 60 | balsa produce aged -p 0; echo recent | balsa produce aged -p 1")
	v.c.run(produceOld, "old")
	v.open("/console/messages?topic=aged")
	v.shows("tbody th", "^1:1\n1:0\n0:59\n")

	// The tail knows the order of arrival, even after newer timestamps in another partition.
	v.click("Live tail")
	v.c.run("seq 60 | balsa produce aged -p 0")
	v.shows("tbody tr:first-child th", "^0:119$")
	v.c.run(produceOld, "older")
	v.shows("tbody tr:first-child th", "^1:2$")

	v.c.run("balsa topic empty aged --yes")
	v.shows("tbody th", "^$")
}

func (v *tour) caseInSearches() {
	v.c.run(`balsa topic create cased -p 1; echo '{"Name":"Ann"}' | balsa produce cased --key Key -H Kind=New`)
	for query, want := range map[string]string{
		"contains=ANN": "0:0", "key=Key": "0:0", "header=Kind=New": "0:0", "field=Name=Ann": "0:0",
		"key=key": "", "header=Kind=new": "", "field=Name=ann": "",
	} {
		v.open("/console/messages?topic=cased&" + query)
		v.shows("tbody th", "^"+want+"$")
	}
	v.open("/docs/console")
	v.shows("main", `values ignore case, but keys, headers and JSON fields must\s+match exactly`)
}

func (v *tour) typingErrors() {
	v.c.run("balsa topic create typed -p 1")
	for _, form := range []struct{ page, button, wrong, kept string }{
		{"messages?topic=typed", "Show", "at", "contains"}, {"do/produce?topic=typed", "Preview", "partition", "key"},
	} {
		v.open("/console/" + form.page)
		v.fill(form.wrong, "1o", form.kept, "kept")
		status := v.press("main", form.button)
		v.shows(fmt.Sprintf("[name=%s] + .wrong", form.wrong), "1o")
		kept := eval[string](v.tab, "name => document.querySelector(`main [name=${name}]`).value", form.kept)
		if status != http.StatusBadRequest || kept != "kept" {
			v.t.Errorf("%s came back with the status %d and %q, want 400 and the input", form.page, status, kept)
		}
		v.inspect("mistyped")
	}
}

func (v *tour) cancelledMove() {
	v.c.run(`balsa topic create heavy -p 1 -r 1; balsa partition reassign heavy --to 1 --wait
		head -c 9000000 /dev/zero | tr '\0' x | fold -w 1000 | balsa produce heavy
		balsa partition reassign heavy --to 2 --throttle 10KB`)
	v.section("Operations", "Cancel the move", "Let the move continue")
	v.shows("#moves", "heavy:0")
	v.click("Cancel the move", "Cancel the move")
	v.c.shows("balsa partition reassignments", "no reassignment")
	v.c.run("balsa partition reassign --remove-throttle; balsa topic delete heavy")
}

func (v *tour) headerTypes() {
	v.c.run("balsa queue declare numbers texts")
	for queue, arguments := range map[string]string{"numbers": "n = 5", "texts": "n=\"5\"\npad=\" a \""} {
		v.open("/console/do/bind?exchange=amq.headers")
		v.ask("destination", queue, "arguments", arguments)
		v.arrived(v.confirm())
	}
	v.shows("#outgoing", `(?s)n=5.*n="5".*pad=" a "`)
	for body, headers := range map[string]string{"number": "n=5", "text": "n = \"5\"\npad=\" a \""} {
		v.open("/console/do/publish?exchange=amq.headers")
		v.ask("body", body, "headers", headers)
		v.arrived(v.confirm())
	}
	v.c.shows("balsa get numbers --all --ack; balsa get texts --all --ack", "^number\ntext\n$")
}

func (v *tour) dottedQueue() {
	v.c.run("balsa queue declare ..")
	v.openQueue("..")
	v.shows("h1", `\.\.$`)
}

// fewPermissions uses a second window, in which a user may read one topic, and later also see the cluster.
func (v *tour) fewPermissions() {
	v.c.run(`balsa topic create own foreign -p 1; balsa vhost create private; echo a-long-password > reader
		balsa user create reader --password-file reader; balsa acl allow reader read --topic own`)
	reader := &tour{tab: newTab(v.t, v.root, lightWide), c: v.c}
	reader.open("/")
	reader.login("reader", "a-long-password")
	reader.shows("h1", "own$")
	reader.shows("header nav a", "^Topics\nGroups\nQueues\nSchemas\nManual$")
	for _, page := range []string{"messages?topic=own", "topic?topic=own", "topics", "queues", "exchanges"} {
		reader.open("/console/" + page)
		html := eval[string](reader.tab, "() => document.body.innerHTML")
		if found := regexp.MustCompile("/console/do/[a-z-]+|private|foreign").FindString(html); found != "" {
			v.t.Errorf("%s shows %s to a user who may only read the topic own", page, found)
		}
	}

	v.c.run("balsa acl allow reader describe --cluster")
	for _, page := range []string{"operations", "plan?measure=0"} {
		until(v.t, "the broker knows the ACL", func() error {
			if status := reader.navigate(chromedp.Navigate(v.root + "/console/" + page)); status != http.StatusOK {
				return fmt.Errorf("%s has the status %d", page, status)
			}
			return nil
		})
		reader.shows("#hidden", "unknown")
		text := reader.text("main")
		if strings.Contains(text, "is balanced") || strings.Contains(text, "No partition") {
			v.t.Errorf("%s says\n%s\nwant no claim about hidden topics", page, text)
		}
	}

	reader.open("/console/topics")
	v.c.run("echo another-long-password > reader; balsa user password reader --password-file reader")
	until(v.t, "the open page asks for a login", func() error {
		if title, err := reader.try(chromedp.Title()); err != nil || !strings.HasPrefix(title, "Log in") {
			return fmt.Errorf("it has the title %q: %w", title, err)
		}
		return nil
	})
}

func (v *tour) briefConsumer() {
	v.section("Overview")
	v.shows(".finding .says", "Group visitor has lost its members")
}

// lostLeader kills broker 3, which leads a topic and has the only replica of a queue.
func (v *tour) lostLeader() {
	v.c.run(`balsa queue declare alone -a x-quorum-initial-group-size=1; echo kept | balsa publish --queue alone
		balsa partition reassign alone --to 3 --wait
		balsa topic create moving -p 1; balsa partition reassign moving --to 3,1,2 --wait
		printf 'first\nsecond\n' | balsa produce moving; balsa consume moving --group mover`)
	v.c.shows("balsa partition elect-leader moving >/dev/null; balsa partition list moving", `moving +0 +3 `)
	tail := newTab(v.t, v.root, lightWide)
	(&tour{tab: tail, c: v.c}).openAsAdmin("/console/messages?topic=moving&tail=true")
	v.open("/console/do/reset-offsets?group=mover")
	v.ask("to", "start")
	v.c.kill(3)

	// A tail, a reset and a search continue with the new leader.
	v.c.run("echo third | balsa produce moving --timeout " + patience.String())
	tail.shows("tbody .value", "^third\nsecond\nfirst$")
	v.c.shows("balsa group lag mover", `total lag: 1\n`)
	v.arrived(v.confirm())
	v.c.shows("balsa group lag mover", `total lag: 3\n`)
	v.open("/console/messages?topic=moving&contains=ir")
	v.shows("tbody .value", "^third\nfirst$")

	// No other broker could take the replicas, so a decommission is neither advised nor previewed.
	v.section("Overview")
	v.shows(".finding .says", "Broker 3 is down")
	if advice := v.text(".verdict"); strings.Contains(advice, "decommission") {
		v.t.Errorf("the overview of three brokers says\n%s\nwant no advice to decommission one", advice)
	}
	v.open("/console/do/decommission?broker=3")
	v.press("main", "Preview")
	v.shows(".narrow .note.bad", "cannot be decommissioned")

	v.open("/console/queue?queue=alone")
	v.shows(".facts", `^Ready\s+unknown`)
	v.click("Publish a message")
	v.ask("body", "perhaps")
	v.confirm()
	v.shows(".narrow .note.bad", "(?s)^The outcome is unknown.*See the current state$")
}

func (v *tour) openAsAdmin(path string) {
	v.t.Helper()
	v.open(path)
	v.login("admin", strings.TrimSpace(v.c.run("cat secure/admin.password")))
}
