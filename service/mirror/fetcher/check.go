package fetcher

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Before a stream is fetched from a leader, that leader must show that its log continues the copy (rule M4). It is
// asked where the leader epoch of the last copied batch ends, as a consumer asks it (KIP-320). Every later request
// names the leader's epoch, so another election makes a request fail, and the check is repeated.
//
// The last copied batch is also fetched again and compared, because a source can use an epoch twice: after its disk was
// rolled back, or in a topic without an ID that was created again.

// The timestamps of ListOffsets that ask for the bounds of a log.
const (
	latestOffset   = -1
	earliestOffset = -2
)

// query is what is learned about one stream. Only its lane changes the position of a stream that is not checked yet,
// so the lane reads it without Fetcher.mu.
type query struct {
	*stream
	code             int16 // the first error
	foundEpoch       int32 // the source's latest epoch that is not above epoch
	epochEnd         int64 // where that epoch ends, or -1 if the source does not know that
	earliest, latest int64
}

// unanswered stands for an offset in a query until a response lists the partition.
const unanswered = -2

type queries map[string]map[int32]*query

// check checks new streams, and makes them ready to be fetched, or stops them.
func (l *lane) check(streams []*stream) error {
	f := l.broker.source.f
	all, epochs, bounds := make([]*query, 0, len(streams)), queries{}, queries{}
	for _, st := range streams {
		q := &query{stream: st, epochEnd: unanswered, earliest: unanswered, latest: unanswered}
		all = append(all, q)
		if q.epoch >= 0 {
			epochs.add(q)
		}
		if q.outOfRange {
			bounds.add(q)
		}
	}
	if err := l.askEpochEnds(epochs); err != nil {
		return err
	}
	for _, timestamp := range []int64{earliestOffset, latestOffset} {
		if err := l.askBound(bounds, timestamp); err != nil {
			return err
		}
	}
	for _, q := range all {
		last, err := q.lastBatch()
		f.mu.Lock()
		switch {
		case q.lane != l:
		case err != nil:
			q.retry("cannot read the last copied batch: "+err.Error(), false)
		default:
			q.judge(last)
		}
		f.mu.Unlock()
	}
	return nil
}

func (qs queries) add(q *query) {
	if qs[q.topic] == nil {
		qs[q.topic] = map[int32]*query{}
	}
	qs[q.topic][q.partition] = q
}

