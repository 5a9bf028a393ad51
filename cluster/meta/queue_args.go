package meta

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/filter"
)

// argument is one `x-` argument that a queue, a stream or both may be declared with.
type argument struct {
	queue, stream bool
	// policy is true if a policy may set the argument, under its name without `x-`.
	policy bool
	// initial is true if the argument matters only at creation, so that a redeclaration may give another value.
	initial bool
	// ignored is true if the argument is checked and stored, but has no effect.
	ignored bool
	// lenient is true if an invalid value is stored and has no effect, because RabbitMQ does not check the argument.
	lenient bool
	// forwarding is true if a queue that forwards its messages may have the argument.
	forwarding bool
	// The field needs names another argument that this argument requires. The field excludes names an argument that
	// conflicts with it.
	needs, excludes string
	check           func(v any) error
}

// ConsumerTimeout is the argument that limits how long a consumer may leave a message unacknowledged, in milliseconds.
const ConsumerTimeout = "x-consumer-timeout"

// maxMillis bounds TTLs and expiries, as in RabbitMQ: ten years.
const maxMillis = 10 * 365 * 24 * int64(time.Hour/time.Millisecond)

// Limits of arguments.
const (
	maxQueuePartitions = 1000
	maxDelayed         = 10_000_000
	maxRetries         = 1000
	minStreamSegment   = 1 << 20
)

// arguments lists the arguments that Balsa or RabbitMQ checks. Any other argument is stored and has no effect, as in
// RabbitMQ.
var arguments = map[string]argument{
	"x-queue-type": {
		queue: true, stream: true, forwarding: true, check: oneOf("classic", "quorum", "stream"),
	},
	"x-message-ttl":      {queue: true, policy: true, check: intRange(0, maxMillis)},
	"x-expires":          {queue: true, policy: true, check: intRange(1, maxMillis)},
	"x-max-length":       {queue: true, policy: true, check: intRange(0, math.MaxInt64)},
	"x-max-length-bytes": {queue: true, stream: true, policy: true, check: intRange(0, math.MaxInt64)},
	"x-overflow": {
		queue: true, policy: true, check: oneOf("drop-head", "reject-publish", "reject-publish-dlx"),
	},
	"x-dead-letter-exchange": {queue: true, policy: true, forwarding: true, check: text},
	"x-dead-letter-routing-key": {
		queue: true, policy: true, forwarding: true, needs: "x-dead-letter-exchange", check: text,
	},
	"x-dead-letter-strategy": {queue: true, policy: true, check: oneOf("at-most-once", "at-least-once")},
	"x-delivery-limit":       {queue: true, policy: true, check: intRange(math.MinInt32, math.MaxInt32)},
	"x-delayed-retry-type":   {queue: true, policy: true, check: oneOf("disabled", "all", "failed", "returned")},
	"x-delayed-retry-min":    {queue: true, policy: true, check: intRange(0, maxMillis)},
	"x-delayed-retry-max":    {queue: true, policy: true, check: intRange(0, maxMillis)},

	"x-max-priority":           {queue: true, check: intRange(0, math.MaxUint8)},
	"x-delayed":                {queue: true, check: isBool},
	"x-order-by-key":           {queue: true, check: isBool},
	"x-single-active-consumer": {queue: true, check: isBool},
	"x-max-delayed":            {queue: true, policy: true, forwarding: true, check: intRange(1, maxDelayed)},
	"x-retries":                {queue: true, excludes: "x-delivery-limit", check: intRange(0, maxRetries)},
	"x-filter-sql":             {queue: true, excludes: "x-filter-tags", check: compiles(filter.SQL)},
	"x-filter-tags":            {queue: true, check: compiles(filter.Tags)},
	ForwardExchange:            {queue: true, forwarding: true, check: text},
	ForwardKey:                 {queue: true, forwarding: true, needs: ForwardExchange, check: text},
	HalfCheck:                  {queue: true, forwarding: true, needs: ForwardExchange, check: text},
	"x-half-check-after": {
		queue: true, policy: true, forwarding: true, needs: HalfCheck, check: intRange(1, maxMillis),
	},
	"x-half-check-interval": {
		queue: true, policy: true, forwarding: true, needs: HalfCheck, check: intRange(1, maxMillis),
	},
	"x-half-check-limit": {
		queue: true, policy: true, forwarding: true, needs: HalfCheck, check: intRange(1, maxRetries),
	},

	// Queues had these arguments before they had an effect, so a redeclaration need not repeat them.
	Deduplication: {queue: true, policy: true, initial: true, check: isBool},
	CacheTTL:      {queue: true, policy: true, initial: true, check: intRange(1, maxMillis)},
	CacheSize:     {queue: true, policy: true, initial: true, check: intRange(1, MaxCacheSize)},
	"x-cache-persistence": {
		queue: true, policy: true, initial: true, ignored: true, check: oneOf("memory", "disk"),
	},

	"x-partitions": {
		queue: true, stream: true, forwarding: true, check: intRange(1, maxQueuePartitions),
	},
	"x-quorum-initial-group-size":     {queue: true, initial: true, check: intRange(1, HardMaxReplicas)},
	"x-initial-cluster-size":          {stream: true, initial: true, check: intRange(1, HardMaxReplicas)},
	"x-max-age":                       {stream: true, policy: true, check: positiveAge},
	"x-stream-max-segment-size-bytes": {stream: true, policy: true, check: intRange(0, math.MaxInt64)},
	ConsumerTimeout: {
		queue: true, stream: true, policy: true, initial: true, lenient: true, check: intRange(1, math.MaxInt64),
	},
	"x-max-in-memory-length": {
		queue: true, policy: true, initial: true, ignored: true, check: intRange(0, math.MaxInt64),
	},
	"x-max-in-memory-bytes": {
		queue: true, policy: true, initial: true, ignored: true, check: intRange(0, math.MaxInt64),
	},
	"x-queue-leader-locator": {
		queue: true, stream: true, policy: true, initial: true, ignored: true,
		check: oneOf("client-local", "balanced", "random", "least-leaders"),
	},
	"x-queue-master-locator": {
		queue: true, policy: true, initial: true, ignored: true,
		check: oneOf("client-local", "min-masters", "random"),
	},
	"x-queue-mode": {
		queue: true, policy: true, initial: true, ignored: true, check: oneOf("default", "lazy"),
	},
	"x-queue-version": {queue: true, policy: true, initial: true, ignored: true, check: intRange(1, 2)},
}

