package router

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

func TestMemoGivesTheSameTargetsAsRouting(t *testing.T) {
	w := newWorld(t)
	w.exchange("hash", "x-consistent-hash", fieldtable.Table{"hash-header": "n"})
	w.exchange("filter", "fanout", nil)
	for _, name := range []string{"1", "2", "3"} {
		w.bind("amq.direct", name, name, nil)
		w.bind("amq.headers", name, "", fieldtable.Table{"n": name})
		w.bind("amq.fanout", name, "", fieldtable.Table{"x-record-key": "header:n"})
		w.bind("filter", name, "", fieldtable.Table{"x-filter-sql": "n = " + name})
		w.bind("hash", name, "1", nil)
	}

	random := rand.New(rand.NewPCG(1, 2))
	draw := func() string { return strconv.Itoa(1 + random.IntN(3)) }
	for _, exchange := range []string{"", "amq.direct", "amq.headers", "amq.fanout", "filter", "hash"} {
		for i := range 200 {
			headers := fieldtable.Table{"n": draw()}
			if i%7 == 0 {
				headers["CC"] = []any{draw()}
			}
			if exchange == "amq.direct" && i%10 == 0 {
				w.bind(exchange, fmt.Sprint("late", i), draw(), nil)
			}

			m := &message.Message{Exchange: exchange, RoutingKey: draw(), Properties: properties(headers)}
			want, _ := Route(w.img, "/", m, nil)
			got, err := w.memo.Route(w.img, "/", m, nil)
			if err != nil || len(want) == 0 || !slices.Equal(got, want) {
				t.Fatalf("message %d to %q with %v has the targets %v (%v), want %v",
					i, exchange, headers, got, err, want)
			}
			clear(got) // Callers modify their targets.
		}
	}
}
