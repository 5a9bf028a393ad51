package messaging

// Code is the outcome of a call. Its first three digits follow HTTP.
type Code int32

// The codes that Balsa sends.
const (
	OK                      Code = 20000
	MultipleResults         Code = 30000
	BadRequest              Code = 40000
	IllegalAccessPoint      Code = 40001
	IllegalTopic            Code = 40002
	IllegalConsumerGroup    Code = 40003
	IllegalMessageTag       Code = 40004
	IllegalMessageKey       Code = 40005
	IllegalMessageGroup     Code = 40006
	IllegalPropertyKey      Code = 40007
	InvalidTransactionID    Code = 40008
	IllegalMessageID        Code = 40009
	IllegalFilterExpression Code = 40010
	IllegalInvisibleTime    Code = 40011
	IllegalDeliveryTime     Code = 40012
	InvalidReceiptHandle    Code = 40013
	ConflictWithType        Code = 40014
	UnrecognizedClientType  Code = 40015
	MessageCorrupted        Code = 40016
	ClientIDRequired        Code = 40017
	Unauthorized            Code = 40100
	Forbidden               Code = 40300
	MessageNotFound         Code = 40401
	TopicNotFound           Code = 40402
	PayloadTooLarge         Code = 41300
	BodyTooLarge            Code = 41301
	BodyEmpty               Code = 41302
	TooManyRequests         Code = 42900
	PropertiesTooLarge      Code = 43101
	InternalServerError     Code = 50001
	NotImplemented          Code = 50100
	Unsupported             Code = 50500
)

// MessageType says how a message is delivered.
type MessageType int32

// The types of messages. Balsa does not support those with higher numbers.
const (
	Normal MessageType = iota + 1
	FIFO
	Delayed
	Transactional
)

// ClientType is the role of a client.
type ClientType int32

// The types of clients. Balsa does not support those with higher numbers.
const (
	Producer ClientType = iota + 1
	PushConsumer
	SimpleConsumer
)

// FilterType is the language of a filter.
type FilterType int32

// The languages of filters.
const (
	FilterTag FilterType = iota + 1
	FilterSQL
)

// Resolution is the decision about a half message. With 0, the producer does not know it yet.
type Resolution int32

// The decisions.
const (
	Commit Resolution = iota + 1
	Rollback
)

// DigestType is the algorithm of a checksum.
type DigestType int32

// The algorithms that Balsa uses.
const (
	CRC32 DigestType = iota + 1
	MD5
)

// Encoding says whether a body is compressed.
type Encoding int32

// The encodings of bodies.
const (
	Identity Encoding = iota + 1
	Gzip
)

// Permission says what a queue may be used for.
type Permission int32

// The permissions of queues.
const (
	NoAccess Permission = iota + 1
	ReadOnly
	WriteOnly
	ReadWrite
)
