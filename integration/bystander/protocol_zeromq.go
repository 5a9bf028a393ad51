package bystander

import (
	"fmt"
	"math"
	"net"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/protocol/zmtp"
)

// zeroMQConnection opens a minimal ZMTP socket for each sender and receiver. Unlike zmtptest.Peer, such a socket needs
// no test, and answers PINGs.
type zeroMQConnection struct{ c *clients }

type zeroMQSocket struct {
	net.Conn
	in *zmtp.Reader
}

// unlimited is a zmtp.Memory without a limit.
type unlimited struct{}

func (unlimited) Reserve(int, int) error { return nil }
func (unlimited) Release(int)            {}

func (z zeroMQConnection) open(d *destination, socketType string) (*zeroMQSocket, error) {
	// A broker opens its ports in the background.
	var conn net.Conn
	err := harness.Until(z.c.ctx, 20*time.Millisecond, "connect to the ZeroMQ port of "+d.name, func() (err error) {
		conn, err = z.c.dial(d.zeroMQAddr)
		return err
	})
	if err != nil {
		return nil, err
	}

	s := &zeroMQSocket{conn, zmtp.NewReader(conn, unlimited{})}
	greeting := zmtp.Greeting{Minor: 1, Mechanism: zmtp.Null}.AppendRest([]byte(zmtp.Opening))
	if err := s.write(zmtp.NewReady(socketType).Append(greeting)); err != nil {
		return nil, err
	}
	if _, err := s.in.ReadGreeting(); err != nil {
		return nil, err
	}
	_, err = s.in.ReadCommand(zmtp.Ready)
	return s, err
}

func (s *zeroMQSocket) write(b []byte) error {
	_, err := s.Write(b)
	return err
}

// read returns the next message, and separately its last frame.
func (s *zeroMQSocket) read() (zmtp.Message, []byte, error) {
	m, err := s.in.ReadMessage(math.MaxInt32, func(c zmtp.Command) error {
		if c.Name != zmtp.Ping {
			return fmt.Errorf("received the command %s instead of a message: %q", c.Name, c.Data)
		}
		return s.write(c.Pong().Append(nil))
	})
	if err != nil {
		return m, nil, err
	}
	_, last := m.Split(len(m.Sizes) - 1)
	return m, last.Data, nil
}

// subscribe returns when the broker has read the subscriptions, which it shows by answering a later PING.
func (s *zeroMQSocket) subscribe(prefixes ...string) error {
	var commands []byte
	for _, prefix := range prefixes {
		commands = zmtp.Command{Name: zmtp.Subscribe, Data: []byte(prefix)}.Append(commands)
	}
	if err := s.write(zmtp.NewPing(nil).Append(commands)); err != nil {
		return err
	}
	_, err := s.in.ReadCommand(zmtp.Pong)
	return err
}

// sender is a DEALER on a port that confirms messages.
func (z zeroMQConnection) sender(to *destination) (sendFunc, error) {
	s, err := z.open(to, "DEALER")
	outcome := func() error {
		_, answer, err := s.read()
		if err == nil && string(answer) != "stored" {
			return fmt.Errorf("%w: %s", errRefused, answer)
		}
		return err
	}
	return func(body []byte) (func() error, error) {
		envelope := zmtp.AppendFrame(nil, nil, true)
		return outcome, s.write(zmtp.AppendFrame(envelope, body, false))
	}, err
}

// receiver is a SUB socket for a topic, and a PULL socket for a queue. Only a REP socket can read a message without
// acknowledging it.
func (z zeroMQConnection) receiver(from *destination, _ int) (receiveFunc, error) {
	socketType := "PULL"
	if from.kind == topic {
		socketType = "SUB"
	} else if z.c.obstacle == notAcknowledging {
		socketType = "REP"
	}
	s, err := z.open(from, socketType)
	if err == nil && socketType == "SUB" {
		err = s.subscribe("")
	}

	return func() ([]byte, func() error, error) {
		m, body, err := s.read()
		if err != nil || socketType != "REP" {
			return body, noAcknowledgement, err
		}
		envelope, _ := m.Envelope()
		reply := zmtp.AppendFrame(envelope.Append(nil, true), []byte("done"), false)
		return body, func() error { return s.write(reply) }, nil
	}, err
}
