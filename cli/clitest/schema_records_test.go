package clitest

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

// printsOnly runs a command that must succeed with exactly this output, and without a warning.
func (c commands) printsOnly(line, want string) {
	c.t.Helper()
	if code, stdout, stderr := c.run(line); code != 0 || stdout != want || stderr != "" {
		c.t.Errorf("balsa %s: exit code %d and %q, want %q\n%s", line, code, stdout, want, stderr)
	}
}

func TestAvroRecords(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders copy -p 1")
	c.answers("{}", "produce orders --value-schema latest", base.ExitNotFound, "orders-value")
	c.feed("schema register orders-value", orderSchema)
	c.feed("schema register orders-key", `"string"`)
	const first, second = `{"id":7,"note":"tea"}` + "\n", `{"id":8,"note":null}` + "\n"
	c.feed("produce orders --value-schema latest --key-schema latest -K ; --null",
		`"ann";`+first+"\n"+`"bob";{"id":8}`+"\r\n"+`"eve";`)
	c.printsOnly("consume orders -n 1", "\x00\x00\x00\x00\x01\x0e\x02\x06tea\n")
	c.printsOnly("consume orders --decode -K ;", `"ann";`+first+`"bob";`+second+`"eve";`+"\n")
	c.printsOnly("consume orders --decode --key bob", second)
	c.printsOnly(`consume orders --decode --key "ann" --last 1`, first)
	c.printsOnly(`consume orders --decode --grep "id":8 --group g`, second)
	c.printsOnly(`consume orders --grep "id":8`, "")
	for flag, want := range map[string]string{
		"--from=start": first, "--decode=false": `\u0006tea`, "--output=json": `\u0006tea`, "--format=%v{hex}": "010e02",
	} {
		if _, screen := c.atTerminal("", "consume", "orders", flag); !strings.Contains(screen, want) {
			t.Errorf("%s: the terminal shows %q", flag, screen)
		}
	}

	c.feed("produce orders --encoding binary", "\x00\x00\x00\x00\x63x")
	c.answers("", "consume orders --decode", 0, "\x63x", "value at offset 3 of orders:0", "schema 99")
	decoded := c.must("consume orders --decode -o json", `"value":{"id":7,`, `"value_error":"schema 99`)
	c.answers(decoded, "produce copy --input json", base.ExitFailed, "line 1", "--key-schema")
	c.feed("produce copy --input json --value-schema orders-value:1 --key-schema 2", decoded)
	c.printsOnly("consume copy -K ;", c.must("consume orders -K ;"))
	c.feed("produce copy --input json --value-schema 1", `{"value":"{\"id\":8}"}`)
	c.feed("produce copy --value-schema 1 -", "\ufeff{\n\"id\": 8\n}\n")
	c.printsOnly("consume copy --decode --from 4", second+second)

	for input, says := range map[string]string{
		`{"id":1,"size":2}`: "size", `{"id":1,"note":5}`: "note", "{": "not JSON",
	} {
		c.answers(first+"\n"+input, "produce copy --value-schema 1", base.ExitFailed, "line 3", says, "1 record ack")
	}
	c.fails("produce copy --value-schema 1 --message Order", base.ExitUsage, "only Protobuf")
	c.answers(first+second, "produce copy - --value-schema 1", base.ExitFailed, "use < FILE")
	c.fails("produce copy --key-schema 1", base.ExitUsage, "needs keys")
}

