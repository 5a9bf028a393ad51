package kafka

// DescribeLogDirs (key 35, versions 1 to 5)
//
// Reports the one data directory, with all open replicas or the requested ones. OffsetLag is how far the log end is
// below the high watermark, which is 0 for a healthy replica.
//
// Deviation from Kafka: from version 2, a partition that this broker leads has the tagged field api.ReplicaLagTag,
// with the bytes that each other replica is missing. api.TrafficTag adds counters of traffic. Other clients skip
// unknown tags.

import (
	"encoding/binary"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

func encodeLacks(lacks []partition.ReplicaBacklog) []byte {
	var b []byte
	for _, l := range lacks {
		b = binary.BigEndian.AppendUint32(b, uint32(l.Replica.Node))
		b = binary.BigEndian.AppendUint64(b, uint64(l.Bytes))
	}
	return b
}

// logDir returns the name under which clients know the data directory.
func (s *Server) logDir() string {
	dir := s.config().DataDir()
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}

func handleDescribeLogDirs(
	s *Server, r *requestContext, req *kmsg.DescribeLogDirsRequest, resp *kmsg.DescribeLogDirsResponse,
) {
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = s.logDir()
	if free, total, err := vfs.OS().Free(dir.Dir); err != nil {
		s.log.Warn("cannot tell how full the disk is", "dir", dir.Dir, "error", err)
		dir.ErrorCode = protocol.KafkaStorageError
	} else if !r.identity.IsMember() { // the disk's use includes that of other teams
		dir.TotalBytes, dir.UsableBytes = int64(total), int64(free)
	}
	traffic := api.TagValue(&req.UnknownTags, api.TrafficTag) != nil
	if traffic {
		resp.UnknownTags.Set(api.TrafficTag, nil)
	}
	img := s.node.Image()
	if req.Topics == nil {
		for t := range img.Topics() {
			if r.space.Shows(t) {
				dir.Topics = s.addReplicas(dir.Topics, t, nil, traffic)
			}
		}
	} else {
		named := seen[string]{}
		for _, a := range req.Topics {
			if t := img.Topic(a.Topic); t != nil && !named.again(t.Name) {
				wanted := make(map[int32]bool, len(a.Partitions))
				for _, p := range a.Partitions {
					wanted[p] = true
				}
				dir.Topics = s.addReplicas(dir.Topics, t, wanted, traffic)
			}
		}
	}
	resp.Dirs = append(resp.Dirs, dir)
}

// addReplicas appends the topic's replicas that are open on this broker. If the map wanted is not nil, only the
// partitions in it are included.
func (s *Server) addReplicas(
	to []kmsg.DescribeLogDirsResponseDirTopic, t *meta.Topic, wanted map[int32]bool, traffic bool,
) []kmsg.DescribeLogDirsResponseDirTopic {
	rt := kmsg.NewDescribeLogDirsResponseDirTopic()
	rt.Topic = t.Name
	for i := range t.Partitions {
		id := t.Partitions[i].ID
		if wanted != nil && !wanted[id] {
			continue
		}
		rp := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		rp.Partition = id
		if s.node.Unwritten(t.ID, id) { // Partition would load the replica, which then needs more memory
			rt.Partitions = append(rt.Partitions, rp)
			continue
		}
		p, ok := s.node.Partition(t.ID, id)
		if !ok {
			continue
		}
		st := p.Status()
		rp.Size, rp.OffsetLag = st.Size, max(0, st.HighWatermark-st.LogEnd)
		if traffic {
			counts := api.ReplicaTraffic{Written: p.Traffic().Written.Load(), Read: p.Traffic().Read.Load()}
			rp.UnknownTags.Set(api.TrafficTag, counts.Encode())
		}
		if lacks, err := p.Followers().Backlogs(); err == nil && len(lacks) > 0 {
			rp.UnknownTags.Set(api.ReplicaLagTag, encodeLacks(lacks))
		}
		rt.Partitions = append(rt.Partitions, rp)
	}
	if len(rt.Partitions) == 0 {
		return to
	}
	return append(to, rt)
}
