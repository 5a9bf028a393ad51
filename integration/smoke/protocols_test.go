//go:build integration

package smoke

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	rocket "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// Each protocol uses the topic or queue that has its name.
const (
	kafka    = "kafka"
	amqp091  = "amqp091"
	amqp10   = "amqp10"
	rocketMQ = "rocketmq"
	zeroMQ   = "zeromq"
)

type (
	// A sendFunc returns nil if the message is acknowledged.
	sendFunc func(body string) error
	// A receiveFunc returns the body of the next message, and fails the test if none arrives.
	receiveFunc func() string
)

var protocols = []struct {
	name      string
	queue     bool
	connect   func(*scenario, *harness.Node) sendFunc
	subscribe func(*scenario, *harness.Node) receiveFunc
}{
	{kafka, false, connectKafka, subscribeKafka},
	{amqp091, true, connectAMQP091, subscribeAMQP091},
	{amqp10, true, connectAMQP10, subscribeAMQP10},
	{rocketMQ, false, connectRocketMQ, subscribeRocketMQ},
	{zeroMQ, true, connectZeroMQ, subscribeZeroMQ},
}

func dialKafka(s *scenario, n *harness.Node, option kgo.Opt) *kgo.Client {
	cl, err := s.cluster.Client(kgo.SeedBrokers(n.KafkaAddr), option)
	testkit.Must(s.t, err)
	s.t.Cleanup(cl.Close)
	return cl
}

func connectKafka(s *scenario, n *harness.Node) sendFunc {
	cl := dialKafka(s, n, kgo.DefaultProduceTopic(kafka))
	return func(body string) error { return cl.ProduceSync(s.ctx, kgo.StringRecord(body)).FirstErr() }
}

func subscribeKafka(s *scenario, n *harness.Node) receiveFunc {
	cl := dialKafka(s, n, kgo.ConsumeTopics(kafka))
	return func() string {
		for {
			fetches := cl.PollRecords(s.ctx, 1)
			testkit.Must(s.t, fetches.Err())
			if records := fetches.Records(); len(records) > 0 {
				return string(records[0].Value)
			}
		}
	}
}

func dialAMQP091(s *scenario, n *harness.Node) *rabbit.Channel {
	conn, err := rabbit.Dial("amqp://" + n.KafkaAddr)
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	testkit.Must(s.t, err)
	return ch
}

func connectAMQP091(s *scenario, n *harness.Node) sendFunc {
	ch := dialAMQP091(s, n)
	testkit.Must(s.t, ch.Confirm(false))
	return func(body string) error {
		confirm, err := ch.PublishWithDeferredConfirm("", amqp091, true, false, rabbit.Publishing{Body: []byte(body)})
		if err != nil {
			return err
		}
		if acknowledged, err := confirm.WaitContext(s.ctx); !acknowledged {
			return errors.Join(errors.New("not confirmed"), err)
		}
		return nil
	}
}

func subscribeAMQP091(s *scenario, n *harness.Node) receiveFunc {
	deliveries, err := dialAMQP091(s, n).ConsumeWithContext(s.ctx, amqp091, "", true, false, false, false, nil)
	testkit.Must(s.t, err)
	return func() string {
		d, ok := <-deliveries
		if !ok {
			s.t.Fatal("the AMQP 0-9-1 consumer has ended before its last message")
		}
		return string(d.Body)
	}
}

func dialAMQP10(s *scenario, n *harness.Node) *amqp10test.Client {
	c, err := amqp10test.Dial(n.KafkaAddr, amqp10test.Options{})
	testkit.Must(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

func connectAMQP10(s *scenario, n *harness.Node) sendFunc {
	link, err := dialAMQP10(s, n).Sender(amqp10)
	testkit.Must(s.t, err)
	return func(body string) error { return link.Send(amqp10test.Data([]byte(body))) }
}

func subscribeAMQP10(s *scenario, n *harness.Node) receiveFunc {
	link, err := dialAMQP10(s, n).Receiver(amqp10)
	testkit.Must(s.t, err)
	link.Grant(2*len(s.acknowledged[amqp10]), false)
	return func() string {
		d, err := link.Receive()
		testkit.Must(s.t, err)
		return d.Value().Text()
	}
}

func connectRocketMQ(s *scenario, n *harness.Node) sendFunc {
	c := rocketmqtest.Dial(s.t, n.GatewayAddr)
	return func(body string) error {
		select {
		case response := <-c.Start(rocket.SendMessageV2, []byte(body), rocketmqtest.SendFields(rocketMQ, 0)...):
			if response.Code != rocket.Success {
				return fmt.Errorf("code %d: %s", response.Code, response.Remark)
			}
			return nil
		case <-c.Closed:
			return net.ErrClosed
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
	}
}

func subscribeRocketMQ(s *scenario, n *harness.Node) receiveFunc {
	c := rocketmqtest.Dial(s.t, n.GatewayAddr)
	var offset int64
	var pulled []rocket.Message
	return func() string {
		for len(pulled) == 0 {
			pulled = c.Pull("readers", rocketMQ, 0, offset)
		}
		m := pulled[0]
		pulled = pulled[1:]
		offset = m.Offset + 1
		return string(m.Body)
	}
}

func dialZeroMQ(s *scenario, n *harness.Node, o zmtptest.Options) *zmtptest.Peer {
	// A broker opens its ZeroMQ ports in the background.
	var conn net.Conn
	testkit.UntilOK(s.t, "the ZeroMQ port is open", func() (err error) {
		conn, err = net.Dial("tcp", strings.TrimPrefix(n.ZeroMQAddr(s.zeroMQPort), "tcp://"))
		return err
	})
	peer, err := zmtptest.Handshake(s.t, conn, o)
	testkit.Must(s.t, err)
	return peer
}

func connectZeroMQ(s *scenario, n *harness.Node) sendFunc {
	peer := dialZeroMQ(s, n, zmtptest.Options{Type: "REQ", Version30: true})
	return func(body string) error {
		if _, err := peer.Write(zmtptest.Encode("", body)); err != nil {
			return err
		}
		answer, err := peer.TryReceive()
		if err == nil && !slices.Equal(answer, []string{"", "stored"}) {
			return fmt.Errorf("the answer is %q", answer)
		}
		return err
	}
}

func subscribeZeroMQ(s *scenario, n *harness.Node) receiveFunc {
	peer := dialZeroMQ(s, n, zmtptest.Options{Type: "PULL", Version30: true}) // ZMTP 3.0 has no PINGs to answer.
	return func() string { return peer.Receive()[0] }
}
