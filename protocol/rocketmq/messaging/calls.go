package messaging

import (
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Service starts the path of every call. The name of the method follows.
const Service = "/apache.rocketmq.v2.MessagingService/"

// StatusResponse is the response to a call that has no other result. Most other responses begin like it.
type StatusResponse struct {
	message
	Status *Status `protobuf:"bytes,1,opt,name=status,proto3"`
}

// QueryRouteRequest asks for the queues of a topic.
type QueryRouteRequest struct {
	message
	Topic     *Resource  `protobuf:"bytes,1,opt,name=topic,proto3"`
	Endpoints *Endpoints `protobuf:"bytes,2,opt,name=endpoints,proto3"`
}

// QueryRouteResponse lists them.
type QueryRouteResponse struct {
	message
	Status        *Status  `protobuf:"bytes,1,opt,name=status,proto3"`
	MessageQueues []*Queue `protobuf:"bytes,2,rep,name=message_queues,proto3"`
}

// QueryAssignmentRequest asks for the queues of a push consumer.
type QueryAssignmentRequest struct {
	message
	Topic     *Resource  `protobuf:"bytes,1,opt,name=topic,proto3"`
	Group     *Resource  `protobuf:"bytes,2,opt,name=group,proto3"`
	Endpoints *Endpoints `protobuf:"bytes,3,opt,name=endpoints,proto3"`
}

// QueryAssignmentResponse lists them.
type QueryAssignmentResponse struct {
	message
	Status      *Status       `protobuf:"bytes,1,opt,name=status,proto3"`
	Assignments []*Assignment `protobuf:"bytes,2,rep,name=assignments,proto3"`
}

// HeartbeatRequest shows that a client is alive.
type HeartbeatRequest struct {
	message
	Group      *Resource  `protobuf:"bytes,1,opt,name=group,proto3"`
	ClientType ClientType `protobuf:"varint,2,opt,name=client_type,proto3"`
}

// NotifyClientTerminationRequest announces that a client stops.
type NotifyClientTerminationRequest struct {
	message
	Group *Resource `protobuf:"bytes,1,opt,name=group,proto3"`
}

// SendMessageRequest has messages for one topic.
type SendMessageRequest struct {
	message
	Messages []*Message `protobuf:"bytes,1,rep,name=messages,proto3"`
}

// SendMessageResponse has one entry for each message.
type SendMessageResponse struct {
	message
	Status  *Status       `protobuf:"bytes,1,opt,name=status,proto3"`
	Entries []*SendResult `protobuf:"bytes,2,rep,name=entries,proto3"`
}

// RecallMessageRequest cancels a delayed message.
type RecallMessageRequest struct {
	message
	Topic        *Resource `protobuf:"bytes,1,opt,name=topic,proto3"`
	RecallHandle string    `protobuf:"bytes,2,opt,name=recall_handle,proto3"`
}

// RecallMessageResponse names that message.
type RecallMessageResponse struct {
	message
	Status    *Status `protobuf:"bytes,1,opt,name=status,proto3"`
	MessageID string  `protobuf:"bytes,2,opt,name=message_id,proto3"`
}

// EndTransactionRequest is the decision about a half message.
type EndTransactionRequest struct {
	message
	Topic         *Resource  `protobuf:"bytes,1,opt,name=topic,proto3"`
	MessageID     string     `protobuf:"bytes,2,opt,name=message_id,proto3"`
	TransactionID string     `protobuf:"bytes,3,opt,name=transaction_id,proto3"`
	Resolution    Resolution `protobuf:"varint,4,opt,name=resolution,proto3"`
}

// ReceiveMessageRequest asks for messages.
type ReceiveMessageRequest struct {
	message
	Group              *Resource            `protobuf:"bytes,1,opt,name=group,proto3"`
	MessageQueue       *Queue               `protobuf:"bytes,2,opt,name=message_queue,proto3"`
	FilterExpression   *Filter              `protobuf:"bytes,3,opt,name=filter_expression,proto3"`
	BatchSize          int32                `protobuf:"varint,4,opt,name=batch_size,proto3"`
	InvisibleDuration  *durationpb.Duration `protobuf:"bytes,5,opt,name=invisible_duration,proto3"`
	AutoRenew          bool                 `protobuf:"varint,6,opt,name=auto_renew,proto3"`
	LongPollingTimeout *durationpb.Duration `protobuf:"bytes,7,opt,name=long_polling_timeout,proto3"`
	AttemptID          string               `protobuf:"bytes,8,opt,name=attempt_id,proto3"`
}

// ReceiveMessageResponse is one part of the response. It has only one of the fields, and not always the status.
type ReceiveMessageResponse struct {
	message
	Status            *Status                `protobuf:"bytes,1,opt,name=status,proto3"`
	Message           *Message               `protobuf:"bytes,2,opt,name=message,proto3"`
	DeliveryTimestamp *timestamppb.Timestamp `protobuf:"bytes,3,opt,name=delivery_timestamp,proto3"`
}

// AckMessageRequest settles deliveries.
type AckMessageRequest struct {
	message
	Group   *Resource   `protobuf:"bytes,1,opt,name=group,proto3"`
	Topic   *Resource   `protobuf:"bytes,2,opt,name=topic,proto3"`
	Entries []*AckEntry `protobuf:"bytes,3,rep,name=entries,proto3"`
}

// AckMessageResponse has one entry for each delivery.
type AckMessageResponse struct {
	message
	Status  *Status      `protobuf:"bytes,1,opt,name=status,proto3"`
	Entries []*AckResult `protobuf:"bytes,2,rep,name=entries,proto3"`
}

// ChangeInvisibleDurationRequest sets when a message becomes visible again.
type ChangeInvisibleDurationRequest struct {
	message
	Group             *Resource            `protobuf:"bytes,1,opt,name=group,proto3"`
	Topic             *Resource            `protobuf:"bytes,2,opt,name=topic,proto3"`
	ReceiptHandle     string               `protobuf:"bytes,3,opt,name=receipt_handle,proto3"`
	InvisibleDuration *durationpb.Duration `protobuf:"bytes,4,opt,name=invisible_duration,proto3"`
}

// ChangeInvisibleDurationResponse has the handle for further requests.
type ChangeInvisibleDurationResponse struct {
	message
	Status        *Status `protobuf:"bytes,1,opt,name=status,proto3"`
	ReceiptHandle string  `protobuf:"bytes,2,opt,name=receipt_handle,proto3"`
}

// ForwardMessageToDeadLetterQueueRequest gives up on a message.
type ForwardMessageToDeadLetterQueueRequest struct {
	message
	Group         *Resource `protobuf:"bytes,1,opt,name=group,proto3"`
	Topic         *Resource `protobuf:"bytes,2,opt,name=topic,proto3"`
	ReceiptHandle string    `protobuf:"bytes,3,opt,name=receipt_handle,proto3"`
}

// TelemetryCommand is a part of the stream Telemetry, in either direction.
type TelemetryCommand struct {
	message
	Status   *Status   `protobuf:"bytes,1,opt,name=status,proto3"`
	Settings *Settings `protobuf:"bytes,2,opt,name=settings,proto3"`
	Check    *Check    `protobuf:"bytes,5,opt,name=check,proto3"`
}
