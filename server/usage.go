package server

import (
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/service/usage"
)

// startUsage starts to measure and limit the virtual hosts. The queue service must have started.
func (s *Server) startUsage(node *cluster.Node) {
	o := usage.Options{
		Node: node, FS: s.env.fileSystem(), Dir: filepath.Join(s.o.Config.DataDir(), datadir.UsageDir),
		Logger: loglevel.For(s.o.Logger, loglevel.Broker),
	}
	if s.o.Memory != nil { // Otherwise the broker shares its process, whose load says nothing about the broker's.
		o.CPUWait = new(cpuWaits).mean
	}
	service := usage.Start(o)
	s.usage.Store(service)
	s.registry.MustRegister(service)
	s.queues.Volumes().ObserveIn(service.CountStored)

	// The clients of the default virtual host are not one team, so each of its topics keeps a share of its own.
	s.memory.SetTeams(func(id [16]byte) string {
		if t := node.Image().TopicByID(id); t != nil && t.VHost() != meta.DefaultVHost {
			return t.VHost()
		}
		return ""
	})
}
