package server

import (
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
	"github.com/balsa-broker/balsa/service/rocketmq/search"
)

// openGateway creates the gateway, through which all front ends reach messages. The services must have started.
func (s *Server) openGateway(node *cluster.Node) (err error) {
	now := s.env.Now
	if now == nil {
		now = time.Now
	}

	s.rocketMQServices = &gateway.RocketMQServices{
		Queues: s.queues, Reader: reader.New(node, s.queues.Waker), Search: search.New(node, s.queues.Keys, s.memory),
		Pop: s.pop,
	}
	s.pop.Start(pop.Options{
		Node: node, Shares: s.shares, Groups: s.groups, Reader: s.rocketMQServices.Reader, Waker: s.queues.Waker,
		Speedup: s.env.RenewalSpeedup,
	})
	s.gateway, err = gateway.New(gateway.Options{
		Guard: s.guard, Quotas: s.listener.Quotas(), Memory: s.memory, Schemas: s.queues.Schemas,
		Drops: s.queues.Drops, Usage: s.usage.Load(),
		Batches: gateway.BatchOptions{
			Replica: node.Partition, Shares: s.shares, Now: now, QueueTime: node.MedianTime,
			PrepareQueue: s.queues.PrepareAppend, ExpectAdmission: s.queues.ExpectAdmission,
			CheckRoom: s.queues.CheckRoom,
			Logger:    loglevel.For(s.o.Logger, loglevel.Broker),
		},
		Image: node.Image, Config: node.Config, Lease: s.queues.AwaitLease,
		Queues: s.queues, Cluster: node.WithAdmin(), RocketMQ: s.rocketMQServices,
	})
	return err
}
