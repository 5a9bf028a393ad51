package browser

import (
	"net/http"
	"regexp"
	"strconv"
	"testing"
)

// schemaPages are the views and actions that TestSchemas uses in place of the tour.
var schemaPages = []string{"subjects", "subject", "subject-diff", "topic-subjects", "do/register-schema"}

// TestSchemas registers schemas, and then reads, searches and produces their records.
func TestSchemas(t *testing.T) {
	t.Parallel()
	const (
		markup = `-'></title></pre><img src=x onerror=alert(1)><script>alert(2)</script> $(touch ran) {{.}} &lt;`
		order  = `{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"item","type":"string"},`
	)
	c := start(t, false, nil)
	v := &tour{tab: newTab(t, c.console(2), lightWide), c: c, used: map[string]bool{}}
	register := func(subject, file, text string) {
		c.run(`printf %s "$3" >"$2"; balsa schema register -- "$1" "$2"`, subject, file, text)
	}
	v.open("/")
	v.section("Schemas")
	v.shows(".empty", "No schema is registered yet")
	v.page("subjects-empty")

	c.run("balsa topic create orders --partitions 1")
	v.section("Topics", "orders", "Schemas")
	c.run(`printf %s "$1" >schema.avsc; `+v.text(".command code"), order+`{"name":"id","type":"int"}]}`)
	c.run(`echo '{"item":"tea","id":4711}' | balsa produce orders --value-schema latest
		printf '\0\0\0\0\143abc\n' | balsa produce orders`)
	v.click("Schemas", "orders-value", "Register a new version")
	v.fill("schema", order+`{"name":"id","type":"boolean"}]}`)
	if status := v.press("main", "Preview"); status != http.StatusConflict {
		t.Errorf("an incompatible schema: status %d", status)
	}
	v.shows(".note.bad", `not compatible with orders-value\. .*At field "id"`)
	v.page("register-refused")
	delete(v.used, "do/register-schema") // it is used when it was confirmed
	second := order + "\n" + `{"name":"id","type":"long"},{"name":"note","type":["null","string"],"default":null}]}`
	c.shows(v.act("schema", second), "already registered as version 2")
	v.section("Topics", "orders", "Schemas", "Register a key schema")
	v.act("schema", `"string"`)
	register("money", "money.proto", `syntax = "proto3"; message Money { int32 cents = 1; }`)
	v.section("Schemas", "Register a schema")
	c.shows(v.act("subject", "payments-value", "type", "protobuf", "references", "money.proto=money", "schema",
		`syntax = "proto3"; import "money.proto"; message Payment {} message Refund { Money amount = 1; }`),
		"already registered as version 1")

	v.section("Topics", "orders", "Produce a message")
	v.fill("value", `{"item":"milk","id":2,"colour":1}`, "value-schema", "latest", "key", `"ann"`, "key-schema", "latest")
	if status := v.press("main", "Preview"); status != http.StatusBadRequest {
		t.Errorf("an unknown field: status %d", status)
	}
	v.shows(".note.bad", "colour")
	v.page("produce-refused")
	c.run(v.act("value", "{\n\"item\": \"milk\", \"id\": 2, \"note\": \"cold\"\n}"))
	v.click("Produce a message")
	refund := v.act("value", `{"amount":{"cents":250}}`, "value-schema", "payments-value:1", "message", "Refund")
	v.click("Live tail")
	c.run(refund)
	v.shows(".messages tbody",
		`(?s)(Protobuf v1 Refund {"amount":{"cents":250}}.*){2}("ann".*"note":"cold".*){2}not registered`)
	v.click("Stop tail")
	v.page("messages")
	v.open("/console/messages?topic=orders&indent=true")
	v.shows(".messages pre", `\n +"cents": 250`)
	v.page("messages-indented")
	for _, search := range [][3]string{
		{"key", "ann", "^0:3\n0:2$"}, {"field", "amount.cents=250", "^0:5\n0:4$"}, {"contains", "4711", "^0:0$"},
	} {
		v.click("Messages")
		v.fill(search[0], search[1])
		v.click("Show")
		v.shows(".messages tbody th", search[2])
	}
	v.click("0:0")
	eval[bool](v.tab, `() => (document.querySelector("#value summary").click(), true)`)
	v.shows("#value", `(?s)"id": 4711.*00 00 00 00 01 06 74 65`)
	c.shows(v.text(".command code"), `"id":4711`)
	v.page("message")

	v.click("Avro v1")
	v.shows("#schema", `\n +"type": "int"`)
	c.shows(v.text(".command code"), `"int"`)
	v.click("Version 2")
	v.shows(".facts", `(?s)Avro.*BACKWARD.*READWRITE`)
	v.page("subject")
	v.click("Compare with version 1")
	v.shows(".removed .text", `^"type": "int"$`)
	v.shows(".added .text", `(?s)"long".*"note"`)
	c.shows(v.text(".command code"), `\n\+.*"note"`)
	v.page("subject-diff")
	v.fill("from", "2", "to", "1")
	v.click("Compare")
	v.shows(".added .text", `^"type": "int"$`)

	v.section("Schemas")
	v.page("subjects")
	v.fill("q", "MON")
	v.click("Show")
	v.shows("#subjects tbody th", "^money$")
	v.click("money", "payments-value, version 1")
	v.shows("#references", "^money, version 1 as money.proto$")
	v.page("subject-references")

	staysText := func(name string, times int) {
		t.Helper()
		v.shows("main", "(?s)("+regexp.QuoteMeta(markup)+".*){"+strconv.Itoa(times)+"}")
		if found := v.texts(`main :is(img, script, [onerror])`); len(found) > 0 {
			t.Errorf("%s has elements of the text: %q", name, found)
		}
		v.page(name)
	}
	withMarkup := func(version string) string {
		return `{"type":"record","name":"M","doc":"` + markup + version + `","fields":[{"name":"s","type":"string"}]}`
	}
	register(markup, "markup.avsc", withMarkup("1"))
	v.section("Schemas", markup, "Register a new version")
	c.shows(v.act("schema", withMarkup("2")), "already registered as version 2")
	v.section("Schemas")
	staysText("markup-subjects", 1)
	v.click(markup)
	staysText("markup-subject", 2)
	v.click("Differences")
	staysText("markup-diff", 3)
	c.shows(v.text(".command code"), `\n\+.*onerror`)
	v.section("Topics", "orders", "Produce a message")
	c.run(v.act("value", `{"s":"`+markup+`"}`, "value-schema", markup+":2"))
	staysText("markup-messages", 1)
	v.click("0:6")
	staysText("markup-message", 2)
	c.run("test ! -e ran")

	v.open("/console/do/set-topic-setting?topic=orders&name=confluent.value.schema.validation")
	v.act("value", "true")
	v.click("Schemas")
	v.shows("#validation dd", "^on TopicNameStrategy\noff$")
	v.shows("#subjects tbody th", "^orders-key\norders-value$")
	v.page("topic-subjects")
	for _, name := range schemaPages {
		if !v.used[name] {
			t.Errorf("the test leaves out %s", name)
		}
	}
}
