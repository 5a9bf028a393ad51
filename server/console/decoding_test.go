package console_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/console"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

const (
	orderFields = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"item","type":"string"}`
	orderV1     = orderFields + `]}`
	orderV2     = orderFields + `,{"name":"note","type":"string","default":""}]}`
)

// registered is the registry's response to a new schema.
type registered struct {
	ID   int32
	GUID uuid.UUID
}

func (r registered) prefixed(payload []byte) []byte {
	return append(frame.Ref{ID: r.ID}.Append(nil), payload...)
}

func (r registered) header() []kgo.RecordHeader {
	return []kgo.RecordHeader{{Key: frame.ValueHeader, Value: frame.Ref{GUID: r.GUID}.Append(nil)}}
}

func (b *testBroker) callRegistry(method, path string, in, out any) {
	b.t.Helper()
	_, err := operations.NewClient(b.kafka).API().Do(b.t.Context(), method, api.RegistryPath+path, in, out)
	testkit.Must(b.t, err)
}

func (b *testBroker) register(subject string, schema object) (r registered) {
	b.t.Helper()
	b.callRegistry("POST", "/subjects/"+url.PathEscape(subject)+"/versions", schema, &r)
	return r
}

func (b *testBroker) write(topic string, records ...*kgo.Record) {
	b.t.Helper()
	for _, r := range records {
		r.Topic = topic
	}
	testkit.Must(b.t, b.kafka.ProduceSync(b.t.Context(), records...).FirstErr())
}

// shows checks that a page contains all texts.
func (b *testBroker) shows(page string, texts ...string) {
	b.t.Helper()
	got := b.send("GET", "/console/"+page, "")
	for _, text := range texts {
		b.expect(page, got, http.StatusOK, text)
	}
}

// order returns the Avro encoding of an orderV1.
func order(id int64, item string) []byte {
	return append(binary.AppendVarint(binary.AppendVarint(nil, id), int64(len(item))), item...)
}

func TestRecordsAreDecodedAndSearched(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	value := b.register("orders-value", object{"schema": orderV1})
	key := b.register("orders-key", object{"schema": `"string"`})
	tea := value.prefixed(order(4711, "tea"))
	b.write("orders",
		&kgo.Record{Key: key.prefixed([]byte("\x06ann")), Value: tea},
		&kgo.Record{Value: order(2, "milk"), Headers: value.header()},
		&kgo.Record{Value: tea[:len(tea)-1]},
		&kgo.Record{Value: registered{ID: 99}.prefixed(nil)},
		&kgo.Record{Key: []byte("ann"), Value: []byte("plain 4711")})
	var page console.Messages
	b.get("messages?topic=orders&from=oldest", &page)
	for i, want := range []string{
		`{"id":4711,"item":"tea"}`, `{"id":2,"item":"milk"}`, "do not match schema 1", "Schema 99: it is not registered", "",
	} {
		c := page.Messages[i].Value
		got := c.DecodeError
		if c.Decoded != nil {
			got = c.Decoded.Text
		}
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("offset %d: %q, want %q", i, got, want)
		}
	}
	if c := page.Messages[0].Value; c.Kind != "bytes" || c.Size != len(tea) || !bytes.Equal(c.Bytes, tea) {
		t.Errorf("the stored value: %+v", c)
	}
	b.shows("messages?topic=orders", "subject=orders-value&amp;version=1", "subjects?id="+value.GUID.String())
	b.shows("messages?topic=orders&contains=x", "could not be decoded")
	b.shows("message?topic=orders&partition=0&offset=0", ">4711<", "Stored bytes", "--decode")
	for _, indexed := range []string{"false", "true"} {
		b.act("set-topic-setting", "", "topic", "orders", "name", config.KeyIndex, "value", indexed)
		for query, want := range map[string]string{
			"contains=4711": "[0:4 0:0]", "contains=4711&bytes=true": "[0:4]", "field=item%3Dmilk": "[0:1]",
			"field=id&from=oldest": "[0:0 0:1]", "key=ann": "[0:4 0:0]", "key=%22ann%22": "[0:0]", "key=an": "[]",
		} {
			if got := fmt.Sprint(b.pages("topic=orders&" + query)); got != want {
				t.Errorf("%s, indexed %s: %s, want %s", query, indexed, got, want)
			}
		}
	}
}

func TestQueueMessagesAreDecoded(t *testing.T) {
	t.Parallel()
	b := start(t)
	s := b.register("jobs-value", object{"schema": orderV1})
	b.act("declare-queue", "was declared", "queue", "failed")
	b.act("declare-queue", "was declared", "queue", "jobs",
		"arguments", "x-message-ttl=1\nx-dead-letter-exchange=\nx-dead-letter-routing-key=failed")
	b.write("jobs", &kgo.Record{Value: s.prefixed(order(471100, strings.Repeat("long ", 2000)))},
		&kgo.Record{Value: order(471101, "tea"), Headers: s.header()})
	b.await("/v1/console/queue?queue=failed", `"messages_ready":2`)
	for _, page := range []string{"peek?", "dead-letters?", "find?", "find?contains=4711&"} {
		b.shows(page+"queue=failed", "471100", "471101")
	}
}

// A search that reaches the decoding limit in the middle of a batch continues exactly there.
func TestSearchContinuesAfterTheDecodingLimit(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.act("declare-queue", "was declared", "queue", "wide")
	s := b.register("wide-value", object{"schema": fmt.Sprintf(
		`{"type":"array","items":{"type":"enum","name":"E","symbols":[%q]}}`, strings.Repeat("x", 1024))})
	const count, items = 18, 4096 // Each record decodes to 4 MiB.
	var records []*kgo.Record
	var want []string
	for i := range count {
		value := append(binary.AppendVarint(nil, items), make([]byte, items+1)...)
		records, want = append(records, &kgo.Record{Value: s.prefixed(value)}), append(want, fmt.Sprint("0:", i))
	}
	b.write("wide", records...)
	b.shows("messages?topic=wide", "reached its decoding limit")

	var found []string
	for cursor, more := "", true; more; more = cursor != "" {
		var page console.Found
		b.get("find?queue=wide&contains=xx&cursor="+url.QueryEscape(cursor), &page)
		if n := len(page.Messages); n == 0 || n == count {
			t.Fatalf("a page has %d messages", n)
		}
		for _, m := range page.Messages {
			found = append(found, fmt.Sprint("0:", m.Offset))
		}
		cursor = page.Next
	}
	backwards := b.pages("topic=wide&contains=xx")
	slices.Reverse(backwards)
	for how, got := range map[string][]string{
		"find": found, "backwards": backwards, "forwards": b.pages("topic=wide&contains=xx&from=oldest"),
	} {
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v", how, got)
		}
	}
}

func TestProduceEncodesWithSchemas(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	value := b.register("orders-value", object{"schema": orderV1})
	key := b.register("orders-key", object{"schemaType": "JSON", "schema": `{"type":"integer"}`})
	proto := b.register("events", object{
		"schemaType": "PROTOBUF", "schema": `syntax = "proto3"; message A {} message B { int32 n = 1; }`,
	})
	for _, c := range []struct {
		status int
		text   string
		fields []string
	}{
		{200, "--value-schema orders-value:1", []string{"key", "7", "key-schema", "latest"}},
		{200, "--message B", []string{"value", `{"n":5}`, "value-schema", "events:1", "message", "B"}},
		{200, `{\"key\":7,\"value\":null}`, []string{"value", "", "format", "null", "key", "7", "key-schema", "2"}},
		{400, "colour", []string{"value", `{"id":1,"item":"tea","colour":1}`}},
		{400, "item", []string{"value", `{"id":1,"item":2}`}},
		{400, "the key", []string{"key", `"x"`, "key-schema", "latest"}},
		{400, "no message", []string{"value-schema", "events:1", "message", "C"}},
		{400, "no message", []string{"key", "{}", "key-schema", "events:1", "key-message", "C"}},
		{400, "needs a value schema", []string{"value-schema", "", "message", "B"}},
		{400, "would override", []string{"headers", frame.ValueHeader + "=x"}},
		{404, "not found", []string{"value-schema", "absent:1"}},
	} {
		fields := []string{"topic", "orders", "value", "{\"id\": 1,\n\"item\": \"tea\"}", "value-schema", "latest"}
		b.expect(fmt.Sprint(c.fields), b.try("produce", append(fields, c.fields...)...), c.status, c.text)
	}
	var page console.Messages
	b.get("messages?topic=orders&from=oldest", &page)
	var got [][]byte
	for _, m := range page.Messages {
		got = append(got, m.Key.Bytes, m.Value.Bytes)
	}
	seven := key.prefixed([]byte("7"))
	want := [][]byte{seven, value.prefixed(order(1, "tea")), nil, proto.prefixed([]byte{2, 2, 8, 5}), seven, nil}
	if !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("keys and values: %q, want %q", got, want)
	}
}

