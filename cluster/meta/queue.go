package meta

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
)

// QueuesLevel is the balsa.version at which a cluster may have queues, exchanges, bindings, policies and vhosts.
const QueuesLevel = 5

// NeedsLevel returns an error while balsa.version is below the given level. The argument what names the feature for the
// error message, in the plural.
func (i *Image) NeedsLevel(level int16, what string) error {
	if i.Feature(FeatureBalsa) >= level {
		return nil
	}
	return refuse(kerr.UnsupportedVersion, "%s need balsa.version %d: `balsa feature upgrade` raises it when every broker has this version.", what, level)
}

// Settings of topics that AMQP clients declared. They can be set only when the topic is created.
const (
	QueueConfig  = "balsa.queue"  // the topic is a queue, with delivery state for each message
	StreamConfig = "balsa.stream" // a plain topic that was declared with x-queue-type=stream
)

// DefaultVHost is the virtual host that every cluster has.
const DefaultVHost = "/"

// Limits on the names and the arguments of queues, exchanges and bindings. A name is an AMQP short string.
const (
	MaxQueueName = 255
	MaxArguments = 32 << 10 // bytes, encoded
)

// QueueName names a queue or an exchange.
type QueueName struct{ VHost, Name string }

// Queue is the immutable declaration of a queue or stream. It is stored as JSON in the topic setting balsa.queue or
// balsa.stream.
type Queue struct {
	Name       string `json:"name,omitempty"`  // defaults to the topic's name
	VHost      string `json:"vhost,omitempty"` // defaults to DefaultVHost
	Durable    bool   `json:"durable,omitempty"`
	Exclusive  bool   `json:"exclusive,omitempty"`
	AutoDelete bool   `json:"auto-delete,omitempty"`
	// Owner is the connection that owns an exclusive queue. Broker and Run identify the broker process on which an
	// exclusive or non-durable queue was declared. The queue is deleted when that process ends.
	Owner  string `json:"owner,omitempty"`
	Broker int32  `json:"broker,omitempty"`
	Run    uint64 `json:"run,omitempty"`
	// InMemory means that the partitions of a temporary queue have no Raft group and no directory. It needs LightLevel.
	InMemory bool `json:"in-memory,omitempty"`
	// BrokerOnly means that only brokers may write to the queue. If such a queue forwards its messages, each message
	// names its own target. It needs RocketMQLevel.
	BrokerOnly bool `json:"broker-only,omitempty"`
	// The values in Arguments have the types string, bool, int64, float64, nil, []any and map[string]any.
	Arguments map[string]any `json:"arguments,omitempty"`
	// Stream is not stored in the JSON. It is true if the setting is balsa.stream.
	Stream bool `json:"-"`
}

// Key is the queue's name with its vhost.
func (q *Queue) Key() QueueName { return QueueName{q.VHost, q.Name} }

// Config returns the topic setting that stores the declaration. Equal queues give equal values.
func (q *Queue) Config() (name, value string) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(q); err != nil { // only for arguments that JSON cannot represent
		return q.configName(), ""
	}
	return q.configName(), strings.TrimSuffix(b.String(), "\n")
}

func (q *Queue) configName() string {
	if q.Stream {
		return StreamConfig
	}
	return QueueConfig
}

// ParseQueue parses the declaration in a topic's settings. It returns nil for a topic that is neither a queue nor a
// declared stream.
func ParseQueue(topic string, configs map[string]string) (*Queue, error) {
	value, isQueue := configs[QueueConfig]
	stream, isStream := configs[StreamConfig]
	q := &Queue{Stream: isStream}
	switch {
	case !isQueue && !isStream:
		return nil, nil
	case isQueue && isStream:
		return nil, refuse(kerr.InvalidConfig, "topic %s has both %s and %s", topic, QueueConfig, StreamConfig)
	case isStream:
		value = stream
	}
	no := func(why string) (*Queue, error) {
		return nil, refuse(kerr.InvalidConfig, "Invalid value %.200s for configuration %s: %s", value, q.configName(), why)
	}
	if len(value) > maxConfigLength || !utf8.ValidString(value) {
		return no("it is too long or no text")
	}
	d := json.NewDecoder(strings.NewReader(value))
	d.DisallowUnknownFields()
	d.UseNumber()
	if err := d.Decode(q); err != nil {
		// The message omits the text of err, because that text may differ between brokers.
		return no("it is no JSON of a queue, such as {\"durable\":true}")
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return no("something follows the JSON")
	}
	vhost, local := SplitQualified(topic)
	if q.Name == "" || q.Name == local { // sharing the string saves memory
		q.Name = local
	}
	if q.VHost == "" {
		q.VHost = vhost
	}
	if vhost != DefaultVHost && q.Key() != (QueueName{vhost, local}) {
		return no("it must have the topic's name and virtual host")
	}
	if len(q.Name) > MaxQueueName || len(q.VHost) > MaxQueueName {
		return no("a name is longer than 255 bytes")
	}
	if len(q.Arguments) == 0 {
		q.Arguments = nil
	}
	for k, v := range q.Arguments {
		plain, ok := plainJSON(v)
		if !ok {
			return no("a number is too large")
		}
		q.Arguments[k] = plain
	}
	if kind, _ := q.Arguments["x-queue-type"].(string); len(q.Arguments) == 1 && onlyType[kind] != nil {
		q.Arguments = onlyType[kind]
	}
	return q, nil
}

