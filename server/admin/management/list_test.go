package management

import (
	"bytes"
	"encoding/json"
	"io"
	"math"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

func TestAppendJSONEncodesLikeMarshal(t *testing.T) {
	for _, value := range []any{
		nil, true, -3, int64(math.MaxInt64), 0.0, 2.5, 1e14, 1e21, "plain", "", `<"\&>`, "\x00\x7f\xff", "grüß\u2028",
		[]string(nil),
		[]string{"a"},
		object(nil),
		object{},
		object{"b": object{"<": 1.0}, "a": []any{nil}},
	} {
		want, err := json.Marshal(value)
		testkit.Must(t, err)
		if got, err := appendJSON(nil, value); err != nil || string(got) != string(want) {
			t.Errorf("%#v: got %s, %v; want %s", value, got, err, want)
		}
	}
}

func TestLargeListAnswersLikeAListOfObjects(t *testing.T) {
	columns := []column[int]{
		{name: "even", value: func(i int) any { return valueIf(i%2 == 0, true) }},
		{name: "name", value: func(i int) any { return strings.Repeat("q", i) }},
		{name: "null", value: func(int) any { return nil }},
		{name: "stats", value: func(i int) any { return valueIf(i > 1, object{"rate": i % 3, "sum": i}) }},
	}
	for _, text := range []string{
		"", "name=qqq", "name=^qq$&use_regex=true", "name=none", "sort=stats.rate", "sort=even&sort_reverse=true",
		"columns=name,null,unknown", "columns=stats.rate,even.deeper", "page=2&page_size=4&columns=name",
		"name=none&page=1",
	} {
		query, err := url.ParseQuery(text)
		testkit.Must(t, err)
		list := &largeList[int]{rows: []int{1, 2, 3, 4, 5, 6}, columns: columns}
		var objects []object
		for _, row := range list.rows {
			objects = append(objects, list.object(row))
		}
		encode := func(result any, err error) any {
			testkit.Must(t, err)
			var body bytes.Buffer
			testkit.Must(t, streamJSON(&body, result))
			return decoded(body.Bytes())
		}
		got, want := encode(list.paginate(t.Context(), query)), encode(paginate(t.Context(), objects, query))
		if want == nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}

func TestLargeListComputesOnlyTheSelectedPage(t *testing.T) {
	computed := 0
	list := &largeList[int]{rows: make([]int, 1000), columns: []column[int]{
		{name: "selected", value: func(int) any { computed++; return 1 }},
		{name: "other", value: func(int) any { t.Error("an unselected field was computed"); return 1 }},
	}}
	query := url.Values{"page": {"3"}, "page_size": {"10"}, "columns": {"selected"}}
	page, err := list.paginate(t.Context(), query)
	testkit.Must(t, err)
	err = streamJSON(io.Discard, page)
	if err != nil || computed != 10 {
		t.Errorf("%d rows were computed for a page of 10: %v", computed, err)
	}
}

func TestAdditionsToListsRespectPermissions(t *testing.T) {
	var rights authtest.Rights
	server := startWith(t, rights.Guard(t))
	expect(t, server, `PUT /api/exchanges/%2F/Sales {"type": "fanout"}`, 201, ``)
	for _, name := range []string{"a", "b"} {
		expect(t, server, `PUT /api/queues/%2F/`+name+` {"arguments": {"x-message-ttl": 3600000}}`, 201, ``)
		expect(t, server, `POST /api/bindings/%2F/e/Sales/q/`+name+` {}`, 201, ``)
	}
	expect(t, server, `POST /api/exchanges/%2F/Sales/publish {"routing_key": "", "payload": "x"}`, 200,
		`{"routed": true}`)
	check := func(answers map[string]string) {
		t.Helper()
		for path, want := range answers {
			if _, got := ask(t, server.URL, "GET", "/api/"+path, ""); got != want {
				t.Errorf("%s: got %s, want %s", path, got, want)
			}
		}
	}
	const bindings = "queues?topic=a&columns=bindings"
	const counts = "exchanges?name=Sales&count_bindings=true&columns=bindings"
	check(map[string]string{
		"queue-totals?columns=queues,messages_ready":  `[{"messages_ready":2,"queues":2}]`,
		"queues?search=sale&columns=name":             `[{"name":"a"},{"name":"b"}]`,
		"queues?topic=b&topic=b&topic=c&columns=name": `[{"name":"b"}]`,
		"queues?topic=b&columns=message_ttl":          `[{"message_ttl":3600000}]`,
		"queues?topic=b&columns=declared,temporary":   `[{"declared":true}]`,
		"bindings?destination_type=exchange":          `[]`,
		counts:                                        `[{"bindings":2}]`,
		bindings: `[{"bindings":[{"source":"Sales","vhost":"/","destination":"a","destination_type":"queue",` +
			`"routing_key":"","arguments":{},"properties_key":"~"}]}]`,
	})
	rights.Only(t, "describe topic a")
	check(map[string]string{
		"queue-totals?columns=queues,messages_ready": `[{"messages_ready":1,"queues":1}]`,
		"queues?search=sale&columns=name":            `[]`,
		"queues?topic=b":                             `[]`,
		"bindings?columns=source,destination":        `[{"destination":"a","source":""}]`,
		counts:                                       `[]`,
		bindings:                                     `[{"bindings":[]}]`,
	})
}
