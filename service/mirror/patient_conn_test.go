package mirror

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestReadDeadlineLimitsOnlySilence(t *testing.T) {
	// The source sends one byte in each second, and falls silent after 30. The client may interrupt the read.
	for interruptAfter, want := range map[time.Duration]int{time.Hour: 30, 20500 * time.Millisecond: 20} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer time.Sleep(time.Minute) // lets the sender end
			defer near.Close()
			go func() {
				for range 30 {
					time.Sleep(time.Second)
					far.Write([]byte{0})
				}
			}()
			s := Service{o: Options{Dial: func(context.Context, string, string) (net.Conn, error) { return near, nil }}}
			conn, err := s.dial(t.Context(), "tcp", "source:9092")
			testkit.Must(t, err)
			conn.SetReadDeadline(time.Now().Add(10 * time.Second))
			defer time.AfterFunc(interruptAfter, func() { conn.SetReadDeadline(time.Now()) }).Stop()
			began := time.Now()
			data, err := io.ReadAll(conn)
			if len(data) != want || !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) > time.Minute {
				t.Errorf("read %d bytes in %s, want %d: %v", len(data), time.Since(began), want, err)
			}
		})
	}
}
