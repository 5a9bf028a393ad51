package router

import (
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

func TestInvalidKeysRefuseAPublisherButNoDeadLetter(t *testing.T) {
	w := newWorld(t)
	w.bind("amq.topic", "all", "#", nil)
	w.bind("amq.topic", "copy", "copy", nil)
	for what, c := range map[string]struct {
		cc      any
		targets int
	}{
		"a string":       {"boss@example.test", 1},
		"null":           {nil, 1},
		"a number in it": {[]any{int32(1), "copy"}, 2},
		"a long key":     {[]any{strings.Repeat("a", 256), "copy"}, 2},
		"too many words": {slices.Repeat([]any{strings.Repeat(".", 255)}, maxKeyWords/256+1), 1},
	} {
		m := &message.Message{Exchange: "amq.topic", RoutingKey: "k", Properties: properties(fieldtable.Table{"CC": c.cc})}
		if _, err := Route(w.img, "/", m, nil); err == nil {
			t.Errorf("%s: a publisher is not refused", what)
		}
		if to, err := RouteLetter(w.img, "/", m, nil); err != nil || len(to) != c.targets {
			t.Errorf("%s: a dead letter has %d targets, want %d; %v", what, len(to), c.targets, err)
		}
	}
}

func TestFilterRunsOnceForManyKeys(t *testing.T) {
	w := newWorld(t)
	w.bind("amq.topic", "q", "#", fieldtable.Table{SQLArgument: "a = 1"})
	reads := 0
	r := run{img: w.img, m: &message.Message{}, more: []string{"a", "b", "b"}, get: func(string) filter.Value { reads++; return filter.Int(1) }}
	r.through("amq.topic", w.img.Exchange("/", "amq.topic"))
	if reads != 1 || len(r.targets) != 1 {
		t.Errorf("the filter ran %d times, and there are %d targets", reads, len(r.targets))
	}
}

func TestExpensiveFilterIsRefusedButRoutesOnceStored(t *testing.T) {
	arguments := fieldtable.Table{SQLArgument: strings.Repeat("a = 2 OR ", filter.MaxCost) + "a = 1"}
	if err := CheckBinding("fanout", arguments); err == nil || !strings.Contains(err.Error(), "too expensive") {
		t.Errorf("the binding is checked with %v", err)
	}
	w := newWorld(t)
	w.bind("amq.fanout", "q", "", arguments)
	for value, want := range map[string]string{"1": "q", "3": ""} {
		if got := w.route("amq.fanout", "", fieldtable.Table{"a": value}); got != want {
			t.Errorf("a = %s goes to %q, want %q", value, got, want)
		}
	}
}
