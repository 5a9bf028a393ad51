package kafka

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/server/listener"
)

// piece is a list of file ranges to insert into a response, at the byte position upTo.
type piece struct {
	upTo   int
	ranges []segment.Range
}

const (
	// A response with at most copyBelow bytes of records is copied into one write. Larger ones use sendfile.
	copyBelow = 64 << 10
	// In a larger response, ranges of at most gatherBelow bytes are copied and written with their neighbors. That helps
	// consumers that get a little data from many partitions.
	gatherBelow = 32 << 10
	// gatherBytes is the largest write of copied ranges.
	gatherBytes = 256 << 10
	// sendChunk is the number of bytes that a client must read within recordsWriteTime.
	sendChunk = 1 << 20
	// recordsWriteTime replaces writeTime for a response that is sent from files, and so holds little memory. A
	// consumer may stop reading while it works. This is the default of max.poll.interval.ms.
	recordsWriteTime = 5 * time.Minute
)

// sendPieces sends b with the pieces inserted. The response's length is already fixed, so a range that cannot be read
// closes the connection.
func (k *conn) sendPieces(b []byte, pieces []piece) {
	defer k.keep(b)
	k.link.BeginWrite()
	defer k.link.EndWrite()

	if len(pieces) == 0 {
		k.writeAll(b)
		return
	}
	k.sendsRecords = true
	defer func() { k.sendsRecords = false }()

	bp := buffers.Get(min(len(b)+gathered(pieces), gatherBytes))
	defer buffers.Put(bp)
	buf := (*bp)[:0]
	room := func(n int) []byte { // reserves n bytes, at most cap(buf)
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

// gathered returns the total size of the ranges that sendPieces copies.
func gathered(pieces []piece) (bytes int) {
	for _, p := range pieces {
		for _, r := range p.ranges {
			if r.Len <= gatherBelow {
				bytes += r.Len
			}
		}
	}
	return bytes
}

// readFull fills b. It ignores an io.EOF that is returned together with the last byte.
func readFull(f io.ReaderAt, b []byte, pos int64) error {
	n, err := f.ReadAt(b, pos)
	if n == len(b) {
		return nil
	}
	return err
}

// keep retains b as the response buffer, unless it is too large.
func (k *conn) keep(b []byte) {
	if cap(b) <= maxRetainedBuffer {
		k.out = b[:0]
	}
}

// sendRange sends a range with sendfile if possible, and otherwise through a buffer.
func (k *conn) sendRange(r segment.Range) {
	if f := r.File.OS(); f != nil && canSendfile {
		if tc, ok := listener.TCPSocket(k.nc); ok {
			sent, err := k.sendfile(tc, f, r.Pos, r.Len)
			if err == nil {
				return
			}
			if !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EINVAL) {
				k.sendFailed(r, err)
				return
			}
			r.Pos, r.Len = r.Pos+int64(sent), r.Len-sent // the file system does not support sendfile
		}
	}
	bp := buffers.Get(copyBelow)
	defer buffers.Put(bp)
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
		k.extendWriteDeadline()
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

// sendFailed closes the connection. It logs an error only if the file was truncated, because the usual cause is that
// the client has disconnected.
func (k *conn) sendFailed(r segment.Range, err error) {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		k.unreadable(r, err)
		return
	}
	k.abort()
}

func (k *conn) unreadable(r segment.Range, err error) {
	k.log.Error("a range of a segment cannot be read", "file", r.File.Name(), "pos", r.Pos, "len", r.Len, "err", err)
	k.abort()
}