func TestProtobufRecordsWithReferencesInAContext(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create carts other -p 1")
	for _, name := range []string{"int", "long", "float"} { // The default context has the same IDs.
		c.feed("schema register "+name, `"`+name+`"`)
	}
	c.feed("schema register :.eu:money", moneySchema)
	c.feed("schema register :.eu:item -r money.proto=money",
		`syntax = "proto3"; import "money.proto"; message Item { shop.Money price = 1; }`)
	c.feed("schema register :.eu:carts-value -r item.proto=item:1",
		`syntax = "proto3"; import "item.proto"; message Empty {} message Cart { Item item = 1; }`)
	const cart, payload = `{"item":{"price":{"cents":5}}}` + "\n", "\x0a\x04\x0a\x02\x08\x05"
	c.fails("produce carts --value-schema :.eu:carts-value --message Bag", base.ExitUsage, "Empty, Cart")
	c.feed("produce carts --value-schema :.eu:carts-value --message Cart", cart)
	c.feed("produce other --value-schema :.eu:carts-value --message Cart", cart)
	c.printsOnly("consume carts", "\x00\x00\x00\x00\x03\x02\x02"+payload+"\n")
	c.printsOnly("consume other --decode --schema-context eu", cart)

	var stored struct{ GUID uuid.UUID }
	testkit.Must(t, json.Unmarshal([]byte(c.must("schema get :.eu:carts-value -o json")), &stored))
	header := kgo.RecordHeader{Key: frame.ValueHeader, Value: append(frame.Ref{GUID: stored.GUID}.Append(nil), 2, 2)}
	record := &kgo.Record{Topic: "carts", Value: []byte(payload), Headers: []kgo.RecordHeader{header}}
	testkit.Must(t, c.client().ProduceSync(t.Context(), record).FirstErr())
	c.feed("produce carts --input json --value-schema 3 --message Cart", c.must("consume carts --decode -o json"))
	c.must("schema delete :.eu:carts-value")
	c.must("schema delete :.eu:item")
	c.printsOnly("consume carts --decode", strings.Repeat(cart, 4))
}

func TestQueueMessagesWithASchema(t *testing.T) {
	t.Parallel()
	address, broker := runBroker(t, map[string]string{"balsa.http.listen": loopback.Any(t)})
	c := commands{t, address}
	c.must("queue declare notes")
	c.feed("schema register notes-value", noteSchema)
	const note = `{"text":"hi"}` + "\n"
	c.answers(note+`{"text":1}`, "publish --queue notes --value-schema latest", base.ExitFailed, "line 2", "text")
	c.awaits("queue peek notes", "\x00\x00\x00\x00\x01{")
	c.printsOnly("queue peek notes --decode --http "+broker.HTTPAddress(), note)
	c.must("get notes --decode -o json", `"body":{"text":"hi"}`)
}

func TestBrokerWithoutASchemaRegistry(t *testing.T) {
	t.Parallel()
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	testkit.Must(t, err)
	defer kafka.Close()
	c := commands{t, kafka.ListenAddrs()[0]}
	const records = "\x00\x00\x00\x00\x01a\n\x00\x00\x00\x00\x02b\n"
	c.feed("produce orders --encoding binary", records)
	code, stdout, stderr := c.run("consume orders --decode")
	if code != 0 || stdout != records || strings.Count(stderr, "not Balsa") != 1 {
		t.Errorf("exit code %d, %q\n%s", code, stdout, stderr)
	}
	c.fails("schema list", base.ExitFailed, "no schema registry")
	c.fails("produce orders --value-schema 1", base.ExitFailed, "no schema registry")
}

func TestSchemaWithoutPermission(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, map[string]string{
		"authorizer.class.name":          "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found": "true",
	})}
	c.feed("schema register secret", `"string"`)
	c.feed("produce orders --value-schema secret", `"tea"`)
	c.must("acl deny * all --topic secret")
	c.fails("schema get secret", base.ExitRefused, "secret")
	c.answers("", "consume orders --decode", 0, "\x06tea", "permission")
}

func TestProduceExplainsSchemaValidation(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1 -c confluent.value.schema.validation=true")
	c.feed("schema register orders-value", orderSchema)
	c.answers(`{"id":1}`, "produce orders", base.ExitFailed, "use --value-schema")
	c.feed("produce orders --value-schema latest", `{"id":1}`)
}

