package kafka

// AlterReplicaLogDirs (key 34, versions 1 to 2)
//
// A broker has one data directory, so nothing moves. As on a Kafka broker with one directory, the request succeeds for
// a replica that is already in the named directory.

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

func handleAlterReplicaLogDirs(
	s *Server, _ *requestContext, req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse,
) {
	img, own := s.image(), s.logDir()
	answerLogDirs(req, resp, func(dir, topic string, partition int32) int16 {
		if dir != own {
			return protocol.LogDirNotFound
		}
		t := img.Topic(topic)
		if t == nil || partition < 0 || int(partition) >= len(t.Partitions) {
			return protocol.UnknownTopicOrPartition
		}
		if _, here := t.Partitions[partition].OnNode(s.node.Self()); !here {
			return protocol.ReplicaNotAvailable
		}
		return 0
	})
}

// checkAlterReplicaLogDirs builds its own refusal, because the response does not have the shape of the request.
func checkAlterReplicaLogDirs(q *accessCheck) {
	onCluster(opAlter).check(q)
	if q.done {
		req := q.req.(*kmsg.AlterReplicaLogDirsRequest)
		resp := req.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
		answerLogDirs(req, resp, func(string, string, int32) int16 { return protocol.ClusterAuthorizationFailed })
		q.refusal = resp
	}
}

// answerLogDirs lists each requested partition once. If several directories name a partition, the last one applies.
func answerLogDirs(
	req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse,
	code func(dir, topic string, partition int32) int16,
) {
	topics, partitions := map[string]int{}, map[[2]int]int{} // positions in the response
	for _, dir := range req.Dirs {
		for _, t := range dir.Topics {
			i, listed := topics[t.Topic]
			if !listed {
				i = len(resp.Topics)
				topics[t.Topic] = i
				resp.Topics = append(resp.Topics, kmsg.AlterReplicaLogDirsResponseTopic{Topic: strings.Clone(t.Topic)})
			}
			out := &resp.Topics[i]
			for _, p := range t.Partitions {
				k, listed := partitions[[2]int{i, int(p)}]
				if !listed {
					k = len(out.Partitions)
					partitions[[2]int{i, int(p)}] = k
					out.Partitions = append(out.Partitions,
						kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: p})
				}
				out.Partitions[k].ErrorCode = code(dir.Dir, t.Topic, p)
			}
		}
	}
}
