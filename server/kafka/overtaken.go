package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// A consumer that learns of a new epoch validates its position with OffsetForLeaderEpoch. If a fetch overtakes that
// request, librdkafka compares its new position with the response for the old one, and reports a truncation (rule E5).
// This happens in two ways:
//
//   - The request waits behind a fetch with the old epoch. Kafka would fence the fetch, but a wake does not.
//   - The previous leader has refused the request, because a transfer followed the wake. Older releases of librdkafka
//     repeat it half a second later, even if they have meanwhile validated with the new leader and fetched from it.

// repeatWindow is how long after a validation another one for the same epoch counts as its repetition.
const repeatWindow = 10 * time.Second

// overtakingRead covers the offsets that a connection may have read while a validation was on its way.
type overtakingRead struct {
	epoch    int32 // this broker has led since this epoch
	from, to int64 // to is 0 until the first read
	unfenced bool  // the last read had an epoch from before a wake

	validatedEpoch int32
	validatedAt    time.Time
}

// overtakingIn returns what the connection has read from a replica during its current leadership.
func (k *conn) overtakingIn(key meta.PartitionKey, local *partition.Partition) overtakingRead {
	if read, ok := k.overtaking[key]; ok && local.LeadsSince(read.epoch) {
		return read
	}
	epoch, _ := local.Leading()
	return overtakingRead{epoch: epoch}
}

func (k *conn) setOvertaking(key meta.PartitionKey, read overtakingRead) {
	if k.overtaking == nil || len(k.overtaking) > maxFetchParts { // deleted topics leave their entries behind
		k.overtaking = map[meta.PartitionKey]overtakingRead{}
	}
	k.overtaking[key] = read
}

func (r *overtakingRead) mayBeRepeated() bool {
	return !r.validatedAt.IsZero() && time.Since(r.validatedAt) < repeatWindow
}

// noteRead records a read from a leader whose epoch is newer than the client's, or a read soon after a validation.
func (k *conn) noteRead(t *meta.Topic, r *fetchResult, local *partition.Partition) {
	asked, key := r.part.currentEpoch, meta.PartitionKey{Topic: t.ID, Partition: r.part.partition}
	if r.read.Bytes == 0 || asked < 0 {
		return
	}
	epoch, leads := local.Leading()
	read := k.overtakingIn(key, local)
	if read.unfenced = asked < epoch; !leads || (!read.unfenced && !read.mayBeRepeated()) {
		delete(k.overtaking, key)
		return
	}
	if read.to == 0 {
		read.from = r.part.offset
	}
	read.to = r.read.HighWatermark
	k.setOvertaking(key, read)
}

// extendOvertaken moves the end of an epoch behind the records that the connection has read beyond it. Those reads
// began at or below the real end, and this broker has led the partition ever since, so they have missed no truncation.
func (k *conn) extendOvertaken(resp *kmsg.OffsetForLeaderEpochResponse) {
	img := k.s.image()
	for _, rt := range resp.Topics {
		t := img.Topic(rt.Topic)
		if t == nil {
			continue
		}
		for i := range rt.Partitions {
			p := &rt.Partitions[i]
			if p.ErrorCode != 0 || k.s.node.Unwritten(t.ID, p.Partition) {
				continue
			}
			local, ok := k.s.node.Partition(t.ID, p.Partition)
			if !ok {
				continue
			}
			key := meta.PartitionKey{Topic: t.ID, Partition: p.Partition}
			read := k.overtakingIn(key, local)
			repeated := read.mayBeRepeated() && read.validatedEpoch == p.LeaderEpoch
			if !read.unfenced && !repeated {
				read.from, read.to = 0, 0
			} else if p.EndOffset >= read.from {
				p.EndOffset = max(p.EndOffset, read.to)
			}
			read.validatedEpoch, read.validatedAt = p.LeaderEpoch, time.Now()
			k.setOvertaking(key, read)
		}
	}
}
