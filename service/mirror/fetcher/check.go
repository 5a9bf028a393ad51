package fetcher

import (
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
// Where epochs prove too little, the last copied batch is fetched again and compared.

// The timestamps of ListOffsets that ask for the bounds of a log.
const (
	latestOffset   = -1
	earliestOffset = -2
)

// query is what is asked and learned about one stream.
type query struct {
	stream *stream
	// Copies of the stream's fields.
	leaderEpoch, epoch int32
	end                int64
	outOfRange, hasID  bool
	last               batchID

	code             int16 // the first error
	unanswered       int   // the number of requests whose response has not listed the partition
	foundEpoch       int32 // the source's latest epoch that is not above epoch
	epochEnd         int64 // where that epoch ends, or -1 if that is not known
	earliest, latest int64
}

type queries map[string]map[int32]*query

// check checks new streams, and makes them ready to be fetched, or stops them.
func (l *lane) check(streams []*stream) error {
	f := l.broker.source.f
	all, epochs, bounds := make([]*query, 0, len(streams)), queries{}, queries{}
	f.mu.Lock()
	for _, st := range streams {
		q := &query{
			stream: st, leaderEpoch: st.leaderEpoch, epoch: st.epoch, end: st.end, outOfRange: st.outOfRange,
			hasID: st.sourceID != [16]byte{} && st.fetchID == st.sourceID, last: st.last, epochEnd: -1,
		}
		all = append(all, q)
		if q.epoch >= 0 {
			epochs.add(q, 1)
		}
		if q.outOfRange {
			bounds.add(q, 2)
		}
	}
	f.mu.Unlock()
	if err := l.askEpochEnds(epochs); err != nil {
		return err
	}
	for _, timestamp := range []int64{earliestOffset, latestOffset} {
		if err := l.askBound(bounds, timestamp); err != nil {
			return err
		}
	}
	for _, q := range all {
		var err error
		if q.needsComparison() && q.last == (batchID{}) {
			q.last, err = lastBatchOf(q.stream.part.local, q.end)
		}
		f.mu.Lock()
		switch st := q.stream; {
		case st.lane != l:
		case err != nil:
			st.retry("cannot read the last copied batch: "+err.Error(), false)
		default:
			st.judge(q)
		}
		f.mu.Unlock()
	}
	return nil
}

func (qs queries) add(q *query, requests int) {
	if qs[q.stream.topic] == nil {
		qs[q.stream.topic] = map[int32]*query{}
	}
	qs[q.stream.topic][q.stream.partition] = q
	q.unanswered += requests
}

func (q *query) answered(code int16) {
	q.unanswered--
	if q.code == 0 {
		q.code = code
	}
}

// needsComparison reports whether the source's answers could also fit a different log. Without topic IDs, a topic that
// was created again has the same epochs as its predecessor.
func (q *query) needsComparison() bool { return q.end > 0 && (q.epochEnd < 0 || !q.hasID) }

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
				q.answered(p.ErrorCode)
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
			q.answered(p.ErrorCode)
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
func (st *stream) judge(q *query) {
	switch {
	case q.code != 0:
		st.retryAfter(q.code)
	case q.unanswered != 0 || (q.outOfRange && (q.earliest < 0 || q.latest < 0)):
		st.retry("the source has not reported the offsets of the partition", false)
	case q.epoch >= 0 && q.epochEnd < 0 && q.leaderEpoch >= 0 && q.leaderEpoch < q.epoch:
		st.retry(fmt.Sprintf("the source's leader has epoch %d, but the copy has records of epoch %d: "+
			"the leader is outdated, or the topic was created again", q.leaderEpoch, q.epoch), true)
	case q.epochEnd >= 0 && (q.epochEnd < st.end || q.foundEpoch < q.epoch): // rule M4
		st.diverged(fmt.Sprintf("the source has lost records that were copied: the copy has leader epoch %d up to "+
			"offset %d, but the source's epoch %d ends before offset %d", q.epoch, st.end-1, q.foundEpoch, q.epochEnd))
	case q.outOfRange && q.latest < st.end:
		st.diverged(fmt.Sprintf("the source has lost records that were copied: the copy reaches offset %d, "+
			"but the source ends before offset %d", st.end-1, q.latest))
	default:
		st.offset, st.last = st.end, q.last
		if q.needsComparison() && q.last.next == st.end {
			st.offset = st.end - 1
		}
		if q.outOfRange {
			st.offset = max(st.offset, q.earliest)
		}
		st.checked, st.outOfRange = true, false
	}
}

// batchID holds the fields by which a batch is recognized.
type batchID struct {
	base, next   int64
	count        int32
	maxTimestamp int64
	crc          uint32
}

func idOf(b record.Batch) batchID {
	return batchID{
		base: b.BaseOffset(), next: b.NextOffset(), count: b.Count(), maxTimestamp: b.MaxTimestamp(), crc: b.CRC(),
	}
}

// lastBatchOf returns the local batch before the offset end, or zero if it has been deleted or is a gap.
func lastBatchOf(local *partition.Partition, end int64) (batchID, error) {
	b, err := local.ReadBatch(end-1, end, nil)
	switch {
	case errors.Is(err, partition.ErrOffsetOutOfRange):
		return batchID{}, nil
	case err != nil:
		return batchID{}, err
	}
	return idOf(b), nil
}

// compare compares the last copied batch with the first batch of an answer, and reports whether the stream may
// continue. Compaction on either side may have removed the batch or some of its records, but it never changes a batch's
// offsets. Fetcher.mu must be held.
func (st *stream) compare(a *answer) bool {
	compacted := st.part.local.Config().CleanupCompact
	if len(a.batches) == 0 && a.invalid == nil && !compacted {
		if a.end < st.end {
			st.part.problem = fmt.Sprintf("the source ends before offset %d, which the copy has", st.end-1)
		} else if !st.lane.isBulk() { // the response had no room for this partition
			st.moveTo(st.lane.broker.leastBusy())
		}
		return false
	}
	if len(a.batches) > 0 && a.batches[0].BaseOffset() < st.end {
		theirs, ours := idOf(a.batches[0]), st.last
		sameRecords := theirs.maxTimestamp == ours.maxTimestamp && (compacted || theirs.crc == ours.crc)
		if theirs.base != ours.base || theirs.next != ours.next || (theirs.count == ours.count && !sameRecords) {
			st.diverged(fmt.Sprintf("the source has other records than the copy at offset %d", st.end-1))
			return false
		}
	}
	st.offset = st.end
	return true
}
