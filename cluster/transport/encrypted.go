package transport

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"

	"github.com/balsa-broker/balsa/internal/tlsconn"
)

// recordBytes is the largest TLS record.
const recordBytes = 16 << 10

// encrypted is a connection with TLS.
type encrypted struct {
	*tlsconn.Conn
	socket net.Conn
	peer   *x509.Certificate // set by the handshake; nil if the peer has shown none
}

// newEncrypted wraps nc in TLS. The argument begin is tlsconn.Client or tlsconn.Server. The argument first holds bytes
// that were already read from nc.
func newEncrypted(nc net.Conn, first io.Reader, config *tls.Config, begin func(net.Conn, *tls.Config) *tlsconn.Conn) *encrypted {
	read := &buffered{Conn: nc, br: bufio.NewReaderSize(io.MultiReader(first, nc), readBufferBytes)}
	return &encrypted{Conn: begin(read, config), socket: nc}
}

// Close closes the socket directly. Closing the TLS session would send an alert first, which can block.
func (e *encrypted) Close() error { return e.socket.Close() }

// writeAll writes several buffers. It combines small buffers into one TLS record.
func (e *encrypted) writeAll(list net.Buffers) (sent int64, err error) {
	small := newBuffer(recordBytes)
	defer small.free()
	put := func(b []byte) {
		if err == nil && len(b) > 0 {
			var n int
			n, err = e.Write(b)
			sent += int64(n)
		}
	}
	for _, b := range list {
		if len(small.b)+len(b) > recordBytes {
			put(small.b)
			small.b = small.b[:0]
		}
		if len(b) > recordBytes/2 {
			put(small.b)
			put(b)
			small.b = small.b[:0]
			continue
		}
		small.b = append(small.b, b...)
	}
	put(small.b)
	return sent, err
}

// buffered adds a read buffer below TLS, which would otherwise read each record with a separate system call.
type buffered struct {
	net.Conn
	br *bufio.Reader
}

func (b *buffered) Read(p []byte) (int, error) { return b.br.Read(p) }
