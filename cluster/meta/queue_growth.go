package meta

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// GrowthLevel is the balsa.version from which a queue can gain partitions, drop duplicates, be rewound, and be moved
// in from RabbitMQ. Older brokers could not apply the ledger's commands, would not attach their consumers to new
// partitions, and would not run the links of a move.
const GrowthLevel = 24

// The arguments for deduplication. They have the names of RabbitMQ's plugin.
const (
	Deduplication = "x-message-deduplication"
	CacheTTL      = "x-cache-ttl"
	CacheSize     = "x-cache-size"
)

// MaxCacheSize limits CacheSize, because a standby receives all IDs of a partition in each round.
const MaxCacheSize = 1_000_000

// Deduplicates reports whether a topic is a queue that drops duplicates.
func (i *Image) Deduplicates(t *Topic) bool {
	if !t.HasLedger() || t.Queue.Forwards() {
		return false
	}
	on, own := t.Queue.Arguments[Deduplication].(bool)
	if !own {
		on = i.matchOf(t).definition[Deduplication[len("x-"):]] == true
	}
	return on && i.Feature(FeatureBalsa) >= GrowthLevel
}

// OrdersByKey reports whether the queue delivers the messages of a key one at a time. q may be nil.
func (q *Queue) OrdersByKey() bool { return q != nil && q.Arguments["x-order-by-key"] == true }

// Ancestors returns the partitions of a queue that had the keys of partition p before the queue grew. It returns none
// for a partition with which the queue was declared.
//
// A queue whose keys matter grows only to multiples, so every earlier count divides the present one. The result also
// covers the divisors that were skipped. All ancestors are below p, so partitions never wait in a circle.
func (t *Topic) Ancestors(p int32) (list []int32) {
	count, declared := int32(len(t.Partitions)), t.Queue.Partitions()
	for earlier := declared; earlier <= p; earlier += declared {
		if count%earlier == 0 && !slices.Contains(list, p%earlier) {
			list = append(list, p%earlier)
		}
	}
	return list
}

// checkQueueGrowth refuses a number of partitions with which a queue would break one of its promises.
func (i *Image) checkQueueGrowth(t *Topic, count int32) error {
	if err := i.NeedsLevel(GrowthLevel, "New partitions of a queue"); err != nil || t.Mirrored() {
		return err
	}

	q, have, bounds := t.Queue, int32(len(t.Partitions)), i.OperatorValuesOf(t)
	no := func(format string, args ...any) error {
		return refuse(kerr.InvalidPartitions, "queue '%s' cannot have %d partitions: %s", q.Name, count,
			fmt.Sprintf(format, args...))
	}
	switch {
	case count > maxQueuePartitions:
		return no("the limit is %d", maxQueuePartitions)
	case t.Temporary():
		return no("it is temporary, and lives on one broker")
	case q.Half() || q.RefusesClients():
		return no("its messages refer to each other by their positions")
	case q.Arguments["x-single-active-consumer"] == true:
		return no("it has a single active consumer, and each partition would choose its own")
	case bounds["max-length"] != nil || bounds["max-length-bytes"] != nil:
		return no("the length limit of the operator policy '%s' would be divided among them, which can drop messages; "+
			"remove that limit first", i.OperatorPolicyOf(t))
	case count%have != 0 && (q.OrdersByKey() || i.Deduplicates(t)):
		return no("it orders by key or drops duplicates, so the number must be a multiple of %d", have)
	}
	return nil
}
