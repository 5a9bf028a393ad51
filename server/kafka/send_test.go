package kafka

import (
	"bytes"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/auth"
)

// recordedConn keeps what is written to it.
type recordedConn struct {
	net.Conn
	writes [][]byte
}

func (c *recordedConn) Write(b []byte) (int, error) {
	c.writes = append(c.writes, bytes.Clone(b))
	return len(b), nil
}

// zeroFile contains only zeros.
type zeroFile struct{ vfs.File }

func (zeroFile) ReadAt(b []byte, _ int64) (int, error) {
	clear(b)
	return len(b), nil
}

func TestSmallRangesShareWrites(t *testing.T) {
	socket, _ := tcpPair(t)
	out := &recordedConn{Conn: socket}
	var headers, want []byte
	var pieces []piece
	for range 500 {
		headers = append(headers, "header"...)
		pieces = append(pieces, piece{upTo: len(headers), ranges: []segment.Range{{File: zeroFile{}, Len: 1000}}})
		want = append(append(want, "header"...), make([]byte, 1000)...)
	}
	link := listener.New(listener.Options{Guard: auth.Open()}).Adopt(out, "IN", auth.Identity{})
	(&conn{nc: out, link: link}).sendPieces(headers, pieces)
	if got := bytes.Join(out.writes, nil); len(out.writes) > 2 || !bytes.Equal(got, want) {
		t.Errorf("%d writes with %d of %d bytes", len(out.writes), len(got), len(want))
	}
}

// A consumer may stop reading while it works. Only a Fetch response is bounded in memory, so others get less time.
func TestPausedConsumerKeepsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		ours, theirs := net.Pipe()
		link := listener.New(listener.Options{Guard: auth.Open()}).Adopt(ours, "IN", auth.Identity{})
		k := &conn{nc: ours, socket: ours, link: link, cancel: func() {}}
		go func() {
			defer ours.Close()
			k.sendPieces(nil, []piece{{ranges: slices.Repeat([]segment.Range{{File: zeroFile{}, Len: 1024}}, 1024)}})
			k.sendPieces(make([]byte, size), nil)
		}()

		time.Sleep(4 * time.Minute)
		if _, err := io.ReadFull(theirs, make([]byte, size)); err != nil {
			t.Errorf("after a pause, reading the records gave %v", err)
		}
		time.Sleep(time.Minute)
		if n, err := theirs.Read(make([]byte, 1)); err == nil {
			t.Errorf("after a pause, another response still gave %d bytes, want a closed connection", n)
		}
	})
}
