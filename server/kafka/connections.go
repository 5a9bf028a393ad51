package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/balsa-broker/balsa/protocol"
)

const (
	// maxClientText bounds the client ID and the software name that are kept for a connection.
	maxClientText = 256
	// closeGrace is how long a connection that an operator closes may take to answer the requests that were already read.
	closeGrace = 2 * time.Second
)

// ClientInfo describes the connection of a Kafka client.
type ClientInfo struct {
	Name      string // both addresses, as for AMQP: "127.0.0.1:40000 -> 127.0.0.1:9092"
	Peer      string
	Principal string
	ClientID  string // of the latest request
	Software  string // name and version, if the client has sent them (KIP-511)
	Connected time.Time
	Received  int64 // bytes
	Sent      int64
}

// activity records what a client has sent and received. The connection's goroutines write it, and any goroutine may read it.
type activity struct {
	clientID, software atomic.Pointer[string]
	received, sent     atomic.Int64
}

// request records a request of size bytes. It allocates only for ApiVersions, and when the client ID changes.
func (a *activity) request(r *request, size int) {
	a.received.Add(int64(size + protocol.FrameLenSize))
	if id := clipped(r.header.ClientID); id != loadText(&a.clientID) {
		a.clientID.Store(new(strings.Clone(id)))
	}
	if r.header.Key == protocol.ApiVersions && r.header.Version >= 3 {
		body := kbin.Reader{Src: r.body}
		name, version := body.CompactString(), body.CompactString()
		if body.Ok() {
			a.software.Store(new(strings.Clone(clipped(name + " " + version))))
		}
	}
}

// countSent counts the bytes of a response, for the metrics and for the connection.
func (k *conn) countSent(bytes int) {
	k.s.m.bytesOut.Add(float64(bytes))
	k.activity.sent.Add(int64(bytes))
}

func clipped(s string) string { return s[:min(len(s), maxClientText)] }

func loadText(p *atomic.Pointer[string]) string {
	if s := p.Load(); s != nil {
		return *s
	}
	return ""
}

// clientList holds the connections of authenticated Kafka clients, for operators. The zero value is empty.
type clientList struct {
	mu    sync.Mutex           // guards conns and local
	conns map[*conn]ClientInfo // only the fields of ClientInfo that never change
	local int                  // numbers the connections to the local socket, which have no address
}

// add lists a connection. Only the connection's reader may call it.
func (l *clientList) add(k *conn) {
	info := ClientInfo{Peer: k.socket.RemoteAddr().String(), Principal: k.identity.Principal, Connected: k.s.now()}
	info.Name = info.Peer + " -> " + k.socket.LocalAddr().String()
	l.mu.Lock()
	defer l.mu.Unlock()
	if k.listener == LocalListener {
		l.local++
		info.Name = fmt.Sprintf("local-%d", l.local)
		info.Peer = info.Name
	}
	if l.conns == nil {
		l.conns = map[*conn]ClientInfo{}
	}
	l.conns[k] = info
}

func (l *clientList) remove(k *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, k)
}

func (l *clientList) snapshot() map[*conn]ClientInfo {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.conns)
}

// Clients lists the connections of Kafka clients, sorted by name. It omits those that are being closed.
func (s *Server) Clients() []ClientInfo {
	var all []ClientInfo
	for k, info := range s.clients.snapshot() {
		if k.stopping() {
			continue
		}
		info.ClientID, info.Software = loadText(&k.activity.clientID), loadText(&k.activity.software)
		info.Received, info.Sent = k.activity.received.Load(), k.activity.sent.Load()
		all = append(all, info)
	}
	slices.SortFunc(all, func(a, b ClientInfo) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// CloseClient closes the connection with this name, and reports whether there was one. No further request is read from it.
func (s *Server) CloseClient(name string) bool {
	for k, info := range s.clients.snapshot() {
		if info.Name == name && !k.stopping() {
			k.stopReading()
			time.AfterFunc(closeGrace, k.kill)
			return true
		}
	}
	return false
}
