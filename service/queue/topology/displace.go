package topology

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// displaceUnused deletes the Kafka topic that has the name of a new queue, if the topic exists only because a client
// has asked for its metadata: it was created automatically, and nobody has written to it, changed it or bound it.
// Otherwise, and after any failure, the topic stays, and the declaration is refused because of it.
func (s *Topology) displaceUnused(ctx context.Context, d Declare) {
	t := s.displaceable(d)
	if t == nil {
		return
	}

	// Seal every replica, so that no leader acknowledges a first record before the deletion. The seals last much
	// longer than the deletion may take.
	ctx, cancel := context.WithTimeout(ctx, rpc.SealTime/6)
	defer cancel()
	for i, p := range t.Partitions {
		request := rpc.Request(meta.PartitionKey{Topic: t.ID, Partition: int32(i)}, rpc.SealIfEmpty)
		for _, r := range p.Replicas {
			answer, err := s.Node.Call(ctx, r.Node, clusterwire.KindStream, binary.AppendVarint(request, 0))
			if err != nil || !bytes.Equal(answer, []byte{rpc.Sealed}) {
				return
			}
		}
	}

	// A change of the topic meanwhile, such as a new partition or a move, may have added replicas without a seal.
	if img := s.Node.Image(); img.TopicByID(t.ID) != t || !s.isUnclaimed(img, t) {
		return
	}
	if err := s.Node.Admin.DeleteTopics(ctx, []meta.TopicID{t.ID})[0]; err == nil {
		s.Log.Info("An empty topic that was created automatically gives way to a queue", "topic", t.Name)
	}
}

// displaceable returns the topic that gives way to a declaration if it has no records, or nil.
func (s *Topology) displaceable(d Declare) *meta.Topic {
	img := s.Node.Image()
	t := img.Queue(d.VHost, d.Name)
	if t == nil || !d.MayDisplace || d.Passive || !s.isUnclaimed(img, t) {
		return nil
	}

	// Only a valid declaration of a queue needs the name. A stream uses the topic.
	if q, err := d.queue(); err != nil || q.Stream {
		return nil
	}
	return t
}

// isUnclaimed reports whether the metadata shows no use of an automatically created topic.
func (s *Topology) isUnclaimed(img *meta.Image, t *meta.Topic) bool {
	c := s.Node.Config()
	return img.Feature(meta.FeatureBalsa) >= meta.KeptLevel && t.ID.IsAutomatic() && t.Mirror == nil &&
		len(t.Configs) == 0 && len(t.Partitions) == int(c.NumPartitions()) && !img.IsBound(t) && c.DeleteTopics()
}
