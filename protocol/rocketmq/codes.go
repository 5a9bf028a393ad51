package rocketmq

// Code is the type of a request, or the outcome in a response.
type Code int32

// Requests of clients.
const (
	SendMessage             Code = 10
	PullMessage             Code = 11
	QueryMessage            Code = 12
	QueryConsumerOffset     Code = 14
	UpdateConsumerOffset    Code = 15
	UpdateAndCreateTopic    Code = 17
	GetBrokerRuntimeInfo    Code = 28
	SearchOffsetByTimestamp Code = 29
	GetMaxOffset            Code = 30
	GetMinOffset            Code = 31
	GetEarliestStoreTime    Code = 32
	ViewMessageByID         Code = 33
	SendHeartbeat           Code = 34
	UnregisterClient        Code = 35
	ConsumerSendBack        Code = 36
	EndTransaction          Code = 37
	GetConsumerList         Code = 38
	LockBatch               Code = 41
	UnlockBatch             Code = 42
	CheckClientConfig       Code = 46
	DeleteKVConfig          Code = 102
	GetRoute                Code = 105
	GetClusterInfo          Code = 106
	UpdateSubscriptionGroup Code = 200
	GetSubscriptionGroups   Code = 201
	GetTopicStats           Code = 202
	GetConsumerConnections  Code = 203
	GetProducerConnections  Code = 204
	GetAllTopics            Code = 206
	DeleteSubscriptionGroup Code = 207
	GetConsumeStats         Code = 208
	DeleteTopicInBroker     Code = 215
	DeleteTopicInNameServer Code = 216
	InvokeResetOffset       Code = 222
	QueryTopicConsumers     Code = 300
	GetConsumerRunningInfo  Code = 307 // also sent by the broker
	SendMessageV2           Code = 310
	SendBatchMessage        Code = 320
	SendReplyMessage        Code = 324
	SendReplyMessageV2      Code = 325
	GetTopicConfig          Code = 351
	LitePullMessage         Code = 361
	RecallMessage           Code = 370
)

// Requests of monitoring tools.
const (
	GetAllTopicConfigs     Code = 21
	GetBrokerConfig        Code = 26
	GetTopicsOfCluster     Code = 224
	GetSystemTopics        Code = 304
	GetBrokerSystemTopics  Code = 305
	ConsumeMessageDirectly Code = 309 // also sent by the broker
	ViewBrokerStats        Code = 315
	GetBrokerConsumeStats  Code = 317
	GetNameServerConfig    Code = 319
	GetAllProducers        Code = 328
	GetSubscriptionGroup   Code = 352
)

// Requests of the broker.
const (
	CheckTransactionState  Code = 39
	NotifyConsumersChanged Code = 40
	ResetConsumerOffset    Code = 220
	PushReplyMessage       Code = 326
)

// Responses. The codes 10 to 12 are missing on purpose: clients treat them as successful sends (rule R1).
const (
	Success                   Code = 0
	SystemError               Code = 1
	RequestNotSupported       Code = 3
	MessageIllegal            Code = 13
	ServiceNotAvailable       Code = 14 // clients repeat a synchronous send
	NoPermission              Code = 16
	TopicNotExist             Code = 17
	PullNotFound              Code = 19 // there are no new messages
	PullRetryImmediately      Code = 20 // there were new messages, but none matched
	PullOffsetMoved           Code = 21 // the offset is out of range
	QueryNotFound             Code = 22
	SubscriptionParseFailed   Code = 23
	SubscriptionNotLatest     Code = 25
	SubscriptionGroupNotExist Code = 26
	ConsumerNotOnline         Code = 206
)

// Bits of the field sysFlag of a pull.
const (
	PullCommits         = 1 // commit the field commitOffset
	PullWaits           = 2 // wait for up to suspendTimeoutMillis
	PullHasSubscription = 4 // filter by the field subscription
	PullHasClassFilter  = 8
)

// Names that have a meaning for clients.
const (
	Cluster      = "DefaultCluster"
	DefaultTopic = "TBW102" // producers use its route for topics that do not exist yet
	ReplyTopic   = Cluster + "_REPLY_TOPIC"
	TraceTopic   = "RMQ_SYS_TRACE_TOPIC"
	Region       = "DefaultRegion"
	RetryPrefix  = "%RETRY%"
	DLQPrefix    = "%DLQ%"
)

// The prefixes of the queues that Balsa keeps for the transactions of a producer group.
const (
	HalfPrefix  = "%HALF%"
	CheckPrefix = "%CHECK%"
)
