package messaging

import (
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Status is the outcome of a call.
type Status struct {
	Code    Code   `protobuf:"varint,1,opt,name=code,proto3"`
	Message string `protobuf:"bytes,2,opt,name=message,proto3"`
}

// Resource names a topic or a group. Like RocketMQ, Balsa ignores the namespace.
type Resource struct {
	ResourceNamespace string `protobuf:"bytes,1,opt,name=resource_namespace,proto3"`
	Name              string `protobuf:"bytes,2,opt,name=name,proto3"`
}

// Filter selects messages.
type Filter struct {
	Type       FilterType `protobuf:"varint,1,opt,name=type,proto3"`
	Expression string     `protobuf:"bytes,2,opt,name=expression,proto3"`
}

// Address is a host with a port.
type Address struct {
	Host string `protobuf:"bytes,1,opt,name=host,proto3"`
	Port int32  `protobuf:"varint,2,opt,name=port,proto3"`
}

// Endpoints are the addresses of a server, of which a client uses any.
type Endpoints struct {
	Scheme    int32      `protobuf:"varint,1,opt,name=scheme,proto3"`
	Addresses []*Address `protobuf:"bytes,2,rep,name=addresses,proto3"`
}

// Broker is where a client reaches a queue.
type Broker struct {
	Name      string     `protobuf:"bytes,1,opt,name=name,proto3"`
	ID        int32      `protobuf:"varint,2,opt,name=id,proto3"`
	Endpoints *Endpoints `protobuf:"bytes,3,opt,name=endpoints,proto3"`
}

// Queue is a partition, or all partitions if its ID is -1.
type Queue struct {
	Topic              *Resource     `protobuf:"bytes,1,opt,name=topic,proto3"`
	ID                 int32         `protobuf:"varint,2,opt,name=id,proto3"`
	Permission         Permission    `protobuf:"varint,3,opt,name=permission,proto3"`
	Broker             *Broker       `protobuf:"bytes,4,opt,name=broker,proto3"`
	AcceptMessageTypes []MessageType `protobuf:"varint,5,rep,packed,name=accept_message_types,proto3"`
}

// Assignment is a queue from which a push consumer receives.
type Assignment struct {
	MessageQueue *Queue `protobuf:"bytes,1,opt,name=message_queue,proto3"`
}

// Digest is the checksum of a body, as text.
type Digest struct {
	Type     DigestType `protobuf:"varint,1,opt,name=type,proto3"`
	Checksum string     `protobuf:"bytes,2,opt,name=checksum,proto3"`
}

// Origin says where a dead letter has come from.
type Origin struct {
	Topic     string `protobuf:"bytes,1,opt,name=topic,proto3"`
	MessageID string `protobuf:"bytes,2,opt,name=message_id,proto3"`
}

// Property is an entry of a map of texts.
type Property struct {
	Key   string `protobuf:"bytes,1,opt,name=key,proto3"`
	Value string `protobuf:"bytes,2,opt,name=value,proto3"`
}

// System has the properties of a message that RocketMQ defines.
type System struct {
	Tag               string                 `protobuf:"bytes,1,opt,name=tag,proto3"`
	Keys              []string               `protobuf:"bytes,2,rep,name=keys,proto3"`
	MessageID         string                 `protobuf:"bytes,3,opt,name=message_id,proto3"`
	BodyDigest        *Digest                `protobuf:"bytes,4,opt,name=body_digest,proto3"`
	BodyEncoding      Encoding               `protobuf:"varint,5,opt,name=body_encoding,proto3"`
	MessageType       MessageType            `protobuf:"varint,6,opt,name=message_type,proto3"`
	BornTimestamp     *timestamppb.Timestamp `protobuf:"bytes,7,opt,name=born_timestamp,proto3"`
	BornHost          string                 `protobuf:"bytes,8,opt,name=born_host,proto3"`
	StoreTimestamp    *timestamppb.Timestamp `protobuf:"bytes,9,opt,name=store_timestamp,proto3"`
	StoreHost         string                 `protobuf:"bytes,10,opt,name=store_host,proto3"`
	DeliveryTimestamp *timestamppb.Timestamp `protobuf:"bytes,11,opt,name=delivery_timestamp,proto3"`
	ReceiptHandle     string                 `protobuf:"bytes,12,opt,name=receipt_handle,proto3"`
	QueueID           int32                  `protobuf:"varint,13,opt,name=queue_id,proto3"`
	QueueOffset       *int64                 `protobuf:"varint,14,opt,name=queue_offset"`
	DeliveryAttempt   int32                  `protobuf:"varint,16,opt,name=delivery_attempt,proto3"`
	MessageGroup      string                 `protobuf:"bytes,17,opt,name=message_group,proto3"`
	TraceContext      string                 `protobuf:"bytes,18,opt,name=trace_context,proto3"`
	FirstCheck        *durationpb.Duration   `protobuf:"bytes,19,opt,name=first_check,proto3"`
	DeadLetterQueue   *Origin                `protobuf:"bytes,20,opt,name=dead_letter_queue,proto3"`
	LiteTopic         string                 `protobuf:"bytes,21,opt,name=lite_topic,proto3"`
	Priority          *int32                 `protobuf:"varint,22,opt,name=priority"`
}

// Message is a message that is sent or received.
type Message struct {
	Topic            *Resource   `protobuf:"bytes,1,opt,name=topic,proto3"`
	UserProperties   []*Property `protobuf:"bytes,2,rep,name=user_properties,proto3"`
	SystemProperties *System     `protobuf:"bytes,3,opt,name=system_properties,proto3"`
	Body             []byte      `protobuf:"bytes,4,opt,name=body,proto3"`
}

// ExponentialBackoff describes delays that grow by a factor.
type ExponentialBackoff struct {
	Initial    *durationpb.Duration `protobuf:"bytes,1,opt,name=initial,proto3"`
	Max        *durationpb.Duration `protobuf:"bytes,2,opt,name=max,proto3"`
	Multiplier float32              `protobuf:"fixed32,3,opt,name=multiplier,proto3"`
}

// CustomizedBackoff lists delays.
type CustomizedBackoff struct {
	Next []*durationpb.Duration `protobuf:"bytes,1,rep,name=next,proto3"`
}

// RetryPolicy has one of the two kinds of delays.
type RetryPolicy struct {
	MaxAttempts        int32               `protobuf:"varint,1,opt,name=max_attempts,proto3"`
	ExponentialBackoff *ExponentialBackoff `protobuf:"bytes,2,opt,name=exponential_backoff,proto3"`
	CustomizedBackoff  *CustomizedBackoff  `protobuf:"bytes,3,opt,name=customized_backoff,proto3"`
}

// Publishing has the settings of a producer.
type Publishing struct {
	Topics              []*Resource `protobuf:"bytes,1,rep,name=topics,proto3"`
	MaxBodySize         int32       `protobuf:"varint,2,opt,name=max_body_size,proto3"`
	ValidateMessageType bool        `protobuf:"varint,3,opt,name=validate_message_type,proto3"`
}

// SubscriptionEntry is what a consumer reads from one topic.
type SubscriptionEntry struct {
	Topic      *Resource `protobuf:"bytes,1,opt,name=topic,proto3"`
	Expression *Filter   `protobuf:"bytes,2,opt,name=expression,proto3"`
}

// Subscription has the settings of a consumer.
type Subscription struct {
	Group              *Resource            `protobuf:"bytes,1,opt,name=group,proto3"`
	Subscriptions      []*SubscriptionEntry `protobuf:"bytes,2,rep,name=subscriptions,proto3"`
	Fifo               *bool                `protobuf:"varint,3,opt,name=fifo"`
	ReceiveBatchSize   int32                `protobuf:"varint,4,opt,name=receive_batch_size,proto3"`
	LongPollingTimeout *durationpb.Duration `protobuf:"bytes,5,opt,name=long_polling_timeout,proto3"`
}

// Metric tells a client whether to export its metrics.
type Metric struct {
	On bool `protobuf:"varint,1,opt,name=on,proto3"`
}

// Settings are sent by a client, and completed by the server. They have either Publishing or Subscription.
type Settings struct {
	ClientType     ClientType           `protobuf:"varint,1,opt,name=client_type,proto3"`
	AccessPoint    *Endpoints           `protobuf:"bytes,2,opt,name=access_point,proto3"`
	BackoffPolicy  *RetryPolicy         `protobuf:"bytes,3,opt,name=backoff_policy,proto3"`
	RequestTimeout *durationpb.Duration `protobuf:"bytes,4,opt,name=request_timeout,proto3"`
	Publishing     *Publishing          `protobuf:"bytes,5,opt,name=publishing,proto3"`
	Subscription   *Subscription        `protobuf:"bytes,6,opt,name=subscription,proto3"`
	Metric         *Metric              `protobuf:"bytes,8,opt,name=metric,proto3"`
}

// Check asks a producer for the decision about a half message.
type Check struct {
	Message       *Message `protobuf:"bytes,1,opt,name=message,proto3"`
	TransactionID string   `protobuf:"bytes,2,opt,name=transaction_id,proto3"`
}

// SendResult is the outcome for one message.
type SendResult struct {
	Status        *Status `protobuf:"bytes,1,opt,name=status,proto3"`
	MessageID     string  `protobuf:"bytes,2,opt,name=message_id,proto3"`
	TransactionID string  `protobuf:"bytes,3,opt,name=transaction_id,proto3"`
	Offset        int64   `protobuf:"varint,4,opt,name=offset,proto3"`
	RecallHandle  string  `protobuf:"bytes,5,opt,name=recall_handle,proto3"`
}

// AckEntry names a delivery.
type AckEntry struct {
	MessageID     string `protobuf:"bytes,1,opt,name=message_id,proto3"`
	ReceiptHandle string `protobuf:"bytes,2,opt,name=receipt_handle,proto3"`
}

// AckResult is the outcome for one AckEntry.
type AckResult struct {
	MessageID     string  `protobuf:"bytes,1,opt,name=message_id,proto3"`
	ReceiptHandle string  `protobuf:"bytes,2,opt,name=receipt_handle,proto3"`
	Status        *Status `protobuf:"bytes,3,opt,name=status,proto3"`
}
