//go:build integration

package rules

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

// bindZeroMQ opens a confirming port for a destination. The command creates the destination if it is missing.
func bindZeroMQ(c *cell, d *destination) error {
	flag := "--stream"
	if d.isQueue {
		flag = "--queue"
	}
	port, err := c.cluster.BindZeroMQ(c.Context(), flag, d.name, "--confirm")
	if err != nil {
		return err
	}
	d.zeroMQAddr = strings.TrimPrefix(c.node.ZeroMQAddr(port), "tcp://")

	// A broker opens its ports in the background.
	ctx, cancel := context.WithTimeout(c.Context(), testkit.Timeout)
	defer cancel()
	return harness.Until(ctx, pollInterval, "the ZeroMQ port is open", func() error {
		conn, err := c.dial(d.zeroMQAddr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func dialZeroMQ(c *cell, user login, d *destination, socketType string) (*zmtptest.Peer, error) {
	conn, err := c.dial(d.zeroMQAddr)
	if err != nil {
		return nil, err
	}
	// ZMTP 3.0 has no PINGs to answer. A PULL socket needs them as receipts, and a SUB socket sends one.
	peer, err := zmtptest.Handshake(c.T, conn, zmtptest.Options{
		Type: socketType, User: user.name, Password: user.password,
		Version30: socketType == "REQ" || socketType == "REP",
	})
	_ = conn.SetDeadline(time.Time{}) // A timeout would look like a refusal.
	return peer, err
}

func writeFrames(peer *zmtptest.Peer, frames ...string) error {
	_, err := peer.Write(zmtptest.Encode(frames...))
	return err
}

func zeroMQSender(c *cell, user login, to *destination) (sendFunc, error) {
	peer, err := dialZeroMQ(c, user, to, "REQ")
	return func(m message) error {
		frames := []string{"", m.body}
		if m.key != "" {
			frames = []string{"", m.key, m.body}
		}
		if err := writeFrames(peer, frames...); err != nil {
			return err
		}
		answer, err := peer.TryReceive()
		if err == nil && !slices.Equal(answer, []string{"", "stored"}) {
			return fmt.Errorf("the answer is %q", answer)
		}
		return err
	}, err
}

func zeroMQReader(c *cell, user login, from source) (receiveFunc, error) {
	socketType := "REP"
	if !from.isQueue {
		socketType = "SUB"
	} else if from.failure == limitsSize {
		socketType = "PULL"
	}
	peer, err := dialZeroMQ(c, user, from.destination, socketType)
	if err == nil && socketType == "SUB" {
		err = subscribeToAll(peer)
	}

	return func() (delivery, error) {
		frames, err := peer.TryReceive()
		if err != nil {
			return delivery{}, err
		}

		// A socket can fail a delivery only by ending, as libzmq does when a message exceeds MAXMSGSIZE.
		d := delivery{body: frames[len(frames)-1], fail: peer.Close}
		if socketType == "REP" {
			envelope := slices.Clone(frames[:slices.Index(frames, "")+1])
			frames = frames[len(envelope):]
			d.accept = func() error { return writeFrames(peer, append(envelope, "done")...) }
		}
		if len(frames) == 2 {
			d.key = frames[0]
		}
		return d, nil
	}, err
}

// subscribeToAll returns when the broker has read the subscription, which it shows by answering a later PING.
func subscribeToAll(peer *zmtptest.Peer) error {
	subscription := zmtp.Command{Name: zmtp.Subscribe}.Append(nil)
	if _, err := peer.Write(zmtp.NewPing(nil).Append(subscription)); err != nil {
		return err
	}

	// TryReceive reports a command as an error.
	_, err := peer.TryReceive()
	if err != nil && !strings.Contains(err.Error(), zmtp.Pong) {
		return err
	}
	return nil
}
