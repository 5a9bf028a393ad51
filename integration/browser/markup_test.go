package browser

import (
	"encoding/json"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Text that looks like markup, a script or a link shows as text, wherever a client can put it. A command that has such a name does what it says.
func TestMarkupStaysText(t *testing.T) {
	t.Parallel()
	const (
		markup = `-"'></textarea></title><img src=x onerror=alert(1)><script>alert(2)</script><a href="javascript:alert(3)">a</a> $(touch ran) {{.}} &lt;`
		topic  = "www.example.com.html" // as far as Kafka's names allow
	)
	c := start(t, false, nil, "balsa.consumer.stuck.ms=1000")
	c.run(`balsa topic create "$2"; balsa quota set producer_byte_rate=1GB --client="$1"
		balsa exchange declare -- "$1"; balsa queue declare --argument "note=$1" -- "$1"; balsa exchange bind --key="$1" -- "$1" "$1"
		echo "$1" | balsa publish --key="$1" --header "note=$1" --message-id="$1" -- "$1"`, markup, topic)
	quoted, err := json.Marshal(markup)
	testkit.Must(t, err)
	producer := c.client()
	produce := func(values ...string) {
		for _, value := range values {
			r := &kgo.Record{Topic: topic, Key: []byte(markup), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: markup, Value: []byte(markup)}}}
			testkit.Must(t, producer.ProduceSync(t.Context(), r).FirstErr())
		}
	}
	produce(markup)
	member := c.client(kgo.ConsumerGroup(markup), kgo.ClientID(markup), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	testkit.Must(t, errors.Join(member.PollFetches(t.Context()).Err(), member.CommitUncommittedOffsets(t.Context())))
	inJSON := strings.NewReplacer(`\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(string(quoted))
	produce("["+inJSON+"]", "\xff"+markup)

	b := newTab(t, c.console(2), lightWide)
	check := func(name, text string, times int) {
		t.Helper()
		b.shows("main", "(?s)("+regexp.QuoteMeta(text)+".*){"+strconv.Itoa(times)+"}")
		if found := b.texts(`main :is(img, script, [onerror], a:not([href^="/"]))`); len(found) > 0 {
			t.Errorf("%s has elements of the text: %q", name, found)
		}
		for _, l := range []look{darkPhone, lightWide} {
			b.setLook(l)
			b.inspect(name)
		}
	}
	b.open("/")
	b.section("Topics", topic, "Live tail")
	produce("live " + markup)
	check("messages", "live "+markup, 1)
	b.click("0:0")
	check("message", markup, 4) // key, value, and name and value of the header
	b.click("Messages", "0:1")
	check("json", inJSON, 1)
	b.click("Produce a message")
	b.fill("value", markup, "key", markup, "headers", "note="+markup)
	b.click("Preview")
	check("question", "<script>alert(2)</script>", 3)
	c.run(b.text(".command code"))
	b.click("Edit", "Preview", "Produce")
	c.shows(`kcat -q -b $BALSA_BROKERS -C -t "$1" -o 4 -e -f '%k|%h|%s\n'`, "^("+regexp.QuoteMeta(markup+"|note="+markup+"|"+markup)+"\n){2}$", topic)

	b.section("Groups")
	check("groups", markup, 1)
	b.click(markup)
	check("group", markup, 4) // the group, the client twice, and the member
	b.section("Queues")
	check("queues", markup, 1)
	b.arrived(b.press("#queues", markup))
	check("queue", markup, 3)
	b.click("Peek")
	check("peek", markup, 6)
	b.click("Find")
	check("find", markup, 6)
	b.section("Queues", "Exchanges")
	check("exchanges", markup, 1)
	b.click(markup)
	check("exchange", markup, 3)
	b.click("Unbind")
	c.run(b.text(".command code"))
	c.shows(`balsa exchange list -o json -- "$1"`, `^\[\]`, markup)
	b.section("Clients")
	check("connections", markup, 1)
	b.click("ACLs", "Add ACLs")
	b.fill("user", "ann", "operations", "read", "resource", "group", "name", markup)
	b.click("Preview", "Add")
	check("acls", markup, 1)
	b.section("Operations", "Quotas")
	check("quotas", markup, 1)
	b.section("Overview")
	check("overview", strconv.Quote(markup), 2)
	c.shows(b.command("^balsa group describe "), "^group "+regexp.QuoteMeta(markup))

	member.Close()
	b.section("Groups", markup, "Reset offsets")
	b.fill("to", "end")
	b.click("Preview")
	c.run(b.text(".command code"))
	c.shows(`balsa group lag -- "$1"`, "total lag: 0", markup)
	c.run("test ! -e ran")
}
