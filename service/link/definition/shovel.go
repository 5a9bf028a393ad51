package definition

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// The protocols of a shovel's ends.
const (
	AMQP091       = "amqp091"
	AMQP10        = "amqp10"
	localProtocol = "local" // means AMQP091 with a local URI
)

// The values of Shovel.DeleteAfter that are no counts.
const (
	Never       = -1
	QueueLength = -2
)

const (
	// defaultPrefetch is higher than RabbitMQ's, because it limits the rate over a distance.
	defaultPrefetch = 4000
	maxCount        = 1 << 53
)

// Shovel moves messages from a source to a destination.
type Shovel struct {
	From           Source
	To             Destination
	ReconnectDelay time.Duration
	// DeleteAfter is the number of messages after which the shovel is deleted, or Never or QueueLength.
	DeleteAfter int64
}

// End is what a source and a destination have in common. With AMQP 1.0, it has an address instead of a queue.
type End struct {
	URIs           []*URI
	Protocol       string
	Address, Queue string
	// QueueArguments are those with which a missing queue is declared, unless it must be Predeclared.
	QueueArguments wire.Table
	Predeclared    bool
	// Exchange and Key are nil if they are not given. A destination then keeps those of each message.
	Exchange, Key *string
}

// Source is the end from which a link consumes.
type Source struct {
	End
	Prefetch          int
	ConsumerTag       string
	ConsumerArguments wire.Table
}

// Destination is the end to which a link publishes.
type Destination struct {
	End
	ForwardHeaders, TimestampHeader bool
	// DropUnroutable lets an exchange drop the messages for which it has no binding.
	DropUnroutable bool
	// Properties replace those of each message. An empty value removes the property.
	Properties map[wire.Property][]byte
	// These fields are added to each message of AMQP 1.0.
	Properties10, ApplicationProperties, Annotations wire.Table
}

func readShovel(o object) *Shovel {
	s := &Shovel{From: readSource(o), To: readDestination(o), ReconnectDelay: o.reconnectDelay()}
	s.DeleteAfter = readDeleteAfter(o)
	o.flag("internal") // RabbitMQ marks its own shovels with these keys.
	o.get("internal_owner")
	o.end()

	from, to := &s.From, &s.To
	switch {
	case s.DeleteAfter == QueueLength && from.Queue == "":
		o.fail("src-delete-after can be queue-length only with src-queue")
	case from.Protocol == AMQP10 && to.Protocol == AMQP091 && to.Queue == "" && to.Exchange == nil:
		o.fail("messages of AMQP 1.0 have no exchange, so dest-queue or dest-exchange is needed")
	case isLoop(from, to):
		o.fail("the destination leads back to the source")
	}

	// Subscribers of an exchange get copies, so nothing is lost if they have no binding.
	if _, given := o.get("dest-drop-unroutable"); given == nil {
		to.DropUnroutable = from.Exchange != nil && to.Queue == ""
	}
	return s
}

// readEnd reads the keys that begin with a prefix, and that both ends have.
func readEnd(o object, prefix string) End {
	protocol := o.choice(prefix+"protocol", AMQP091, AMQP10, localProtocol)
	e := End{URIs: o.uris(prefix+"uri", protocol == localProtocol), Protocol: AMQP091}
	e.Predeclared = o.flag(prefix + "predeclared")
	if protocol == AMQP10 {
		e.Protocol = AMQP10
		if e.Address = o.text(prefix + "address"); e.Address == "" {
			o.fail("%saddress is missing", prefix)
		}
		return e
	}

	e.Queue, e.QueueArguments = o.text(prefix+"queue"), o.table(prefix+"queue-args")
	e.Exchange, e.Key = o.optionalText(prefix+"exchange"), o.optionalText(prefix+"exchange-key")
	if e.Queue == "" {
		return e
	}

	// Tools write empty texts for the keys that they do not use.
	if e.Exchange != nil && *e.Exchange != "" {
		o.fail("%[1]squeue and %[1]sexchange exclude each other", prefix)
	}
	e.Exchange, e.Key = nil, nil
	return e
}