func TestCopiesKeepTheMessageOrSayWhatChanges(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create events copy -p 1")
	const created = `syntax = "proto3"; package shop; message Created { string id = 1; }`
	c.feed("schema register events-value", created)
	c.feed("schema register events-value", created+"message Cancelled { string id = 1; }")
	c.answers(`{"id":"7"}`, "produce events --value-schema latest", 0, "encoded as shop.Created", "--message")
	c.feed("produce events --value-schema latest --message Cancelled", `{"id":"7"}`)
	c.answers("", "consume events --decode", 0, "several types", "shop.Cancelled")
	decoded := c.must("consume events --decode -o json", `"version":2,"message":"shop.Cancelled"`)
	const produce = "produce copy --input json --value-schema "
	c.feed(produce+"events-value", decoded)
	c.printsOnly("consume copy", c.must("consume events"))
	c.answers(decoded, produce+"events-value:1", base.ExitFailed, "line 2", "cannot keep its type")
	c.answers(decoded, produce+"1 --message Created", 0, "events-value:2 are converted to schema events-value:1")

	const earlierOutput = `{"value":{"id":"7"},"value_schema":{"id":2,"type":"PROTOBUF"}}`
	c.answers(earlierOutput, produce+"2", 0, "encoded as shop.Created")
	c.answers(earlierOutput, produce+"same", base.ExitFailed, "no GUID")
	c.answers(`{"value":1,"value_schema":{"id":2,"guid":"`+uuid.Max.String()+`"}}`, produce+"same",
		base.ExitNotFound, "this cluster lacks")
	c.fails("produce copy --value-schema same", base.ExitUsage, "--input json")

	c.feed("produce events -", "\x00\x00\x00\x00\x01\x00\n\x017\x10\x01")
	c.answers("", "consume events --decode", 0, "offset 2", "fields of shop.Created are not shown")
	edited := strings.Replace(c.must("consume events --decode -o json --last 1"), `"7"`, `"8"`, 1)
	c.answers(edited, produce+"same", 0, "from its JSON alone", "fields of shop.Created")
	c.printsOnly("consume copy --decode --last 1", `{"id":"8"}`+"\n")

	c.must("queue declare jobs")
	c.answers("{}", "publish --queue jobs --value-schema 2", 0, "encoded as shop.Created")
	c.feed("publish --queue jobs --value-schema 2 --message Cancelled", "{}")
	c.awaits("queue peek jobs --decode -o json -n 2", `"message":"shop.Cancelled"`)
	c.answers("", "get jobs --decode --all", 0, "several types")
}

func TestAmbiguousSchemaIDsAreNamed(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for subject, field := range map[string]string{":.eu:pay-value": "cents", ":.us:pay-value": "usd", "t-value": "n"} {
		c.feed("schema register "+subject, `{"type":"record","name":"R","fields":[{"name":"`+field+`","type":"int"}]}`)
	}
	for _, topic := range []string{"pay", "other"} {
		c.answers(`{"usd":5}`, "produce "+topic+" --value-schema :.us:pay-value", 0, "need --schema-context .us")
		c.answers("", "consume --decode "+topic, 0, "ID 1 is ambiguous", "--schema-context")
		c.printsOnly("consume --decode --schema-context .us "+topic, `{"usd":5}`+"\n")
		c.printsOnly("consume --decode --schema-context . "+topic, `{"n":5}`+"\n")
	}
	c.feed("produce t --value-schema latest", `{"n":5}`)
	c.printsOnly("consume t --decode", `{"n":5}`+"\n") // Only one context has the topic's subject.
}

func TestUncheckedPatternsAreNamed(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.answers(`{"pattern":"^(?!x)"}`, "schema register users-value --type json", 0, "^(?!x)", "not checked")
	c.answers(`"x"`, "produce users --value-schema latest", 0, "^(?!x)", "not checked")
}