// ArgumentStays reports whether a redeclaration of a queue must repeat the argument's value.
func ArgumentStays(name string) bool {
	a, ok := arguments[name]
	return ok && !a.initial && name != "x-queue-type"
}

func text(v any) error {
	if s, ok := v.(string); !ok || len(s) > MaxQueueName {
		return fmt.Errorf("a text of up to %d bytes is expected", MaxQueueName)
	}
	return nil
}

func isBool(v any) error {
	if _, ok := v.(bool); !ok {
		return errors.New("expected is true or false")
	}
	return nil
}

func compiles(compile func(string) (*filter.Filter, error)) func(any) error {
	return func(v any) error {
		s, ok := v.(string)
		if !ok {
			return errors.New("a text is expected")
		}
		f, err := compile(s)
		if err != nil {
			return err
		}
		return f.CheckCost()
	}
}

func oneOf(names ...string) func(any) error {
	return func(v any) error {
		if s, ok := v.(string); !ok || !slices.Contains(names, s) {
			return fmt.Errorf("expected is one of %s", strings.Join(names, ", "))
		}
		return nil
	}
}

func intRange(least, most int64) func(any) error {
	return func(v any) error {
		n, ok := v.(int64)
		_, isText := v.(string)
		_, isFloat := v.(float64)
		switch {
		case isText:
			return errors.New("a whole number is expected, but the value is a string")
		case isFloat:
			return errors.New("a whole number is expected, but the value is a floating-point number")
		case !ok:
			return fmt.Errorf("a whole number is expected")
		case n < least:
			return fmt.Errorf("the least is %d", least)
		case n > most:
			return fmt.Errorf("the most is %d", most)
		}
		return nil
	}
}

