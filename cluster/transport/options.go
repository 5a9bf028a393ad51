package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
)

// PeerEvent reports that a connection to a broker was established or lost. A broker's events are delivered one at a
// time, in order. A loss may be followed by another event with Ended set, if a later dial finds the process gone.
type PeerEvent struct {
	Node int32
	Up   bool
	// Refused is set if the peer reset or closed the connection, or refused a dial. It is false after a timeout.
	Refused bool
	// Ended is set if a dial was refused, which shows that nothing listens at the address. A reset does not show that,
	// because it may come from the network.
	Ended bool
	Err   error // the cause, if Up is false
}

// Witness compares what two brokers remember of each other. Its methods are called concurrently, and must not block.
type Witness interface {
	// Testify returns up to 2,500 bytes for the handshake with a peer.
	Testify(peer int32) string
	// Admit receives the testimony of a peer in the same cluster, even if that peer has refused the connection. The
	// testimony of an older version is empty. An error refuses the connection.
	Admit(peer int32, testimony string) error
	// Claimed reports that a member of a cluster to which this broker does not belong has dialed this broker's node ID.
	Claimed(peer int32, cluster string)
	// Replicated reports that a local replica has answered a request with entries, or has sent entries. It is called on
	// the path of every append.
	Replicated()
}

// noWitness admits every peer.
type noWitness struct{}

func (noWitness) Testify(int32) string      { return "" }
func (noWitness) Admit(int32, string) error { return nil }
func (noWitness) Claimed(int32, string)     {}
func (noWitness) Replicated()               {}

// Options configures a Mux. Node, ClusterID, Listener and Resolve are required. Other zero values select defaults.
type Options struct {
	Node        int32
	Incarnation uint64        // the incarnation of the data directory
	ClusterID   func() string // returns "" before bootstrap; any peer's cluster ID is accepted then
	Version     string        // the software version, for logs
	Listener    net.Listener  // New takes ownership of the listener
	// Resolve gives the current address of a peer; host names are resolved again at each dial.
	Resolve func(node int32) (addr string, ok bool)
	Dial    func(ctx context.Context, addr string) (net.Conn, error) // nil: net.Dialer
	OnPeer  func(PeerEvent)                                          // must not block
	Logger  *slog.Logger                                             // nil: none
	// Shortcut, if set, may give an address that is dialed before the one from Resolve. The peer's certificate must
	// still match the host from Resolve.
	Shortcut func(node int32) (addr string, ok bool)
	// Relay reports whether a broker that cannot be reached directly may be reached through another broker. If it is
	// nil, connections are never relayed.
	Relay func(node int32) bool
	// Replicates reports whether a connected broker is expected to answer a vote request. If it is nil, all are.
	Replicates func(node int32) bool
	// Stopping reports whether a broker has announced its stop, so that losing it is no warning. It may be nil.
	Stopping func(node int32) bool
	// Witness takes part in each handshake. It may be nil.
	Witness Witness
	// VitalKinds lists the kinds of calls that client load must not crowd out. They are counted separately against
	// MaxConcurrentCall.
	VitalKinds []uint8
	// ElectionKinds lists the kinds of calls that use the election connection. Their responses must be small.
	ElectionKinds []uint8

	// ServerTLS and ClientTLS return the TLS configuration for inbound and outbound connections. They are called for
	// each connection, because certificates change. Both list the CAs that sign broker certificates, and ServerTLS
	// requires a client certificate. If one is nil or returns nil, that direction uses plaintext. RequireTLS rejects
	// inbound plaintext.
	ServerTLS, ClientTLS func() *tls.Config
	RequireTLS           bool
	// Credentials is set if the results of both functions may change in a way that affects open connections.
	Credentials Credentials

	// Heartbeat is the interval within which idle heartbeats and empty AppendEntries are batched into one write per
	// connection. Default 25 ms.
	Heartbeat time.Duration
	// Repeat is how often an unchanged commit index is resent to a follower that is caught up. The result of
	// Endpoint.Progress may therefore be this old. Default 10 s.
	Repeat time.Duration
	// RPCTimeout bounds heartbeats, pre-votes and TimeoutNow. Default 5 s.
	RPCTimeout time.Duration
	// AppendTimeout is how long an AppendEntries or a vote may make no progress. It must allow for slow fsyncs.
	// Default 30 s.
	AppendTimeout time.Duration
	// ConnectWait is how long Raft's requests wait for a lost broker before they fail. A leader's requests to a member
	// of its group keep waiting, and check at this interval whether they are still needed. Default 15 s.
	ConnectWait time.Duration
	// A connection is pinged every PingInterval, and closed after SilenceTimeout without any data. Defaults 1 s and 3
	// s.
	PingInterval   time.Duration
	SilenceTimeout time.Duration
	// DialTimeout limits opening a connection, and HandshakeTimeout limits the handshake that follows. The defaults are
	// 2 s and 3 s.
	HandshakeTimeout time.Duration
	DialTimeout      time.Duration

	MaxFrameBytes int // size of one frame; default 128 MiB
	MaxPartBytes  int // entry bytes per frame, unless a single entry is larger; default 1 MiB
	// Memory limits the entries and responses in transit. Default: unlimited.
	Memory *memory.Budget
	// MaxInFlightBytes limits the unacknowledged entry bytes between two brokers. The lower value of the two applies.
	// The default is a quarter of Memory.Receiving.
	MaxInFlightBytes int64
	// MaxFollowerBytes limits the unacknowledged entry bytes per follower. A follower buffers at most twice as much.
	// The default is half of MaxInFlightBytes, and at most 16 MiB.
	MaxFollowerBytes int64
	// MaxMergedBytes limits the entries of several requests that a follower stores together. The default is half of
	// MaxFollowerBytes, which leaves the other half for the entries that arrive during the sync.
	MaxMergedBytes int64
	// Lanes is the number of data connections to each broker. The default is one for every two processors, and at most
	// four. With fewer processors, the system calls for further connections would cost more than they gain.
	Lanes int
	// MaxCallBytes limits a call's request or response. The default is 127 MiB, because a call may carry a whole
	// message of a queue.
	MaxCallBytes      int
	MaxConcurrentCall int // concurrent inbound calls; more are rejected; default 1024
	MaxConns          int // connections from other brokers; default 1536
	Window            int // AppendEntries in flight per follower; default 128
}

