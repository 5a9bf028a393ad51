//go:build integration

package rules

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/service/gateway"
)

// A driver is the client of one front end. Its functions block until the broker answers or the cell ends. They return
// errors, and never fail the test.
type driver struct {
	sender  func(*cell, login, *destination) (sendFunc, error)
	reader  func(*cell, login, source) (receiveFunc, error)
	manager func(*cell, login) (manager, error)
}

var drivers = map[gateway.FrontEnd]driver{
	kafka:    {kafkaSender, kafkaReader, kafkaManager},
	amqp:     {amqpSender, amqpReader, amqpManager},
	amqp10:   {amqp10Sender, amqp10Reader, amqp10Manager},
	rocketMQ: {rocketMQSender, rocketMQReader, rocketMQManager},
	grpc:     {grpcSender, grpcReader, nil},
	zeroMQ:   {zeroMQSender, zeroMQReader, nil},
	httpAPI:  {httpSender, httpReader, httpManager},
}

type (
	// A sendFunc returns nil if the broker confirms that it has stored the message.
	sendFunc func(message) error
	// A receiveFunc waits for the next message.
	receiveFunc func() (delivery, error)
)

// A login is what a client presents. Without a name, AMQP clients use the mechanism EXTERNAL.
type login struct {
	name, password string
	certificate    bool // present the certificate of certificateUser
	anonymous      bool // use the mechanism ANONYMOUS

	certificateFile string // present this certificate instead
}

const certificateUser = "CN=alice"

type message struct {
	body     string
	key      string
	exchange string // AMQP and HTTP can set a key only by publishing to an exchange

	userID  string
	headers []kgo.RecordHeader // how a Kafka client sets userID
}

var (
	allowed   = message{body: "allowed"}
	forbidden = message{body: "forbidden"}
)

func (m message) routingKey(to *destination) string {
	if m.exchange != "" {
		return m.key
	}
	return to.name
}

// A source says what a reader reads, and how.
type source struct {
	*destination
	resumes   bool // start at partition and offset, instead of the beginning
	partition int32
	offset    int64
	failure   failure
}

// allPartitions is the partition of an AMQP reader that names none.
const allPartitions = -1

// A failure is the way in which a reader fails a delivery. A protocol with only one way uses it for all.
type failure int

const (
	rejects    failure = iota + 1 // reports a failed delivery
	releases                      // returns the message, as client libraries do when a handler throws
	limitsSize                    // cannot receive more than readerLimitBytes
)

const readerLimitBytes = 2000

// A delivery is a received message. Its functions are nil if there is nothing to settle.
type delivery struct {
	key, body    string
	accept, fail func() error
}

// A manager declares and deletes what its protocol has: durable queues, or else topics.
type manager struct {
	declare func(name string, partitions int32) error
	delete  func(name string, only condition) error
}

// A condition restricts a deletion.
type condition string

const (
	always   condition = ""
	ifEmpty  condition = "if-empty"
	ifUnused condition = "if-unused"
)

// errOverQuota stands for each protocol's refusal of a client that has exceeded a quota.
var errOverQuota = errors.New("over the quota")

// dial opens a connection that ends with the cell.
func (c *cell) dial(address string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(c.Context(), "tcp", address)
	if err == nil {
		context.AfterFunc(c.Context(), func() { _ = conn.Close() })
	}
	return conn, err
}

// dialListener connects to the listener that accepts a login.
func (c *cell) dialListener(user login) (net.Conn, error) {
	if !user.certificate {
		return c.dial(c.node.Listeners["SASL_PLAINTEXT"])
	}
	conn, err := c.dial(c.node.Listeners["SSL"])
	if err != nil {
		return nil, err
	}
	return tls.Client(conn, c.withCertificate(user)), nil
}

// expose does what an operator must do before the cell's front end can use a destination.
func (c *cell) expose(d *destination) error {
	switch {
	case c.frontEnd == zeroMQ && d.zeroMQAddr == "":
		return bindZeroMQ(c, d)
	case c.frontEnd == kafka && d.isQueue:
		return c.balsa(c.Context(), "config", "set", "--group", d.name, "balsa.queue="+d.topic)
	}
	return nil
}
