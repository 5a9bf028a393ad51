package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/quota"
)

// blockingAPIs lists the APIs whose handlers wait for replicas, the controller or group members. request_percentage is
// meant to measure the broker's work, so each such request is charged at most maxBlockingCharge.
var blockingAPIs = map[kmsg.Key]bool{
	kmsg.JoinGroup: true, kmsg.SyncGroup: true, kmsg.Heartbeat: true, kmsg.LeaveGroup: true, kmsg.OffsetCommit: true, kmsg.OffsetFetch: true,
	kmsg.OffsetDelete: true, kmsg.DeleteGroups: true, kmsg.ConsumerGroupHeartbeat: true, kmsg.TxnOffsetCommit: true, kmsg.FindCoordinator: true,
	kmsg.InitProducerID: true, kmsg.AddPartitionsToTxn: true, kmsg.AddOffsetsToTxn: true, kmsg.EndTxn: true, kmsg.WriteTxnMarkers: true,
	kmsg.CreateTopics: true, kmsg.DeleteTopics: true, kmsg.CreatePartitions: true, kmsg.DeleteRecords: true, kmsg.AlterConfigs: true,
	kmsg.IncrementalAlterConfigs: true, kmsg.AlterClientQuotas: true, kmsg.UpdateFeatures: true, kmsg.Metadata: true, kmsg.ListOffsets: true,
	kmsg.ShareGroupHeartbeat: true, kmsg.ShareAcknowledge: true, kmsg.DescribeShareGroupOffsets: true, kmsg.AlterShareGroupOffsets: true,
	kmsg.DeleteShareGroupOffsets: true,

	kmsg.StreamsGroupHeartbeat: true,
}

const maxBlockingCharge = time.Millisecond

// throttled charges a request's processing time to the request_percentage quota. It returns the longer of that quota's
// throttle time and the throttle time that the handler set.
func (k *conn) throttled(r *request, work time.Duration) time.Duration {
	if !k.client.Metered() {
		return 0
	}
	if blockingAPIs[kmsg.Key(r.header.Key)] {
		work = min(work, maxBlockingCharge)
	}
	byWork := k.client.ChargeWorkFor(r.clientID, work)
	k.s.m.throttled(throttleRequest, byWork)
	// Several requests may have been read already, so add up their throttle times.
	if byWork > 0 && r.produce == nil {
		k.muted.Store(max(k.muted.Load(), k.s.uptime()) + int64(byWork))
	}
	return max(byWork, r.throttle)
}

// mute stops reading from the connection for d.
func (k *conn) mute(d time.Duration) {
	if d > 0 {
		k.muted.Store(max(k.muted.Load(), k.s.uptime()+int64(d)))
	}
}

// awaitUnmuted waits until the connection is unmuted, closed or stopping.
func (k *conn) awaitUnmuted() {
	for {
		until := k.muted.Load()
		if until == 0 {
			return
		}
		d := time.Duration(until - k.s.uptime())
		if d <= 0 {
			return
		}
		select {
		case <-k.s.after(d):
		case <-k.ctx.Done():
			return
		case <-k.stop:
			return
		}
	}
}

// setThrottle puts a throttle time into a response that has room for one.
func setThrottle(resp kmsg.Response, d time.Duration) {
	if t, ok := resp.(kmsg.SetThrottleResponse); ok && d > 0 {
		t.SetThrottle(throttleMillis(d))
	}
}

// throttleMillis rounds up, so that a client that waits that long is not throttled again.
func throttleMillis(d time.Duration) int32 {
	return int32((d + time.Millisecond - 1) / time.Millisecond)
}

// mutated records the throttle time that a request has incurred under controller_mutation_rate.
func (s *Server) mutated(r *requestContext, c *quota.Mutations) {
	if d := c.Throttle(); d > 0 {
		r.throttle = max(r.throttle, d)
		s.m.throttled(throttleMutation, d)
	}
}
