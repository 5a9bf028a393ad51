package listener

// This file implements the PROXY protocol, with which a load balancer names the client of a connection.

import (
	"bufio"
	"bytes"
	"container/list"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/balsa-broker/balsa/config"
)

const (
	// proxyHeaderTime is how long a load balancer may take to send its header.
	proxyHeaderTime = 5 * time.Second
	// maxAwaitedHeaders limits a port's connections whose header has not arrived. A further one replaces the oldest.
	maxAwaitedHeaders = 2048

	maxTextHeader     = 107  // version 1, by its specification
	binaryHeaderStart = 16   // version 2, up to and including the length of the rest
	maxBinaryHeader   = 4096 // version 2, with its extensions
)

var (
	errNoProxyHeader = errors.New("the address is in " + config.TrustedProxiesSetting +
		", but the connection does not begin with a header of the PROXY protocol")
	errSlowProxyHeader = errors.New("the load balancer sent no header of the PROXY protocol within " +
		proxyHeaderTime.String())
	errLongProxyHeader = errors.New("the header of the PROXY protocol is too long")
)

// proxiedConn is a socket from a load balancer, with the addresses of the client's connection to that balancer. No
// bytes are buffered, so all other methods are those of the socket.
type proxiedConn struct {
	*net.TCPConn
	remote, local net.Addr
}

func (c *proxiedConn) RemoteAddr() net.Addr { return c.remote }
func (c *proxiedConn) LocalAddr() net.Addr  { return c.local }

// TCPSocket returns the socket of a TCP connection without TLS, for sendfile and socket options. Its addresses may be
// those of a load balancer.
func TCPSocket(nc net.Conn) (_ *net.TCPConn, ok bool) {
	if proxied, ok := nc.(*proxiedConn); ok {
		return proxied.TCPConn, true
	}
	socket, ok := nc.(*net.TCPConn)
	return socket, ok
}

// proxyGate reads the headers of one port's connections, and then admits them.
type proxyGate struct {
	trusted config.Networks
	admit   func(net.Conn)
	refused func(remote net.Addr, err error)

	ctx     context.Context // ends when the gate is closed
	cancel  context.CancelFunc
	readers sync.WaitGroup

	mu      sync.Mutex // guards awaited
	awaited list.List  // of *net.TCPConn, oldest first
}

// newProxyGate returns the gate of a listener. It may call admit concurrently.
func (s *Server) newProxyGate(listener string, admit func(net.Conn)) *proxyGate {
	g := &proxyGate{
		trusted: s.o.Config().TrustedProxies(listener), admit: admit,
		refused: func(remote net.Addr, err error) { s.o.Guard.Refused(remote, listener, err) },
	}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// close closes the connections whose header has not arrived. Afterwards admit is not called.
func (g *proxyGate) close() {
	g.cancel()
	g.readers.Wait()
}

// enter takes a new connection. It does not wait for the header.
func (g *proxyGate) enter(nc net.Conn) {
	socket, isTCP := nc.(*net.TCPConn)
	peer, _ := nc.RemoteAddr().(*net.TCPAddr)
	if !isTCP || !g.trusted.Contains(peer.AddrPort().Addr()) {
		g.admit(nc)
		return
	}

	forget := g.await(socket)
	g.readers.Go(func() {
		keepOpen := context.AfterFunc(g.ctx, func() { _ = socket.Close() })
		client, err := clientOf(socket)
		keepOpen()
		forget()
		if err != nil {
			g.refused(peer, err)
			_ = socket.Close()
			return
		}
		g.admit(client)
	})
}

// await lists a connection until its header has been read.
func (g *proxyGate) await(socket *net.TCPConn) (forget func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.awaited.Len() >= maxAwaitedHeaders {
		oldest := g.awaited.Remove(g.awaited.Front()).(*net.TCPConn)
		_ = oldest.Close()
	}

	place := g.awaited.PushBack(socket)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.awaited.Remove(place)
	}
}

// clientOf reads the header of a load balancer's connection, and returns the connection as that of the client.
func clientOf(socket *net.TCPConn) (net.Conn, error) {
	_ = socket.SetReadDeadline(time.Now().Add(proxyHeaderTime))
	raw, err := readProxyHeader(socket)
	_ = socket.SetReadDeadline(time.Time{})
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, errSlowProxyHeader
	}
	if err != nil {
		return nil, err
	}

	header, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(raw), len(raw)))
	if err != nil {
		return nil, fmt.Errorf("the header of the PROXY protocol is malformed: %w", err)
	}
	remote, local, isTCP := header.TCPAddrs()
	if header.Command.IsLocal() || !isTCP {
		return socket, nil // a health check, or a client of a socket on the balancer's machine
	}
	return &proxiedConn{socket, asSeenHere(remote, socket.RemoteAddr()), asSeenHere(local, socket.LocalAddr())}, nil
}

// asSeenHere returns an address of a header, or the socket's own if the header names the loopback interface of another
// machine. Clients on the broker's machine have privileges that those on the balancer's machine must not get.
func asSeenHere(named *net.TCPAddr, own net.Addr) net.Addr {
	if tcp, _ := own.(*net.TCPAddr); named.IP.IsLoopback() && !tcp.AddrPort().Addr().IsLoopback() {
		return own
	}
	return named
}

// readProxyHeader returns the bytes of a header, and reads none beyond it. Version 1 is a line that begins with PROXY.
// Version 2 is binary:
//
//	signature (12) | version and command (1) | family (1) | length (2) | addresses and extensions (length)
func readProxyHeader(r io.Reader) ([]byte, error) {
	var raw []byte
	read := func(n int) error {
		raw = append(raw, make([]byte, n)...)
		_, err := io.ReadFull(r, raw[len(raw)-n:])
		return err
	}
	if err := read(len(proxyproto.SIGV1)); err != nil {
		return nil, err
	}

	if bytes.Equal(raw, proxyproto.SIGV1) {
		for raw[len(raw)-1] != '\n' {
			if len(raw) == maxTextHeader {
				return nil, errLongProxyHeader
			}
			if err := read(1); err != nil {
				return nil, err
			}
		}
		return raw, nil
	}

	if !bytes.HasPrefix(proxyproto.SIGV2, raw) {
		return nil, errNoProxyHeader
	}
	if err := read(binaryHeaderStart - len(raw)); err != nil {
		return nil, err
	}
	length := int(binary.BigEndian.Uint16(raw[binaryHeaderStart-2:]))
	if length > maxBinaryHeader {
		return nil, errLongProxyHeader
	}
	err := read(length)
	return raw, err
}