func (l *lane) askEpochEnds(qs queries) error {
	if len(qs) == 0 {
		return nil
	}
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	for topic, partitions := range qs {
		t := kmsg.OffsetForLeaderEpochRequestTopic{Topic: topic}
		for id, q := range partitions {
			t.Partitions = append(t.Partitions, kmsg.OffsetForLeaderEpochRequestTopicPartition{
				Partition: id, CurrentLeaderEpoch: q.leaderEpoch, LeaderEpoch: q.epoch,
			})
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := l.request(req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.OffsetForLeaderEpochResponse).Topics {
		for _, p := range t.Partitions {
			if q := qs[t.Topic][p.Partition]; q != nil {
				q.code = cmp.Or(q.code, p.ErrorCode)
				q.foundEpoch, q.epochEnd = p.LeaderEpoch, p.EndOffset
			}
		}
	}
	return nil
}

func (l *lane) askBound(qs queries, timestamp int64) error {
	if len(qs) == 0 {
		return nil
	}
	req := kmsg.NewPtrListOffsetsRequest()
	for topic, partitions := range qs {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for id, q := range partitions {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.CurrentLeaderEpoch, p.Timestamp = id, q.leaderEpoch, timestamp
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := l.request(req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			q := qs[t.Topic][p.Partition]
			if q == nil {
				continue
			}
			q.code = cmp.Or(q.code, p.ErrorCode)
			if timestamp == earliestOffset {
				q.earliest = p.Offset
			} else {
				q.latest = p.Offset
			}
		}
	}
	return nil
}

// judge decides from the source's answers where the stream continues. Fetcher.mu must be held.
func (q *query) judge(last batchID) {
	switch {
	case q.code != 0:
		q.retryAfter(q.code)
	case q.epoch >= 0 && q.epochEnd == unanswered, q.outOfRange && (q.earliest < 0 || q.latest < 0):
		q.retry("the source has not reported the offsets of the partition", false)
	case q.epoch >= 0 && q.epochEnd < 0 && q.leaderEpoch >= 0 && q.leaderEpoch < q.epoch:
		q.retry(fmt.Sprintf("the source's leader has epoch %d, but the copy has records of epoch %d: "+
			"the leader is outdated, or the topic was created again", q.leaderEpoch, q.epoch), true)
	case q.epochEnd >= 0 && (q.epochEnd < q.end || q.foundEpoch < q.epoch): // rule M4
		q.diverged(fmt.Sprintf("the source has lost records that were copied: the copy has leader epoch %d up to "+
			"offset %d, but the source's epoch %d ends before offset %d", q.epoch, q.end-1, q.foundEpoch, q.epochEnd))
	case q.outOfRange && q.latest < q.end:
		q.diverged(fmt.Sprintf("the source has lost records that were copied: the copy reaches offset %d, "+
			"but the source ends before offset %d", q.end-1, q.latest))
	default:
		q.offset, q.last = q.end, last
		if last.next == q.end && q.start < q.end {
			q.offset = q.end - 1
		}
		if q.outOfRange {
			q.offset = max(q.offset, q.earliest)
		}
		q.checked, q.outOfRange = true, false
	}
}

// batchID holds the fields by which a batch is recognized.
type batchID struct {
	base, next   int64
	whole        bool // compaction has removed no record
	attributes   int16
	maxTimestamp int64
	crc          uint32
}

func idOf(b record.Batch) batchID {
	return batchID{
		base: b.BaseOffset(), next: b.NextOffset(), whole: b.Count() > b.LastOffsetDelta(),
		attributes: b.Attributes(), maxTimestamp: b.MaxTimestamp(), crc: b.CRC(),
	}
}

// matches reports whether two batches can be the same one. Compaction never changes a batch's offsets, but it removes
// records, and Kafka's rewrites a whole batch to give it the attribute of a delete horizon.
func (a batchID) matches(b batchID, compacted bool) bool {
	rewritten := compacted || a.attributes != b.attributes
	sameRecords := a.maxTimestamp == b.maxTimestamp && (rewritten || a.crc == b.crc)
	return a.base == b.base && a.next == b.next && (sameRecords || !a.whole || !b.whole)
}

// lastBatch returns the last copied batch, or zero if it has been deleted or is a gap. It may read the local log.
func (st *stream) lastBatch() (batchID, error) {
	if st.last != (batchID{}) {
		return st.last, nil
	}
	b, err := st.part.local.ReadBatch(st.end-1, st.end, nil)
	switch {
	case errors.Is(err, partition.ErrOffsetOutOfRange):
		return batchID{}, nil
	case err != nil:
		return batchID{}, err
	}
	return idOf(b), nil
}

// compare compares the last copied batch with the first batch of an answer, and reports whether the stream may
// continue. It may if compaction has removed the batch from the source. Fetcher.mu must be held.
func (st *stream) compare(a *answer) bool {
	compacted, empty := st.part.local.Config().CleanupCompact, len(a.batches) == 0 && a.invalid == nil
	switch {
	case empty && a.end < st.end:
		st.part.problem = fmt.Sprintf("the source ends before offset %d, which the copy has", st.end-1)
	case empty && !(a.hadRoom && st.lane.isBulk()): // a bulk lane has more room, and waits for tiered storage
		st.chooseLane(false, false)
	case empty && !compacted:
		st.part.problem = fmt.Sprintf("the source does not return offset %d, which is compared with the copy", st.end-1)
	case len(a.batches) > 0 && a.batches[0].BaseOffset() < st.end && !idOf(a.batches[0]).matches(st.last, compacted):
		st.diverged(fmt.Sprintf("the source has other records than the copy at offset %d", st.end-1))
	default:
		st.offset = st.end
	}
	return st.offset == st.end
}