func TestDecodingNeedsPermissionOnEveryPage(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	b.createTopic("orders", 1)
	s := b.register("private-value", object{"schema": orderV1})
	b.write("orders", &kgo.Record{Value: s.prefixed(order(4711, "tea"))})
	read := func(topics ...string) *kadm.ACLBuilder {
		return kadm.NewACLs().Topics(topics...).Allow("User:shop").AllowHosts("127.0.0.1").Operations(kadm.OpRead).
			ResourcePatternType(kadm.ACLPatternLiteral)
	}
	adm, shop := kadm.NewClient(b.kafka), b.login()
	_, err := adm.CreateACLs(t.Context(), read("orders", "private"))
	testkit.Must(t, err)
	shop.shows("messages?topic=orders", "4711", "private-value")
	shop.shows("topic-subjects?topic=orders", "is unknown")
	_, err = adm.DeleteACLs(t.Context(), read("private"))
	testkit.Must(t, err)
	shop.shows("messages?topic=orders", "needs the permission")
	for _, view := range []string{"messages?topic=orders", "subjects", "subjects?id=1"} {
		got := shop.send("GET", "/v1/console/"+view, "").body
		if strings.Contains(got, "private") || strings.Contains(got, "item") {
			t.Errorf("%s: %s", view, got)
		}
	}
}

