package broker

import (
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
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
	if q.none() {
		return 0
	}
	if waits[kmsg.Key(r.header.Key)] {
		work = min(work, waitShare)
	}
	_, size := q.config().QuotaWindows()
	byWork := min(q.record(meta.QuotaRequestPercent, &r.requestContext, work.Seconds()*100), size) // as Kafka: one sample at most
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

// maxHeld bounds the connections that are held because their address has opened too many.
const maxHeld = 1000

// hold keeps a connection that is over its address's quota open and unserved for a time, so that the client does not
// come again at once, and closes it.
func (s *Server) hold(nc net.Conn, d time.Duration) {
	s.m.throttled(throttleConnection, d)
	s.m.refused.Inc()
	if s.held.Add(1) > maxHeld {
		s.held.Add(-1)
		_ = nc.Close()
		return
	}
	s.wg.Go(func() {
		defer s.held.Add(-1)
		defer func() { _ = nc.Close() }()
		select {
		case <-s.after(d):
		case <-s.ctx.Done():
		case <-s.closed:
		}
	})
}

// refused is the error of an operation that the quota of mutations forbids now.
func (c *mutationQuota) refused() error {
	return refusal(protocol.ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
}

// mutated notes for how long the client of a request that changes topics is throttled.
func (s *Server) mutated(r *requestContext, c *mutationQuota) {
	if d := c.throttle(); d > 0 {
		r.throttle = max(r.throttle, d)
		s.m.throttled(throttleMutation, d)
	}
}