// positiveAge refuses an age of 0, which looks like "no limit" but would empty a stream.
func positiveAge(v any) error {
	age, err := ageOf(v)
	if err == nil && age == 0 {
		return errors.New("the least is 1s; without it, the age has no limit")
	}
	return err
}

func ageOf(v any) (time.Duration, error) {
	s, _ := v.(string)
	return ParseAge(s)
}

// ParseAge reads an age as RabbitMQ writes it: a number and one of Y, M, D, h, m, s.
func ParseAge(s string) (time.Duration, error) {
	units := map[byte]time.Duration{'Y': 365 * 24 * time.Hour, 'M': 30 * 24 * time.Hour, 'D': 24 * time.Hour, 'h': time.Hour, 'm': time.Minute, 's': time.Second}
	if s != "" && units[s[len(s)-1]] > 0 {
		unit := units[s[len(s)-1]]
		if n, err := strconv.ParseUint(strings.TrimSpace(s[:len(s)-1]), 10, 62); err == nil && int64(n) <= int64(math.MaxInt64/unit) {
			return time.Duration(n) * unit, nil
		}
	}
	return 0, fmt.Errorf("expected is a number with one of the units Y, M, D, h, m, s, such as 7D")
}

// Check validates a declaration before it is proposed. Errors are of type *Error. Declarations in the metadata log are
// never validated again, so the rules may change between versions.
func (q *Queue) Check() error {
	kind := "queue"
	if q.Stream {
		kind = "stream"
	}
	invalid := func(arg, format string, args ...any) error {
		return refuse(kerr.InvalidConfig, "invalid arg '%.100s' for %s '%s' in vhost '%s': %s", arg, kind, q.Name, q.VHost, fmt.Sprintf(format, args...))
	}
	if q.Stream && (!q.Durable || q.Exclusive || q.AutoDelete) {
		return invalid("x-queue-type", "a stream is durable, not exclusive and not deleted automatically")
	}
	for _, name := range slices.Sorted(maps.Keys(q.Arguments)) {
		a, known := arguments[name]
		switch {
		case !known || a.lenient:
			continue
		case q.Stream && !a.stream || !q.Stream && !a.queue:
			return invalid(name, "a %s does not have it", kind)
		}
		if err := a.check(q.Arguments[name]); err != nil {
			return invalid(name, "%.100s is not possible, %v", fmt.Sprint(q.Arguments[name]), err)
		}
	}
	if t := q.Arguments["x-queue-type"]; t != nil && (t == "stream") != q.Stream {
		return invalid("x-queue-type", "it belongs into the setting %s", StreamConfig)
	}
	if name, err := q.checkCombination(); err != nil {
		return invalid(name, "%v", err)
	}
	return nil
}

// CheckDeclared validates the queue or stream declaration in the settings of a new topic, if there is one.
func CheckDeclared(topic string, configs map[string]string) error {
	q, err := ParseQueue(topic, configs)
	if q == nil {
		return err
	}
	if err := q.Check(); err != nil {
		return err
	}
	return CheckQueueTopic(configs)
}

// CheckQueueTopic checks the topic settings that a queue requires. It accepts any plain topic.
func CheckQueueTopic(configs map[string]string) error {
	if _, ok := configs[QueueConfig]; !ok {
		return nil
	}
	for _, c := range []struct{ name, value, why string }{
		{"message.timestamp.type", "LogAppendTime", "messages expire by the time of their arrival"},
		{"cleanup.policy", "delete", "compaction would take messages that nobody has read"},
	} {
		if strings.TrimSpace(configs[c.name]) != c.value {
			return refuse(kerr.InvalidConfig, "the topic of a queue has %s=%s: %s", c.name, c.value, c.why)
		}
	}
	return nil
}
