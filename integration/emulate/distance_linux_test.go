package emulate

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// echoServer returns the address of a server that returns what it receives, over TCP and UDP.
func echoServer(t *testing.T) string {
	ports, err := harness.FreePorts(1)
	testkit.Must(t, err)
	addr := fmt.Sprint("127.0.0.1:", ports[0])

	listener, err := net.Listen("tcp", addr)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() { _, _ = io.Copy(conn, conn) }()
		}
	}()

	socket, err := net.ListenPacket("udp", addr)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	go func() {
		buffer := make([]byte, ethernetBytes)
		for size, from, err := socket.ReadFrom(buffer); err == nil; size, from, err = socket.ReadFrom(buffer) {
			_, _ = socket.WriteTo(buffer[:size], from)
		}
	}()
	return addr
}

func dial(t *testing.T, network, addr string) net.Conn {
	conn, err := net.Dial(network, addr)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// echo sends random bytes, and checks that the same bytes return.
func echo(conn net.Conn, sizeBytes int) error {
	sent, received := make([]byte, sizeBytes), make([]byte, sizeBytes)
	rand.Read(sent)
	go func() { _, _ = conn.Write(sent) }()
	if _, err := io.ReadFull(conn, received); err != nil {
		return err
	}
	if !bytes.Equal(sent, received) {
		return errors.New("other bytes have returned")
	}
	return nil
}

func TestDistanceDelaysBothDirections(t *testing.T) {
	isolated(t, func() {
		// The second round shows that Close restores the routes.
		for range 2 {
			d, err := NewDistance()
			available(t, err)
			d.Set(delay, 0)
			far := echoServer(t)
			testkit.Must(t, d.Add(far, far))

			tcp, udp := dial(t, "tcp", far), dial(t, "udp", far)
			takesAtLeast(t, delay, "a round trip over TCP", func() error { return echo(tcp, 1) })
			takesAtLeast(t, delay, "a round trip over UDP", func() error { return echo(udp, 1) })
			takesAtLeast(t, delay, "a transfer of 4 MiB", func() error { return echo(tcp, 4<<20) })

			testkit.Must(t, d.Close())
			testkit.Must(t, echo(dial(t, "tcp", far), 1))
		}
	})
}

func TestDistanceLosesOnlyThePacketsOfItsPorts(t *testing.T) {
	isolated(t, func() {
		d, err := NewDistance()
		available(t, err)
		near, far := echoServer(t), echoServer(t)
		testkit.Must(t, d.Add(far))
		conn := dial(t, "tcp", far)

		d.Set(0, 1)
		testkit.Must(t, echo(dial(t, "tcp", near), 1))
		testkit.Must(t, conn.SetReadDeadline(time.Now().Add(delay)))
		if err := echo(conn, 1); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("an echo over a link that loses all packets returned %v, want a timeout", err)
		}
		testkit.Must(t, d.Close())
	})
}

func TestDistanceNeedsItsOwnNamespace(t *testing.T) {
	if _, err := NewDistance(); !errors.Is(err, ErrUnavailable) {
		t.Errorf("NewDistance outside a namespace returned %v, want ErrUnavailable", err)
	}
}
