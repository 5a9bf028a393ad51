package balsatest

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	listenerName = "CLIENT"
	anyPort      = "127.0.0.1:0"
)

// The indexes in ports.
const (
	clientPort = iota
	nameServerPort
	gatewayPort
	grpcPort
	httpPort
	clusterPort
	portCount
)

// ports are a broker's listening sockets. They stay open while the broker restarts, because the system could otherwise
// give their numbers to a parallel test.
type ports [portCount]*net.TCPListener

func (p *ports) open() (err error) {
	for i := range p {
		if p[i], err = net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}); err != nil {
			return err
		}
	}
	return nil
}

func (p *ports) close() (err error) {
	for _, socket := range p {
		if socket != nil {
			err = errors.Join(err, socket.Close())
		}
	}
	return err
}

func (p *ports) address(i int) string { return p[i].Addr().String() }

// settings returns the settings of a single broker on these ports. RocketMQ's gateway is configured with port 0, so
// that the broker does not open the VIP channel on a neighboring port.
func (p *ports) settings() map[string]string {
	return map[string]string{
		"listeners": listenerName + "://" + p.address(clientPort), "balsa.amqp.listen": "",
		"balsa.rocketmq.listen": p.address(nameServerPort), "balsa.rocketmq.gateway.port": "0",
		"balsa.rocketmq.grpc.port": strconv.Itoa(p[grpcPort].Addr().(*net.TCPAddr).Port),
		"balsa.http.listen":        p.address(httpPort), "balsa.cluster.listen": p.address(clusterPort),
		"balsa.gossip.listen": anyPort, "balsa.join": "", "balsa.bootstrap.expect": "1",
	}
}

// lend returns a listener for an address of the settings. The previous one for that address must be closed.
func (p *ports) lend(address string) (net.Listener, error) {
	if address == anyPort {
		address = p.address(gatewayPort)
	}
	for i, socket := range p {
		if p.address(i) == address {
			return &lentListener{socket: socket}, socket.SetDeadline(time.Time{})
		}
	}
	return nil, fmt.Errorf("%s is not a port of this broker", address)
}

// lentListener is a listener whose Close leaves the socket open.
type lentListener struct {
	socket *net.TCPListener
	closed atomic.Bool
}

func (l *lentListener) Addr() net.Addr { return l.socket.Addr() }

func (l *lentListener) Accept() (net.Conn, error) {
	if l.closed.Load() {
		return nil, net.ErrClosed
	}
	conn, err := l.socket.Accept()
	if err != nil && l.closed.Load() {
		err = net.ErrClosed
	}
	return conn, err
}

func (l *lentListener) Close() error {
	if l.closed.Swap(true) {
		return net.ErrClosed
	}
	return l.socket.SetDeadline(time.Unix(1, 0)) // interrupts Accept
}
