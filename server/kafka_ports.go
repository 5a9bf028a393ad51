package server

import (
	"net"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// kafkaPort is the port of a Kafka listener.
type kafkaPort struct {
	name, address string
	socket        net.Listener // nil while the port is closed
}

// tryKafka checks that the port of each Kafka listener can be opened, and returns the advertised addresses. A port that
// the system has chosen stays open, because the system could give it to another socket before the broker is ready.
func (s *Server) tryKafka() (advertised []meta.Listener, err error) {
	for _, l := range s.addresses.Kafka {
		socket, err := s.env.listen("kafka-listen", l.Listen)
		if err != nil {
			return nil, err
		}
		port := kafkaPort{name: l.Name, address: socket.Addr().String()}
		if portOf(l.Listen) == "0" {
			port.socket = socket
		} else {
			_ = socket.Close()
		}
		s.kafkaPorts = append(s.kafkaPorts, port)
		at, err := advertisedListener(l, socket.Addr())
		if err != nil {
			return nil, err
		}
		advertised = append(advertised, at)
	}
	s.kafkaAt = s.kafkaPorts[0].address
	return advertised, nil
}

// listenKafka opens the ports that are still closed. The caller holds mu.
func (s *Server) listenKafka() (err error) {
	for i, p := range s.kafkaPorts {
		if p.socket != nil {
			continue
		}
		if s.kafkaPorts[i].socket, err = s.env.listen("kafka-listen", p.address); err != nil {
			return err
		}
	}
	return nil
}

// releaseKafkaPorts closes the ports that are open but not served. The caller holds mu.
func (s *Server) releaseKafkaPorts() {
	for _, p := range s.kafkaPorts {
		if p.socket != nil {
			_ = p.socket.Close()
		}
	}
	s.kafkaPorts = nil
}
