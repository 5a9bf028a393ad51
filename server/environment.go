package server

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Environment is the machine that a broker runs on. Tests and simulations replace parts of it; a zero field selects the
// real thing. It is not public API.
type Environment struct {
	// Listen opens all TCP ports except that of gossip. If it is set, the broker has no local socket.
	Listen func(address string) (net.Listener, error)
	// Dial connects to other brokers, to the sources of mirrors, to the ends of links, and to ZeroMQ peers.
	Dial            func(ctx context.Context, address string) (net.Conn, error)
	GossipTransport memberlist.Transport
	// FS holds the partitions and the broker's identity. The votes and the controller's log are always real files.
	FS vfs.FS
	// Store replaces the object store that balsa.remote.url names.
	Store remote.Store
	// Now is the wall clock. Timeouts and leases do not use it.
	Now    func() time.Time
	Timing timing.Settings
	// RenewalSpeedup is pop.Options.Speedup.
	RenewalSpeedup int

	// These fields are described in cluster.Options.
	BootID          string
	ReserveBytes    int64
	JournalFrom     int
	JournalGrows    bool
	ControllerStore func()
	VoteStore       func()
}

func (e *Environment) fileSystem() vfs.FS {
	if e.FS != nil {
		return e.FS
	}
	return vfs.OS()
}

func (e *Environment) listenTCP(address string) (net.Listener, error) {
	if e.Listen != nil {
		return e.Listen(address)
	}
	return net.Listen("tcp", address)
}

func (e *Environment) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	if e.Dial != nil {
		return e.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// listen opens a TCP socket. Its error names the flag to change.
func (e *Environment) listen(flag, address string) (net.Listener, error) {
	l, err := e.listenTCP(address)
	if err != nil {
		return nil, listenError(flag, address, err)
	}
	return l, nil
}
