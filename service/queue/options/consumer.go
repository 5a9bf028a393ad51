package options

import (
	"math"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// AddIDs is the argument with which a consumer of a queue asks for a deduplication ID in each message that has none.
const AddIDs = "x-add-deduplication-header"

// Consumer holds the parsed arguments of a consumer.
type Consumer struct {
	Priority int32 // x-priority; only for queues

	// The other fields are only for streams.
	From      byte   // x-stream-offset, as one of the rpc.From constants
	At        int64  // the offset for FromOffset, or the time for FromTime
	Partition int    // x-partition; -1 for all partitions
	Filter    []byte // the filter arguments, encoded for the leader; empty if there are none
}

// ForQueueConsumer parses the arguments of a consumer of a queue.
func ForQueueConsumer(t *meta.Topic, arguments fieldtable.Table) (c Consumer, err error) {
	priority := arguments["x-priority"]
	if err := CheckConsumable(t, arguments); err != nil || priority == nil {
		return c, err
	}
	n, ok := fieldtable.Integer(priority)
	if !ok || n != int64(int32(n)) {
		return c, refusal.Errorf(refusal.Invalid,
			"invalid arg 'x-priority' for a consumer of queue '%s': a whole number of 32 bits is expected", t.Queue.Name)
	}
	return Consumer{Priority: int32(n)}, nil
}

// ForStreamConsumer parses the arguments of a consumer of a stream.
func ForStreamConsumer(t *meta.Topic, arguments fieldtable.Table) (c Consumer, err error) {
	if c.From, c.At, err = streamOffset(arguments); err != nil {
		return c, err
	}
	if c.Partition, err = streamPartition(arguments, len(t.Partitions)); err != nil {
		return c, err
	}

	// Each partition has its own offsets, so one number for all of them would skip messages. Only 0 skips nothing.
	if c.From == rpc.FromOffset && c.At > 0 && c.Partition < 0 && len(t.Partitions) > 1 {
		return c, refusal.Errorf(refusal.Invalid,
			"offset %d is ambiguous, because the stream has %d partitions: start at a timestamp, or select a "+
				"partition with x-partition (AMQP 1.0: the filter balsa:stream-partition)", c.At, len(t.Partitions))
	}

	c.Filter, err = filterOf(arguments)
	return c, err
}

// CheckConsumable refuses a consumer of a forwarding queue, and a consumer whose filter differs from the queue's. All
// consumers of a queue share its messages, so a message that one of them skipped would either wait forever or be lost
// to the others.
func CheckConsumable(t *meta.Topic, arguments fieldtable.Table) error {
	q := t.Queue
	if q.Forwards() {
		return refusal.Errorf(refusal.Invalid, "queue '%s' forwards its messages, so it takes no consumer", q.Name)
	}
	for _, name := range []string{router.SQLArgument, router.TagsArgument} {
		if asked, ok := arguments[name]; ok && PlainValue(asked) != q.Arguments[name] {
			return refusal.Errorf(refusal.Invalid,
				"queue '%s' does not have this %s: give it to the queue when you declare it, or to its binding", q.Name, name)
		}
	}
	return nil
}

// filterOf validates the filter arguments of a stream consumer, and encodes them for the leader.
func filterOf(arguments fieldtable.Table) ([]byte, error) {
	if !router.Filters(arguments) {
		return nil, nil
	}
	if _, err := router.NewFilter(arguments); err != nil {
		return nil, refusal.Errorf(refusal.Invalid, "%v", err)
	}
	wanted := fieldtable.Table{}
	for _, name := range []string{router.SQLArgument, router.TagsArgument} {
		if v, ok := arguments[name]; ok {
			wanted[name] = v
		}
	}
	return fieldtable.Append(nil, wanted), nil
}

// streamOffset reads the consumer's argument x-stream-offset.
func streamOffset(arguments fieldtable.Table) (where byte, at int64, err error) {
	value := arguments["x-stream-offset"]
	switch v := value.(type) {
	case nil:
		return rpc.FromNext, 0, nil
	case time.Time:
		return rpc.FromTime, v.UnixMilli(), nil
	case string:
		switch v {
		case "first":
			return rpc.FromFirst, 0, nil
		case "last":
			return rpc.FromLast, 0, nil
		case "next":
			return rpc.FromNext, 0, nil
		}
		if age, err := meta.ParseAge(v); err == nil {
			return rpc.FromTime, time.Now().Add(-age).UnixMilli(), nil
		}
	default:
		if n, ok := fieldtable.Integer(v); ok && n >= 0 {
			return rpc.FromOffset, n, nil
		}
	}
	return 0, 0, refusal.Errorf(refusal.Invalid,
		"invalid arg 'x-stream-offset' with value '%v': first, last, next, an offset, a timestamp, or an age such as 1h", value)
}

func streamPartition(arguments fieldtable.Table, count int) (int, error) {
	value, given := arguments["x-partition"]
	if !given {
		return -1, nil
	}
	if n, ok := fieldtable.Integer(value); ok && n >= 0 && n < int64(count) {
		return int(n), nil
	}
	return 0, refusal.Errorf(refusal.Invalid, "invalid arg 'x-partition' with value '%v': the stream has %s",
		value, humanize.Plural(count, "partition"))
}

// NoTimeout is an infinite consumer timeout. Adding the current time to it does not overflow.
const NoTimeout = time.Duration(math.MaxInt64 / 2)

// TimeoutOf reads a value of x-consumer-timeout. It returns 0 for anything but a positive number of milliseconds.
func TimeoutOf(value any) time.Duration {
	ms, _ := fieldtable.Integer(value)
	return time.Duration(min(max(ms, 0), NoTimeout.Milliseconds())) * time.Millisecond
}
