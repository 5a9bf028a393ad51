package server

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// unreadyPatience is how long the broker may be unready before that is logged. A change of controller, or opening
	// the replicas of a new topic, usually takes less.
	unreadyPatience = 5 * time.Second
	// unreadyRepeat is the least time between two lines that say why the broker is still not ready.
	unreadyRepeat = 30 * time.Second
)

func (s *Server) logStart() {
	c := s.o.Config
	s.o.Logger.Info("The broker is starting", "version", s.o.Version, "commit", s.o.Commit, "pid", os.Getpid(),
		"data_dir", c.DataDir(), "kafka", strings.Join(c.Listeners(), ","), "cluster_listen", c.ClusterListen(),
		"gossip_listen", c.GossipListen(), "http", s.httpAt)
}

// logReadiness logs when the broker becomes ready, and why it is not, until it stops. The causes have their own
// warnings.
func (s *Server) logReadiness(node *cluster.Node) {
	started, reason, due := false, "", time.Now().Add(unreadyPatience)
	for pause := 5 * readyPoll; retry.Sleep(s.ctx, pause) == nil; {
		if err := s.Ready(); err != nil {
			if time.Now().After(due) && err.Error() != reason {
				reason, due = err.Error(), time.Now().Add(unreadyRepeat)
				s.o.Logger.Info("The broker is not ready", "reason", reason)
			}
			continue
		}
		if !started {
			started, pause = true, time.Second
			s.logReady(node)
			s.logSharedAddresses(node)
		} else if reason != "" {
			s.o.Logger.Info("The broker is ready again")
		}
		reason, due = "", time.Now().Add(unreadyPatience)
	}
}

// logReady logs the result of opening the replicas, and the addresses that were not known at the start.
func (s *Server) logReady(node *cluster.Node) {
	var advertised, amqp []string
	for _, l := range s.addresses.Kafka {
		advertised = append(advertised, l.Name+"://"+cmp.Or(l.Advertise, l.Listen))
	}
	s.mu.Lock()
	for _, socket := range s.amqpSockets {
		amqp = append(amqp, socket.Addr().String())
	}
	rocketMQ := strings.Join(s.nameServers, ",")
	grpc := strings.Join(s.grpcAddresses, ",")
	s.mu.Unlock()
	status := node.Status()
	s.o.Logger.Info("The broker is ready", "took", elapsed(s.began), "cluster", status.ClusterID,
		"replicas", status.Replicas, "failed_replicas", len(status.Failed),
		"advertised", strings.Join(advertised, ","), "amqp", strings.Join(amqp, ","), "rocketmq", rocketMQ,
		"rocketmq_grpc", grpc)
}

// logSharedAddresses warns of live brokers that advertise one of this broker's addresses.
func (s *Server) logSharedAddresses(node *cluster.Node) {
	brokers := node.Image().Brokers
	self := brokers[node.Self()]
	if self == nil {
		return
	}
	for _, own := range self.Listeners {
		same := func(l meta.Listener) bool { return strings.EqualFold(l.Host, own.Host) && l.Port == own.Port }
		for id, b := range brokers {
			if id != self.ID && node.Alive(id) && slices.ContainsFunc(b.Listeners, same) {
				s.o.Logger.Warn("Another broker advertises the same address, so clients reach only one of the two",
					"peer", id, "listener", own.Name, "host", own.Host, "port", own.Port)
			}
		}
	}
}

// logEnd writes the last line of the log. stopErr is the result of the stop that began at the given time.
func (s *Server) logEnd(began time.Time, stopErr error) {
	log := s.o.Logger.With("took", elapsed(began), "uptime", elapsed(s.began))
	switch failure := s.failure.Load(); {
	case failure != nil:
		log.Error("The broker has stopped after a failure", "err", errors.Join(*failure, stopErr))
	case stopErr != nil:
		log.Error("The broker has stopped with errors", "err", stopErr)
	default:
		log.Info("The broker has stopped")
	}
}

func elapsed(since time.Time) string { return time.Since(since).Round(time.Millisecond).String() }
