package server

import (
	"cmp"
	"errors"
	"net"
	"strconv"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/server/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/grpc"
)

// vipOffset is how far the port of the VIP channel is below the gateway's port. Java's client before 4.5.1 uses it.
const vipOffset = 2

// rocketMQPorts are the open sockets of the RocketMQ listeners.
type rocketMQPorts struct {
	sockets     []namedSocket
	nameServers []string
	gateways    []rocketmq.Gateway
}

func (p *rocketMQPorts) close() {
	for _, socket := range p.sockets {
		_ = socket.Close()
	}
}

// open opens the two ports that a listener needs. The gateway comes first, so that of several brokers that start with
// the same settings, one gets both ports.
func (p *rocketMQPorts) open(env *Environment, l config.RocketMQListener) error {
	gateway, err := env.listen("set", l.Gateway)
	if e, ok := errors.AsType[*SettingError](err); ok {
		e.Value = "balsa.rocketmq.gateway.port=" + portOf(l.Gateway)
	}
	if err != nil {
		return err
	}
	p.sockets = append(p.sockets, namedSocket{gateway, l.Name})
	nameServer, err := env.listen("rocketmq-listen", l.Address)
	if err != nil {
		return err
	}
	p.sockets = append(p.sockets, namedSocket{nameServer, l.Name})
	p.nameServers = append(p.nameServers, nameServer.Addr().String())
	advertised := net.JoinHostPort(l.AdvertisedHost, cmp.Or(l.AdvertisedPort, portOf(gateway.Addr().String())))
	p.gateways = append(p.gateways, rocketmq.Gateway{Listener: l.Name, Address: advertised})
	return nil
}

// openRocketMQPorts opens the ports of all listeners, or none.
func (s *Server) openRocketMQPorts(list []config.RocketMQListener) (p rocketMQPorts, err error) {
	for _, l := range list {
		if err := p.open(&s.env, l); err != nil {
			p.close()
			return rocketMQPorts{}, err
		}
	}
	return p, nil
}

// tryRocketMQ checks that the RocketMQ ports can be opened, if they are configured explicitly.
func (s *Server) tryRocketMQ() error {
	if _, explicit := s.o.Config.RocketMQGRPCListeners(); explicit {
		sockets, err := s.listenGRPC()
		(&rocketMQPorts{sockets: sockets}).close()
		if err != nil {
			return err
		}
	}

	list, explicit := s.o.Config.RocketMQListeners()
	if !explicit {
		return nil
	}
	ports, err := s.openRocketMQPorts(list)
	ports.close()
	return err
}

// listenRocketMQ opens the RocketMQ ports. If a default port is in use, for example by RocketMQ or by another broker,
// the broker runs without them, and routes leave it out. The port of the VIP channel is always optional.
func (s *Server) listenRocketMQ() (rocketMQPorts, error) {
	list, explicit := s.o.Config.RocketMQListeners()
	ports, err := s.openRocketMQPorts(list)
	if err != nil && explicit {
		return ports, err
	}
	if e, ok := errors.AsType[*SettingError](err); ok { // The user passed no flag.
		err = errors.New("the default " + e.Value + " cannot be used: " + e.Problem)
	}
	if err != nil {
		s.o.Logger.Warn("this broker has no ports for RocketMQ clients", "err", err)
		return ports, nil
	}
	for _, l := range list {
		host, text, _ := net.SplitHostPort(l.Gateway)
		port, _ := strconv.Atoi(text)
		if port <= vipOffset {
			continue
		}
		socket, err := s.env.listenTCP(net.JoinHostPort(host, strconv.Itoa(port-vipOffset)))
		if err != nil {
			s.o.Logger.Warn("there is no VIP channel for RocketMQ's Java client before 4.5.1", "err", err)
			continue
		}
		ports.sockets = append(ports.sockets, namedSocket{socket, l.Name})
	}
	return ports, nil
}

// listenGRPC opens the ports for gRPC. The default port is optional, because many other servers use it.
func (s *Server) listenGRPC() (sockets []namedSocket, _ error) {
	list, explicit := s.o.Config.RocketMQGRPCListeners()
	for _, l := range list {
		socket, err := s.env.listen("set", l.Address)
		e, isSetting := errors.AsType[*SettingError](err)
		switch {
		case err == nil:
			sockets = append(sockets, namedSocket{socket, l.Name})
		case !explicit && isSetting:
			s.o.Logger.Warn("this broker has no port for RocketMQ's gRPC clients; set balsa.rocketmq.grpc.port",
				"address", l.Address, "err", e.Problem)
		case isSetting:
			e.Value = config.RocketMQGRPC + "=" + portOf(l.Address)
			fallthrough
		default:
			(&rocketMQPorts{sockets: sockets}).close()
			return nil, err
		}
	}
	return sockets, nil
}

// serveGRPC opens the ports for gRPC, after serveRocketMQ. The caller holds mu.
func (s *Server) serveGRPC() error {
	sockets, err := s.listenGRPC()
	if err != nil {
		return err
	}
	s.grpc = grpc.New(s.rocketMQ, s.config, loglevel.For(s.o.Logger, loglevel.RocketMQ))
	for _, l := range sockets {
		s.grpcAddresses = append(s.grpcAddresses, l.Addr().String())
		s.ports = append(s.ports, s.listener.Listen(l.Listener, l.name, s.grpc.Protocol()))
	}
	return nil
}

// serveRocketMQ creates the RocketMQ server and opens its ports. A broker without such ports needs the server too,
// because other gateways read the partitions that it leads. The caller holds mu.
func (s *Server) serveRocketMQ(node *cluster.Node) error {
	ports, err := s.listenRocketMQ()
	if err != nil {
		return err
	}
	s.rocketMQ, err = rocketmq.New(rocketmq.Options{
		Node: node, Queues: s.queues, FindCoordinator: s.groups.Find, Gateway: s.gateway,
		Logs: s.rocketMQServices.Reader, Searches: s.rocketMQServices.Search.Handler(),
		Gateways: ports.gateways, Logger: s.o.Logger, Registry: s.registry,
		Locks: s.locks, Committed: s.groups.Committed,
	})
	if err != nil {
		ports.close()
		return err
	}
	s.nameServers = ports.nameServers
	for _, l := range ports.sockets {
		s.ports = append(s.ports, s.listener.Listen(l.Listener, l.name, s.rocketMQ.Protocol()))
	}
	return s.serveGRPC()
}

// rocketMQServer returns nil until the broker serves clients.
func (s *Server) rocketMQServer() *rocketmq.Server {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rocketMQ
}

// RocketMQAddress returns the address at which the broker is a name server for RocketMQ clients. It is empty until the
// broker is ready, and if the broker has no such port.
func (s *Server) RocketMQAddress() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.nameServers) == 0 {
		return ""
	}
	return s.nameServers[0]
}

// RocketMQGRPCAddress is like RocketMQAddress for the gRPC clients of RocketMQ 5.
func (s *Server) RocketMQGRPCAddress() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.grpcAddresses) == 0 {
		return ""
	}
	return s.grpcAddresses[0]
}