func TestPagesSayWhatWasAssumed(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("pay", 1)
	var s registered
	for context, name := range map[string]string{"eu": "Cents", "us": "Dollars"} {
		s = b.register(":."+context+":pay-value", object{
			"schemaType": "PROTOBUF", "schema": `syntax = "proto3"; package shop; message A {} message ` + name + ` {}`,
		})
	}
	b.write("pay", &kgo.Record{Value: s.prefixed([]byte{2, 2, 8, 5})})
	for _, page := range []string{"messages?", "messages?indent=true&", "message?partition=0&offset=0&"} {
		b.shows(page+"topic=pay", "Cents</bdi>", "is ambiguous", "fields of shop.Cents are not shown")
		b.shows(page+"topic=pay&schema-context=us", "Dollars</bdi>", "schema-context")
	}
	produced := b.try("produce", "topic", "pay", "value", "{}", "value-schema", ":.us:pay-value")
	for _, text := range []string{"Protobuf shop.A", "--schema-context .us"} {
		b.expect("produce", produced, http.StatusOK, text)
	}
}

func TestListsFormatJSONWithoutChangingIt(t *testing.T) {
	t.Parallel()
	b := start(t)
	b.createTopic("orders", 1)
	const value = `{"z":12345678901234567890.10,"a":"<b>","z":[]}`
	b.write("orders", &kgo.Record{Value: []byte(value)},
		&kgo.Record{Value: []byte(`{"long":"` + strings.Repeat("x", 9000) + `"}`)})
	for page, want := range map[string]string{
		"messages?topic=orders":             value,
		"messages?topic=orders&indent=true": "{\n  \"z\": 12345678901234567890.10,\n  \"a\": \"<b>\",\n  \"z\": []\n}",
	} {
		b.shows(page, `<span class="key">&#34;long&#34;</span>`)
		text := regexp.MustCompile(`<[^>]*>`).ReplaceAllString(b.send("GET", "/console/"+page, "").body, "")
		if !strings.Contains(html.UnescapeString(text), want) {
			t.Errorf("%s lacks %s:\n%s", page, want, text)
		}
	}
}
