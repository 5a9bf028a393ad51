package kafka

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/segment"
)

// piece is where ranges of files go into a response: after its first upTo bytes.
type piece struct {
	upTo   int
	ranges []segment.Range
}

const (
	// copyBelow: answers with at most so many bytes of records are copied into one write; larger ones go from file to socket.
	copyBelow = 64 << 10
	// gatherBelow: of a larger answer ranges of at most so many bytes are sent with their neighbours: a consumer of many partitions gets a
	// little of each.
	gatherBelow = 16 << 10
	// sendChunk is what a client must take within writeTime.
	sendChunk = 1 << 20
)

var copyBuffers = sync.Pool{New: func() any { b := make([]byte, copyBelow); return &b }}

// sendPieces sends b with the pieces in their places, small ones gathered with what is around them. The length of the answer is promised
// already, so a range that cannot be read costs the connection.
func (k *conn) sendPieces(b []byte, pieces []piece) {
	defer k.keep(b)
	if len(pieces) == 0 {
		k.writeAll(b)
		return
	}
	bp := copyBuffers.Get().(*[]byte)
	defer copyBuffers.Put(bp)
	buf := (*bp)[:0]
	room := func(n int) []byte { // for n more bytes, at most the buffer's
		if len(buf)+n > cap(buf) {
			k.writeAll(buf)
			buf = buf[:0]
		}
		buf = buf[:len(buf)+n]
		return buf[len(buf)-n:]
	}
	from := 0
	copyTo := func(end int) {
		for from < end {
			from += copy(room(min(end-from, cap(buf))), b[from:end])
		}
	}
	for _, p := range pieces {
		copyTo(p.upTo)
		for _, r := range p.ranges {
			if k.broken {
				return
			}
			if r.Len > gatherBelow {
				k.writeAll(buf)
				buf = buf[:0]
				k.sendRange(r)
			} else if err := readFull(r.File, room(r.Len), r.Pos); err != nil {
				k.unreadable(r, err)
				return
			}
		}
	}
	copyTo(len(b))
	k.writeAll(buf)
}

// readFull fills b; io.EOF together with the last byte is no error.
func readFull(f io.ReaderAt, b []byte, pos int64) error {
	n, err := f.ReadAt(b, pos)
	if n == len(b) {
		return nil
	}
	return err
}

// keep takes b back as the buffer for answers.
func (k *conn) keep(b []byte) {
	if cap(b) <= keepOut {
		k.out = b[:0]
	}
}

// sendRange sends a range from file to socket where the system can do that, by way of a buffer elsewhere.
func (k *conn) sendRange(r segment.Range) {
	if f := r.File.OS(); f != nil && canSendfile {
		if tc, ok := k.nc.(*net.TCPConn); ok {
			sent, err := k.sendfile(tc, f, r.Pos, r.Len)
			if err == nil {
				return
			}
			if !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EINVAL) {
				k.sendFailed(r, err)
				return
			}
			r.Pos, r.Len = r.Pos+int64(sent), r.Len-sent // this file system cannot do it
		}
	}
	bp := copyBuffers.Get().(*[]byte)
	defer copyBuffers.Put(bp)
	for pos, left := r.Pos, r.Len; left > 0 && !k.broken; {
		n := min(left, len(*bp))
		if err := readFull(r.File, (*bp)[:n], pos); err != nil {
			k.unreadable(r, err)
			return
		}
		k.writeAll((*bp)[:n])
		pos += int64(n)
		left -= n
	}
}

// sendfile sends n bytes of f from pos on, and returns how many it has sent.
func (k *conn) sendfile(tc *net.TCPConn, f *os.File, pos int64, n int) (sent int, err error) {
	raw, err := tc.SyscallConn()
	if err != nil {
		return 0, err
	}
	for sent < n {
		_ = k.nc.SetWriteDeadline(time.Now().Add(writeTime))
		some, err := sendfile(raw, f, pos+int64(sent), min(n-sent, sendChunk))
		if err != nil {
			return sent, err
		}
		if some == 0 {
			return sent, io.ErrUnexpectedEOF
		}
		sent += some
	}
	return sent, nil
}

// sendFailed ends the connection. Mostly the client went; a file that is too short is ours.
func (k *conn) sendFailed(r segment.Range, err error) {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		k.unreadable(r, err)
		return
	}
	k.breakOff()
}

func (k *conn) unreadable(r segment.Range, err error) {
	k.log.Error("a range of a segment cannot be read", "file", r.File.Name(), "pos", r.Pos, "len", r.Len, "err", err)
	k.breakOff()
}