func (o *Options) setDefaults() error {
	if o.Listener == nil || o.Resolve == nil {
		return errors.New("transport: Listener and Resolve must be set")
	}
	if o.RequireTLS && (o.ServerTLS == nil || o.ClientTLS == nil) {
		return errors.New("transport: RequireTLS needs ServerTLS and ClientTLS")
	}
	if o.Node < 0 {
		return errors.New("transport: node id must not be negative")
	}
	if o.ClusterID == nil {
		o.ClusterID = func() string { return "" }
	}
	if o.OnPeer == nil {
		o.OnPeer = func(PeerEvent) {}
	}
	if o.Stopping == nil {
		o.Stopping = func(int32) bool { return false }
	}
	if o.Witness == nil {
		o.Witness = noWitness{}
	}
	if o.Replicates == nil {
		o.Replicates = func(int32) bool { return true }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	def(&o.Heartbeat, 25*time.Millisecond)
	def(&o.Repeat, 10*time.Second)
	def(&o.RPCTimeout, 5*time.Second)
	def(&o.AppendTimeout, 30*time.Second)
	def(&o.ConnectWait, 15*time.Second)
	def(&o.PingInterval, time.Second)
	def(&o.SilenceTimeout, 3*time.Second)
	def(&o.HandshakeTimeout, 3*time.Second)
	def(&o.DialTimeout, 2*time.Second)
	if o.Dial == nil {
		o.Dial = dialTCP(o.DialTimeout)
		o.DialTimeout += lookupTimeout
	}
	def(&o.MaxFrameBytes, 128<<20)
	def(&o.MaxPartBytes, 1<<20)
	if o.Memory == nil {
		o.Memory = memory.NewBudget(memory.Unlimited)
	}
	def(&o.MaxInFlightBytes, o.Memory.Receiving.Limit()/4)
	def(&o.MaxFollowerBytes, min(o.MaxInFlightBytes/2, largestFollowerWindow))
	def(&o.MaxMergedBytes, o.MaxFollowerBytes/2)
	def(&o.Lanes, min(max(runtime.GOMAXPROCS(0)/2, 1), maxLanes))
	def(&o.MaxCallBytes, 127<<20)
	def(&o.MaxConcurrentCall, 1024)
	def(&o.MaxConns, 1536)
	def(&o.Window, 128)
	return nil
}

func def[T comparable](v *T, d T) {
	*v = cmp.Or(*v, d)
}

// keepAlive configures TCP keepalive, which detects dead connections in addition to the pings.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3}

// lookupTimeout is the additional time allowed for resolving a host name and trying each of its addresses. It is long
// because a resolver waits several seconds before it tries its second DNS server.
const lookupTimeout = 20 * time.Second

// dialTCP returns a dialer that tries each address of a host with its own timeout, because some may be stale.
func dialTCP(each time.Duration) func(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: keepAlive, Timeout: each}
	return func(ctx context.Context, addr string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		ips, err := net.DefaultResolver.LookupHost(ctx, host) // returns an IP address unchanged
		if err != nil {
			return nil, err
		}
		var failed []error
		for _, ip := range ips {
			nc, err := d.DialContext(ctx, "tcp", net.JoinHostPort(ip, port))
			if err == nil {
				return nc, nil
			}
			failed = append(failed, err)
		}
		// If one address refuses the connection and another does not respond, the broker may still be running. Report
		// only the addresses that did not refuse.
		if silent := slices.DeleteFunc(slices.Clone(failed), NotListening); len(silent) > 0 {
			failed = silent
		}
		return nil, errors.Join(failed...)
	}
}
