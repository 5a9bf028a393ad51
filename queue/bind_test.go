package queue

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/router"
)

// Older versions had no limit for the cost of a filter, and programs repeat their declarations at each start.
func TestStoredExpensiveFilterCanBeDeclaredAgain(t *testing.T) {
	s, ctx := oneBroker(t, meta.BalsaLevel), t.Context()
	arguments := fieldtable.Table{router.SQLArgument: strings.Repeat("a = 2 OR ", filter.MaxCost) + "a = 1"}
	d := Declare{VHost: "/", Name: "old", Durable: true, Arguments: arguments}
	_, err := s.DeclareQueue(ctx, d)
	refused(t, err, refusal.Invalid, "too expensive")
	q := &meta.Queue{VHost: "/", Name: "old", Durable: true, Arguments: PlainTable(arguments)}
	configs := q.TopicConfigs()
	name, value := q.Config()
	configs[name] = value
	succeeds(t, s.change(ctx, meta.CreateTopic{ID: meta.TopicID{1, 2, 3}, Name: "old", Partitions: [][]int32{{1}}, Configs: configs}))
	_, err = s.DeclareQueue(ctx, d)
	succeeds(t, err)

	b := Binding{VHost: "/", Source: "amq.fanout", Target: "old", Arguments: arguments}
	refused(t, s.Bind(ctx, b, ""), refusal.Invalid, "too expensive")
	stored, err := s.binding(b, "")
	succeeds(t, err, s.change(ctx, meta.Bind{Source: meta.QueueName{VHost: "/", Name: b.Source}, Binding: stored}))
	succeeds(t, s.Bind(ctx, b, ""))
	b.Key = "new"
	refused(t, s.Bind(ctx, b, ""), refusal.Invalid, "too expensive")
}