// onlyType holds the most common arguments of queues. Sharing them saves a map for each queue.
var onlyType = map[string]map[string]any{"classic": {"x-queue-type": "classic"}, "quorum": {"x-queue-type": "quorum"}}

// plainJSON turns the numbers of decoded JSON into int64, or float64 if they are not whole.
func plainJSON(v any) (any, bool) {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n, true
		}
		f, err := v.Float64()
		return f, err == nil
	case []any:
		for i := range v {
			var ok bool
			if v[i], ok = plainJSON(v[i]); !ok {
				return nil, false
			}
		}
	case map[string]any:
		for k := range v {
			var ok bool
			if v[k], ok = plainJSON(v[k]); !ok {
				return nil, false
			}
		}
	}
	return v, true
}

// Queue returns the topic of a queue or stream by its AMQP name, or nil. A plain topic appears as a stream of the same
// name in the vhost that owns it. Another vhost than the default one also sees the plain topics of the default vhost
// whose names begin with its own name and a dot, unless it has a Wall against them.
func (i *Image) Queue(vhost, name string) *Topic {
	if t := i.DeclaredQueue(QueueName{vhost, name}); t != nil {
		return t
	}
	topic := name
	if vhost != DefaultVHost {
		if t := i.Topic(Qualify(vhost, name)); t != nil {
			return t
		}
		topic = vhost + "." + name
	}
	if t := i.Topic(topic); t != nil && t.isOfDefaultVHost() && !i.isBehindWall(vhost, name) {
		return t
	}
	return nil
}

// Readable is Queue for a client that only reads. It also finds the topics that are shared with the virtual host.
func (i *Image) Readable(vhost, name string) *Topic {
	t := i.Queue(vhost, name)
	if t != nil && t.VHost() == vhost {
		return t
	}
	return cmp.Or(i.SharedTopic(vhost, name), t)
}

// HasLedger reports whether the topic is a queue. AMQP clients see all other topics as streams.
func (t *Topic) HasLedger() bool { return t.Queue != nil && !t.Queue.Stream }

// declare sets the field Queue of a topic that is being created.
func (t *Topic) declare(img *Image) error {
	q, err := ParseQueue(t.Name, t.Configs)
	if q == nil {
		return err
	}
	if err := img.checkQueuesAllowed(q.VHost); err != nil {
		return err
	}
	if err := img.checkDeclarationKeys(t.Configs[q.configName()]); err != nil {
		return err
	}
	if q.InMemory && q.Stream {
		return refuse(kerr.InvalidConfig, "stream '%s' cannot be in memory; only a temporary queue can", q.Name)
	}
	if other := img.DeclaredQueue(q.Key()); other != nil {
		return refuse(kerr.TopicAlreadyExists, "queue '%s' in vhost '%s' already exists: topic %s", q.Name, q.VHost, other.Name)
	}
	if q.VHost != DefaultVHost && cmp.Or(img.Topic(Qualify(q.VHost, q.Name)), img.SharedTopic(q.VHost, q.Name)) != nil {
		return refuse(kerr.TopicAlreadyExists, "vhost '%s' has a topic '%s'", q.VHost, q.Name)
	}
	t.Queue = q
	return nil
}

// checkDeclarationKeys rejects a declaration with a key that needs a higher balsa.version. The key's value does not
// matter, because older brokers reject every key that they do not know.
func (i *Image) checkDeclarationKeys(declaration string) error {
	if i.Feature(FeatureBalsa) >= max(LightLevel, RocketMQLevel) {
		return nil
	}
	var keys struct {
		InMemory   json.RawMessage `json:"in-memory"`
		BrokerOnly json.RawMessage `json:"broker-only"`
	}
	_ = json.Unmarshal([]byte(declaration), &keys) // ParseQueue has accepted it.
	switch {
	case keys.BrokerOnly != nil:
		return i.NeedsLevel(RocketMQLevel, "queues that only brokers write to")
	case keys.InMemory != nil:
		return i.NeedsLevel(LightLevel, "in-memory queues")
	}
	return nil
}

// NoQueues is the error message for a cluster below QueuesLevel.
const NoQueues = "this cluster has no queues yet: upgrade all brokers, then run `balsa feature upgrade`"

// KeepQueue rejects a change of balsa.queue or balsa.stream. The arguments was and next are the topic's old and new
// settings. If replaceAll is set and the new settings omit either key, KeepQueue copies its old value.
func KeepQueue(was, next map[string]string, replaceAll bool) error {
	for _, name := range []string{QueueConfig, StreamConfig} {
		old, had := was[name]
		value, has := next[name]
		if had && !has && replaceAll {
			next[name] = old
		} else if had != has || old != value {
			return refuse(kerr.InvalidConfig, "%s is set when a topic is created, and never changes", name)
		}
	}
	return nil
}
