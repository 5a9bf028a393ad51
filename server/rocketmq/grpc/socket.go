package grpc

import (
	"bufio"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/server/listener"
)

const (
	// readBuffer is the size of a connection's buffer for input.
	readBuffer = 4 << 10
	// maxUnwritten is the amount of output from which a write waits for the client.
	maxUnwritten = 32 << 10
)

// socket is the connection that the HTTP server sees. That server reads and writes each frame separately, and a call
// has five. The socket saves most of those system calls.
type socket struct {
	net.Conn
	in             *bufio.Reader
	received, sent atomic.Int64 // bytes
	closed         chan struct{}

	mu      sync.Mutex // guards the following fields
	written sync.Cond  // is signalled when out shrinks or writing ends
	out     *[]byte    // nil if it is empty
	writing bool       // the goroutine flush is running
	err     error
}

func newSocket(nc *listener.Conn) *socket {
	s := &socket{Conn: nc, in: bufio.NewReaderSize(nc, readBuffer), closed: make(chan struct{})}
	s.written.L = &s.mu
	return s
}

func (s *socket) Read(b []byte) (int, error) {
	n, err := s.in.Read(b)
	s.received.Add(int64(n))
	return n, err
}

// Write leaves the bytes to flush, so that the frames of concurrent responses are sent together.
func (s *socket) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.err == nil && s.out != nil && len(*s.out) >= maxUnwritten {
		s.written.Wait()
	}
	if s.err != nil {
		return 0, s.err
	}

	if s.out == nil {
		s.out = outputs.Get().(*[]byte)
	}
	*s.out = append(*s.out, b...)
	if !s.writing {
		s.writing = true
		go s.flush()
	}
	return len(b), nil
}

var outputs = sync.Pool{New: func() any { return new([]byte) }}

// flush runs while there is output.
func (s *socket) flush() {
	runtime.Gosched() // The rest of the response is about to follow.
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.out != nil && s.err == nil {
		out := s.out
		s.out = nil
		s.written.Broadcast()
		s.mu.Unlock()

		_ = s.Conn.SetWriteDeadline(time.Now().Add(writeTime))
		n, err := s.Conn.Write(*out)
		s.sent.Add(int64(n))
		*out = (*out)[:0]
		outputs.Put(out)

		s.mu.Lock()
		s.err = err
	}
	s.writing = false
	s.written.Broadcast()
}

// Close sends the remaining output if the client accepts it soon. It may be called more than once.
func (s *socket) Close() error {
	giveUp := time.AfterFunc(time.Second, func() { _ = s.Conn.SetWriteDeadline(time.Unix(1, 0)) })
	defer giveUp.Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.writing {
		s.written.Wait()
	}

	select {
	case <-s.closed:
		return nil
	default:
	}
	s.err = net.ErrClosed
	close(s.closed)
	return s.Conn.Close()
}
