package rocketmq

// MessageQueue names a partition.
type MessageQueue struct {
	BrokerName string `json:"brokerName"`
	QueueID    int32  `json:"queueId"`
	Topic      string `json:"topic"`
}

// Heartbeat is the body of SendHeartbeat. It lists all producers and consumers that share the connection.
type Heartbeat struct {
	ClientID  string     `json:"clientID"`
	Producers []Producer `json:"producerDataSet"`
	Consumers []Consumer `json:"consumerDataSet"`
}

// Producer is a client's membership in a producer group.
type Producer struct {
	Group string `json:"groupName"`
}

// Consumer is a client's membership in a consumer group.
type Consumer struct {
	Group         string         `json:"groupName"`
	ConsumeType   Enum           `json:"consumeType"`  // CONSUME_ACTIVELY (pull) or CONSUME_PASSIVELY (push)
	MessageModel  Enum           `json:"messageModel"` // CLUSTERING or BROADCASTING
	From          Enum           `json:"consumeFromWhere"`
	Subscriptions []Subscription `json:"subscriptionDataSet"`
}

// Broadcasts reports whether every member of the group receives every message.
func (c *Consumer) Broadcasts() bool {
	return c.MessageModel == "BROADCASTING" || c.MessageModel == "BroadCasting" || c.MessageModel == "0"
}

// Enum is the name of a Java enum constant. Some clients send the constant's number, which is kept as text.
type Enum string

// UnmarshalJSON implements json.Unmarshaler.
func (e *Enum) UnmarshalJSON(b []byte) error {
	s := scanner{b: append([]byte(nil), b...)}
	value, ok := s.scalar()
	if ok {
		*e = Enum(value)
	}
	if s.bad {
		return malformed("%.40s is not the name of a constant", b)
	}
	return nil
}

// The types of a filter expression. The empty type means ExpressionTag.
const (
	ExpressionTag = "TAG"
	ExpressionSQL = "SQL92"
)

// Subscription is what a consumer reads from one topic.
type Subscription struct {
	Topic      string `json:"topic"`
	Type       string `json:"expressionType"`
	Expression string `json:"subString"`
	// Version grows whenever the client changes the subscription.
	Version Number `json:"subVersion"`
}

// Number is an integer that some clients send in quotes.
type Number int64

// UnmarshalJSON implements json.Unmarshaler.
func (n *Number) UnmarshalJSON(b []byte) error {
	if len(b) >= 2 && b[0] == '"' {
		b = b[1 : len(b)-1]
	}
	return ReadJSON(b, (*int64)(n))
}

// ClientConfig is the body of CheckClientConfig.
type ClientConfig struct {
	Group        string       `json:"group"`
	Subscription Subscription `json:"subscriptionData"`
}

// ConsumerList is the body of the response to GetConsumerList.
type ConsumerList struct {
	ClientIDs []string `json:"consumerIdList"`
}

// Bits of RouteBroker.Perm.
const (
	PermInherit = 1
	PermWrite   = 2
	PermRead    = 4
)

// RouteBroker is one broker name in the route of a topic.
type RouteBroker struct {
	Name, Address           string
	ReadQueues, WriteQueues int
	Perm                    int
}

// Data returns the broker's name and address as routes and the cluster's description list them. The key of the address
// is in quotes if standard is set.
func (b *RouteBroker) Data(standard bool) Object {
	var master any = 0
	if standard {
		master = "0"
	}
	return Object{{"brokerAddrs", Object{{master, b.Address}}}, {"brokerName", b.Name}, {"cluster", Cluster}}
}

// Route returns the body of the response to GetRoute.
func Route(brokers []RouteBroker, standard bool) []byte {
	var addresses, queues []Object
	for _, b := range brokers {
		addresses = append(addresses, b.Data(standard))
		queues = append(queues, Object{
			{"brokerName", b.Name},
			{"perm", b.Perm},
			{"readQueueNums", b.ReadQueues},
			{"topicSysFlag", 0},
			{"writeQueueNums", b.WriteQueues},
		})
	}
	return JSON(Object{{"brokerDatas", addresses}, {"filterServerTable", Object{}}, {"queueDatas", queues}})
}
