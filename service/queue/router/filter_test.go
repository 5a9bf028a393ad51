package router

import (
	"strings"
	"testing"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// A binding with a filter takes only messages whose properties fit, at exchanges of every type. What no binding takes goes to the alternate exchange.
func TestBindingFilters(t *testing.T) {
	for _, exchange := range []string{"amq.fanout", "amq.direct", "amq.topic", "amq.headers"} {
		w := newWorld(t)
		w.bind(exchange, "large", "k", fieldtable.Table{SQLArgument: "amount > 100 AND routing_key = 'k'"})
		w.bind(exchange, "urgent", "k", fieldtable.Table{TagsArgument: "urgent || high"})
		w.bind(exchange, "all", "k", nil)
		for _, c := range []struct {
			headers fieldtable.Table
			want    string
		}{
			{nil, "all"},
			{fieldtable.Table{"amount": int32(101)}, "all large"},
			{fieldtable.Table{"amount": "101.5", "TAGS": "high"}, "all large urgent"},
			{fieldtable.Table{"amount": int64(100), "TAGS": "low"}, "all"},
		} {
			if got := w.route(exchange, "k", c.headers); got != c.want {
				t.Errorf("%s, %v: %s, want %s", exchange, c.headers, got, c.want)
			}
		}
	}
	w := newWorld(t)
	w.exchange("x", "fanout", fieldtable.Table{"alternate-exchange": "amq.fanout"})
	w.bind("x", "large", "", fieldtable.Table{SQLArgument: "amount > 100"})
	w.bind("amq.fanout", "rest", "", nil)
	if got := w.route("x", "", fieldtable.Table{"amount": 1}); got != "rest" {
		t.Errorf("what the filter leaves goes to %s", got)
	}
	for _, c := range []struct {
		arguments fieldtable.Table
		want      string
	}{
		{fieldtable.Table{SQLArgument: "amount >"}, "x-filter-sql: at character 9"},
		{fieldtable.Table{SQLArgument: 5}, "a text is expected"},
		{fieldtable.Table{TagsArgument: "a||"}, "x-filter-tags"},
		{fieldtable.Table{SQLArgument: "a", TagsArgument: "b"}, "exclude each other"},
	} {
		if err := CheckBinding("direct", c.arguments); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v", c.arguments, err)
		}
	}
}

// A filter sees headers first, then the message's own properties.
func TestFilteredProperties(t *testing.T) {
	p := wire.Properties{Headers: fieldtable.Table{"type": "header", "n": 1.5}, Type: "own", AppID: "shop", MessageID: "7", Priority: 4}
	m := &message.Message{Exchange: "sales", RoutingKey: "new", Properties: p.Append(nil)}
	f, err := NewFilter(fieldtable.Table{SQLArgument: "type = 'header' AND app_id = 'shop' AND message_id = 7 AND priority >= 4 AND exchange = 'sales' AND n = 1.5 AND reply_to IS NULL"})
	if err != nil || !f.Match(m) {
		t.Error(f, err)
	}
}

func BenchmarkFilter(b *testing.B) {
	f, err := NewFilter(fieldtable.Table{SQLArgument: "region = 'eu' AND amount > 100"})
	if err != nil {
		b.Fatal(err)
	}
	m := &message.Message{Properties: properties(fieldtable.Table{"region": "us", "amount": 5, "trace": "0123456789abcdef0123456789abcdef"})}
	b.ReportAllocs()
	for b.Loop() {
		if f.Match(m) {
			b.Fatal("it matches")
		}
	}
}
