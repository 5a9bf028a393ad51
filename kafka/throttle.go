package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/listener/quota"
	"github.com/balsa-broker/balsa/protocol"
)

// waits are the APIs whose handlers wait for others (replicas, the controller, members of a group). Of their time
// request_percentage counts waitShare at most: what is meant is the broker's work.
var waits = map[kmsg.Key]bool{
	kmsg.JoinGroup: true, kmsg.SyncGroup: true, kmsg.Heartbeat: true, kmsg.LeaveGroup: true, kmsg.OffsetCommit: true, kmsg.OffsetFetch: true,
	kmsg.OffsetDelete: true, kmsg.DeleteGroups: true, kmsg.ConsumerGroupHeartbeat: true, kmsg.TxnOffsetCommit: true, kmsg.FindCoordinator: true,
	kmsg.InitProducerID: true, kmsg.AddPartitionsToTxn: true, kmsg.AddOffsetsToTxn: true, kmsg.EndTxn: true, kmsg.WriteTxnMarkers: true,
	kmsg.CreateTopics: true, kmsg.DeleteTopics: true, kmsg.CreatePartitions: true, kmsg.DeleteRecords: true, kmsg.AlterConfigs: true,
	kmsg.IncrementalAlterConfigs: true, kmsg.AlterClientQuotas: true, kmsg.UpdateFeatures: true, kmsg.Metadata: true, kmsg.ListOffsets: true,
	kmsg.ShareGroupHeartbeat: true, kmsg.ShareAcknowledge: true, kmsg.DescribeShareGroupOffsets: true, kmsg.AlterShareGroupOffsets: true,
	kmsg.DeleteShareGroupOffsets: true,
}

const waitShare = time.Millisecond

// throttled counts the work that a request was, and gives the time for which its client is throttled: the longest of what
// its handler found and of this.
func (k *conn) throttled(r *request, work time.Duration) time.Duration {
	q := k.s.quotas
	if q.None() {
		return 0
	}
	if waits[kmsg.Key(r.header.Key)] {
		work = min(work, waitShare)
	}
	_, size := k.s.config().QuotaWindows()
	byWork := min(q.Record(meta.QuotaRequestPercent, r.quotaClient(), work.Seconds()*100), size) // as Kafka: one sample at most
	k.s.m.throttled(throttleRequest, byWork)
	if byWork > 0 && r.produce == nil { // of many that were read already each adds its own
		k.muted.Store(max(k.muted.Load(), k.s.running()) + int64(byWork))
	}
	return max(byWork, r.throttle)
}

// mute keeps the connection from being read for a time from now on.
func (k *conn) mute(d time.Duration) {
	if d > 0 {
		k.muted.Store(max(k.muted.Load(), k.s.running()+int64(d)))
	}
}

// awaitUnmuted waits until the connection may go on, ends, or is to stop.
func (k *conn) awaitUnmuted() {
	for {
		until := k.muted.Load()
		if until == 0 {
			return
		}
		d := time.Duration(until - k.s.running())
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

// throttleMillis rounds up: a client that waits so long is not throttled again.
func throttleMillis(d time.Duration) int32 {
	return int32((d + time.Millisecond - 1) / time.Millisecond)
}

// quotaClient is who the quotas of a request apply to.
func (r *requestContext) quotaClient() quota.Client {
	return quota.Client{Principal: r.identity.Principal, ID: r.clientID}
}

// mutations returns the quota of a request that creates or deletes partitions. A forwarded request was counted by the first broker.
func (s *Server) mutations(r *requestContext, strict bool) *quota.Mutations {
	if r.forwarded {
		return new(quota.Mutations)
	}
	return s.quotas.Mutations(r.quotaClient(), strict)
}

// mutationRefused is the error of an operation that the quota of mutations forbids now.
func mutationRefused() error {
	return refusal(protocol.ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
}

// mutated notes for how long the client of a request that changes topics is throttled.
func (s *Server) mutated(r *requestContext, c *quota.Mutations) {
	if d := c.Throttle(); d > 0 {
		r.throttle = max(r.throttle, d)
		s.m.throttled(throttleMutation, d)
	}
}