func readSource(o object) Source {
	s := Source{End: readEnd(o, "src-"), ConsumerTag: o.text("src-consumer-name")}
	s.Prefetch = cmp.Or(int(o.number(math.MaxUint16, "src-prefetch-count", "prefetch-count")), defaultPrefetch)
	if s.Protocol == AMQP10 {
		return s
	}

	s.ConsumerArguments = o.table("src-consumer-args")
	if o.flag("src-add-deduplication-header") {
		s.ConsumerArguments = wire.Table{options.AddIDs: true}
		maps.Copy(s.ConsumerArguments, o.table("src-consumer-args"))
	}
	switch {
	case s.Queue == "" && (s.Exchange == nil || *s.Exchange == ""):
		o.fail("src-queue or src-exchange is missing")
	case s.ConsumerArguments["x-stream-offset"] != nil || s.QueueArguments["x-queue-type"] == "stream":
		o.fail("%s", NoStreams)
	}
	return s
}

// NoStreams is the reason for refusing a stream as a source.
const NoStreams = "a stream cannot be the source of a link, which would lose its position whenever it reconnects"

func readDestination(o object) Destination {
	d := Destination{
		End:             readEnd(o, "dest-"),
		ForwardHeaders:  o.flag("dest-add-forward-headers", "add-forward-headers"),
		TimestampHeader: o.flag("dest-add-timestamp-header", "add-timestamp-header"),
	}
	if d.Protocol == AMQP10 {
		d.Properties10 = o.table("dest-properties")
		d.ApplicationProperties = simpleValues(o, "dest-application-properties")
		d.Annotations = simpleValues(o, "dest-message-annotations")
		return d
	}

	if d.DropUnroutable = o.flag("dest-drop-unroutable"); d.DropUnroutable && d.Queue != "" {
		o.fail("dest-drop-unroutable does not apply to dest-queue")
	}
	if _, properties := o.get("dest-publish-properties", "publish-properties"); properties != nil {
		d.Properties = readProperties(o.object(properties))
	}
	return d
}

// simpleValues reads a table that has no nested values.
func simpleValues(o object, key string) wire.Table {
	t := o.table(key)
	for name, value := range t {
		switch value.(type) {
		case []any, wire.Table:
			o.fail("%s: the value of %.100q must be a text, a number, true or false", key, name)
		}
	}
	return t
}

var textProperties = map[string]wire.Property{
	"content_type": wire.ContentType, "content_encoding": wire.ContentEncoding, "correlation_id": wire.CorrelationID,
	"reply_to": wire.ReplyTo, "expiration": wire.Expiration, "message_id": wire.MessageID, "type": wire.Type,
	"user_id": wire.UserID, "app_id": wire.AppID,
}

// readProperties returns the encoded properties that a shovel sets.
func readProperties(o object) map[wire.Property][]byte {
	encoded := map[wire.Property][]byte{}
	for name, property := range textProperties {
		if text := o.optionalText(name); text != nil {
			encoded[property] = []byte(*text)
		}
	}
	octets := map[string]wire.Property{"delivery_mode": wire.DeliveryMode, "priority": wire.Priority}
	for name, property := range octets {
		if o.values[name] != nil {
			encoded[property] = []byte{byte(o.number(math.MaxUint8, name))}
		}
	}
	if o.values["timestamp"] != nil {
		encoded[wire.Timestamp] = binary.BigEndian.AppendUint64(nil, uint64(o.number(maxCount, "timestamp")))
	}
	o.text("cluster_id") // AMQP 0-9-1 has retired it.
	o.end()
	return encoded
}

func readDeleteAfter(o object) int64 {
	key, value := o.get("src-delete-after", "delete-after")
	switch value {
	case nil, "never":
		return Never
	case "queue-length":
		return QueueLength
	}
	return o.number(maxCount, key)
}

// isLoop reports whether a shovel would certainly receive its own messages again.
func isLoop(from *Source, to *Destination) bool {
	together := func(u *URI) bool { return slices.ContainsFunc(to.URIs, u.SamePlace) }
	if !slices.ContainsFunc(from.URIs, together) {
		return false
	}

	keepsKey := to.Key == nil || (from.Key != nil && *from.Key == *to.Key)
	switch {
	case to.Protocol == AMQP10:
		return to.Address == from.Address
	case to.Queue != "":
		return to.Queue == from.Queue
	case to.Exchange == nil:
		return keepsKey
	}
	return from.Exchange != nil && *from.Exchange == *to.Exchange && keepsKey
}
