package browser

import "testing"

// TestQueuePages follows queues to their dead letters, their clients and their brokers.
func TestQueuePages(t *testing.T) {
	t.Parallel()
	c := start(t, false, nil, "balsa.zeromq.connect.hosts=127.0.0.1")
	v := &tour{tab: newTab(t, c.console(1), lightWide), c: c, used: map[string]bool{}}
	v.open("/")
	v.deadLetters()
	v.hiddenQueues()
	v.endpoints()
	v.consumers()
	v.brokerOfConnection()
	v.openQueue("thumbnails")
	v.shows("#endpoints tbody", `\s3\s+down\s`)
}

// openQueue goes to the page of a queue, and clicks on from there.
func (v *tour) openQueue(name string, texts ...string) {
	v.t.Helper()
	v.section("Queues")
	v.arrived(v.press("#queues", name))
	v.click(texts...)
}

// deadLetters has two queues that share two dead-letter queues, one of them through a policy, and a queue with retries.
func (v *tour) deadLetters() {
	v.c.run(`balsa exchange declare failures --type fanout
		for q in failed audit; do balsa queue declare $q; balsa exchange bind failures $q; done
		balsa queue declare "<i>ann's" -a x-dead-letter-exchange=failures
		balsa queue declare jobs; balsa policy set dead --pattern '^jobs$' dead-letter-exchange=failures
		balsa queue declare mails --retries 1`)
	v.openQueue("mails", "Dead letters")
	v.shows("#unsent", "%DLQ%mails, which is created with the first dead letter")
	v.c.run(`for q in jobs "<i>ann's" mails; do seq 3 | balsa publish --queue "$q" --expiration 1ms; done`)
	v.c.shows("balsa queue list", `(?s)%DLQ%mails +\w+ +3 .*audit +\w+ +6 .*failed +\w+ +6 `)
	v.click("Dead letters")
	v.shows(".sent", `(?s)^Sent to the queue %DLQ%mails.*Found 3 dead letters of mails in 3 messages`)

	v.openQueue("jobs", "Dead letters")
	v.shows(".sent", `(?s)audit.*Found 3 dead letters of jobs in 6 messages.*failed.*Found 3 dead letters of jobs`)
	v.page("dead-letters")
	v.arrived(v.press(".sent + .sent", "Move dead letters back"))
	v.ask()
	v.shows(".question", "^Move 3 dead letters of jobs out of the queue failed")
	v.act()
	v.c.shows("balsa queue list", `(?s)ann's +\w+ +0 .*audit +\w+ +6 .*failed +\w+ +3 .*jobs +\w+ +3 `)

	// The command that is shown also moves only the dead letters of its queue.
	v.openQueue("<i>ann's", "Dead letters")
	v.fill("count", "1")
	v.click("Show", "Search all messages")
	v.shows("article pre", "^1\n2\n3$")
	v.openQueue("<i>ann's", "Dead letters", "Move dead letters back")
	v.c.run(v.ask())
	v.c.shows("balsa queue list", `(?s)ann's +\w+ +3 .*audit +\w+ +3 .*failed +\w+ +3 .*jobs +\w+ +3 `)
	v.openQueue("audit", "Dead letters")
	v.shows("#received", `(?s)Found 3 dead letters in 3 messages.*jobs`)
	v.page("dead-letters-received")
}
