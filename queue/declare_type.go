package queue

import (
	"cmp"
	"maps"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// withDefaultType adds the default queue type of the virtual host or the cluster to a declaration that names no type. As in RabbitMQ,
// a queue that could not be a quorum queue stays classic. A queue that exists keeps its type when the default changes.
func (s *Service) withDefaultType(d Declare) Declare {
	eligible := d.Name != "" && d.Durable && !d.Passive && !d.Exclusive && !d.AutoDelete && !d.byBroker
	if !eligible || d.Arguments["x-queue-type"] != nil || d.Arguments[meta.ForwardExchange] != nil {
		return d
	}
	img := s.node.Image()
	kind := cmp.Or(img.VHostSettings(d.VHost).DefaultQueueType, s.node.Config().AMQPDefaultQueueType())
	if t := img.Queue(d.VHost, d.Name); kind == "classic" || (t != nil && t.HasLedger()) {
		return d
	}
	arguments := fieldtable.Table{}
	maps.Copy(arguments, d.Arguments)
	arguments["x-queue-type"] = kind
	d.Arguments = arguments
	return d
}
