//go:build benchmarks

package interfaces

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/protocol/zmtp"
)

// zeroMQSocket is a minimal ZMTP peer, which logs in with PLAIN in a closed cluster.
type zeroMQSocket struct {
	out *bufio.Writer
	in  *zmtp.Reader
}

// unlimited is a zmtp.Memory without a limit.
type unlimited struct{}

func (unlimited) Reserve(int, int) error { return nil }
func (unlimited) Release(int)            {}

// zeroMQ returns a way that connects a socket to a new port, which has the given flags of balsa zeromq bind.
func zeroMQ(socketType, flags string, do func(j *job, s zeroMQSocket) error) way {
	w := way{name: "ZeroMQ", run: func(ctx context.Context, j *job) error {
		s, err := j.dialZeroMQ(ctx, socketType)
		if err != nil {
			return err
		}
		return do(j, s)
	}}
	return w.after(func(ctx context.Context, j *job) error {
		ports, err := harness.FreePorts(len(j.Nodes))
		if err != nil {
			return err
		}
		j.port = ports[0]
		if err := balsa("zeromq bind $PORT "+flags).run(ctx, j); err != nil {
			return err
		}

		// A broker opens its ports in the background.
		return harness.Until(ctx, 10*time.Millisecond, "connect to the ZeroMQ port", func() error {
			_, err := j.dialZeroMQ(ctx, "DEALER")
			return err
		})
	})
}

func (j *job) dialZeroMQ(ctx context.Context, socketType string) (s zeroMQSocket, err error) {
	conn, err := dial(ctx, fmt.Sprint("127.0.0.1:", j.port), nil)
	if err != nil {
		return s, err
	}
	socket := buffer(conn)
	s = zeroMQSocket{socket.Writer, zmtp.NewReader(socket, unlimited{})}

	greeting := zmtp.Greeting{Minor: 1, Mechanism: zmtp.Null}
	ready := zmtp.NewReady(socketType)
	if j.closed {
		greeting.Mechanism = zmtp.Plain
		ready.Name = zmtp.Initiate
	}
	if err := s.write(greeting.AppendRest([]byte(zmtp.Opening))); err != nil {
		return s, err
	}
	if _, err := s.in.ReadGreeting(); err != nil {
		return s, err
	}

	if j.closed {
		hello := zmtp.Command{Name: zmtp.Hello}
		for _, field := range []string{j.user, j.password} {
			hello.Data = append(append(hello.Data, byte(len(field))), field...)
		}
		if err := s.exchange(hello, zmtp.Welcome); err != nil {
			return s, err
		}
	}
	return s, s.exchange(ready, zmtp.Ready)
}

func (s zeroMQSocket) write(b []byte) error {
	_, err := s.out.Write(b)
	return err
}

func (s zeroMQSocket) exchange(c zmtp.Command, answer string) error {
	if err := s.write(c.Append(nil)); err != nil {
		return err
	}
	_, err := s.in.ReadCommand(answer)
	return err
}

// read returns the last frame of the next message. It answers PINGs, by which a broker learns what has arrived.
func (s zeroMQSocket) read() ([]byte, error) {
	m, err := s.in.ReadMessage(math.MaxInt32, func(c zmtp.Command) error { return s.write(c.Pong().Append(nil)) })
	if err != nil {
		return nil, err
	}
	_, last := m.Split(len(m.Sizes) - 1)
	return last.Data, nil
}

// zeroMQSend sends to the job's destination, whose kind is --queue or --stream.
func zeroMQSend(kind string, inFlight int) way {
	return zeroMQ("DEALER", "--confirm "+kind+" $NAME", func(j *job, s zeroMQSocket) error {
		send := func(i int) error {
			return s.write(zmtp.AppendFrame(zmtp.AppendFrame(nil, nil, true), j.messages[i], false))
		}
		return pipeline(j.n, inFlight, send, func() error {
			answer, err := s.read()
			if err == nil && string(answer) != "stored" {
				return errors.New(string(answer))
			}
			return err
		})
	})
}

var zeroMQPull = zeroMQ("PULL", "--confirm --pull --queue $NAME", func(j *job, s zeroMQSocket) error {
	return j.repeat(true, func(int) error {
		body, err := s.read()
		j.out.Write(body)
		return err
	})
})
