package listener

import (
	"cmp"
	"net"
	"strconv"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/containernet"
)

// View translates the advertised address 127.0.0.1 for one client outside the broker's container; see
// docs/design/image.md. A nil View changes nothing.
type View struct {
	config func() *config.Broker
	direct string // the IP address to which the client connected; empty if it came through a published port
}

// viewOf returns the View of a new connection.
func (s *Server) viewOf(nc net.Conn) *View {
	mode := s.o.Config().AdvertiseMode()
	if mode == config.AdvertiseFixed {
		return nil
	}
	if socket, ok := TCPSocket(nc); ok {
		nc = socket // The routes that matter are those of the load balancer.
	}
	to, _ := nc.LocalAddr().(*net.TCPAddr)
	from, _ := nc.RemoteAddr().(*net.TCPAddr)
	if to == nil || from == nil || from.IP.IsLoopback() {
		return nil
	}
	if mode == config.AdvertiseContainer {
		neighbour, err := containernet.IsNeighbour(to.AddrPort().Addr().Unmap(), from.AddrPort().Addr().Unmap())
		if err != nil {
			s.o.Logger.Warn("the routes are unknown, so a client gets the published port", "remote", from, "err", err)
		}
		if !neighbour {
			return &View{config: s.o.Config}
		}
	}
	return &View{direct: to.IP.String()}
}

// HostPort returns the host and port at which the client reaches an advertised address.
func (v *View) HostPort(host string, port int32) (string, int32) {
	switch {
	case v == nil || host != "127.0.0.1":
		return host, port
	case v.direct != "":
		return v.direct, port
	}
	published, port := v.config().Published(port)
	return cmp.Or(published, host), port
}

// Address is HostPort for an address of the form host:port.
func (v *View) Address(address string) string {
	host, text, _ := net.SplitHostPort(address)
	advertised, err := strconv.ParseUint(text, 10, 16)
	if v == nil || err != nil {
		return address
	}
	host, port := v.HostPort(host, int32(advertised))
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}
