package fetcher

import (
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/record"
)

// session is the client's side of a fetch session (KIP-227). Within a session, a request lists only the partitions
// whose position has changed, and a response only those that have news. A source may decline to create a session, and
// every request then lists all partitions.
type session struct {
	id, epoch int32 // epoch 0: the next request lists all partitions
	requests  uint64
	members   map[sourceKey]*member
}

// topicKey identifies a topic in a response, which has either its name or its ID.
type topicKey struct {
	name string
	id   [16]byte
}

// sourceKey identifies a partition in a request.
type sourceKey struct {
	topicKey
	partition int32
}

// position is what a request says about a partition.
type position struct {
	offset      int64
	leaderEpoch int32
}

// member is a partition of the last request.
type member struct {
	stream     *stream
	position   position
	start, end int64  // the source's log start and high watermark, as it last reported them; -1 before that
	asked      uint64 // the last request that covered the partition
	answered   uint64 // the last request whose response listed it
}

// answer is what a response says about one stream.
type answer struct {
	stream     *stream
	position   position // of the request
	code       int16
	start, end int64
	batches    []record.Batch // their checksums are valid
	invalid    error          // why the data after these batches is not a valid batch, or nil
	hadRoom    bool           // neither a quota nor other partitions can have displaced its records
}

// reset makes the next request a full one. That request also closes the old session.
func (s *session) reset() { s.epoch, s.members = 0, nil }

// fill adds the streams that are ready to req, and reports whether there are any. With keep, it asks for a session.
// Fetcher.mu must be held.
func (s *session) fill(req *kmsg.FetchRequest, streams map[*stream]struct{}, partitionBytes int32, keep bool) bool {
	if s.epoch == 0 {
		s.members = make(map[sourceKey]*member, len(streams))
	}
	s.requests++
	listed, ready := map[topicKey]int{}, false
	// The source fills its response in the order of the request, which the random order of a map makes fair.
	for st := range streams {
		if !st.checked || !st.ready() {
			continue
		}
		ready = true
		key := sourceKey{topicKey{st.topic, st.fetchID}, st.partition}
		m := s.members[key]
		unchanged := m != nil && m.position == st.position()
		if m == nil {
			m = &member{start: -1, end: -1}
			s.members[key] = m
		}
		m.stream, m.position, m.asked = st, st.position(), s.requests
		if unchanged {
			continue
		}
		i, ok := listed[key.topicKey]
		if !ok {
			i, listed[key.topicKey] = len(req.Topics), len(req.Topics)
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: key.name, TopicID: key.id})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.CurrentLeaderEpoch = st.partition, st.offset, st.leaderEpoch
		p.PartitionMaxBytes = partitionBytes
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, p)
	}
	if !ready {
		return false
	}
	s.forget(req)
	req.SessionID, req.SessionEpoch = s.id, s.epoch
	if !keep {
		req.SessionEpoch = -1
	}
	return true
}

// forget removes the partitions that req does not cover from the session.
func (s *session) forget(req *kmsg.FetchRequest) {
	listed := map[topicKey]int{}
	for key, m := range s.members {
		if m.asked == s.requests {
			continue
		}
		delete(s.members, key)
		i, ok := listed[key.topicKey]
		if !ok {
			i, listed[key.topicKey] = len(req.ForgottenTopics), len(req.ForgottenTopics)
			req.ForgottenTopics = append(req.ForgottenTopics,
				kmsg.FetchRequestForgottenTopic{Topic: key.name, TopicID: key.id})
		}
		req.ForgottenTopics[i].Partitions = append(req.ForgottenTopics[i].Partitions, key.partition)
	}
}

// read returns the answers for the partitions that req has covered, and the size of the response's records.
func (s *session) read(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) (answers []answer, bytes int64, err error) {
	incremental := req.SessionEpoch > 0
	if resp.ErrorCode != 0 {
		s.reset()
		if incremental { // the source has evicted the session, or has another idea of its state
			return nil, 0, nil
		}
		return nil, 0, kerr.ErrorForCode(resp.ErrorCode)
	}
	answers = make([]answer, 0, len(s.members))
	keys := s.responseKeys(resp)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		topic := keys[topicKey{t.Topic, t.TopicID}]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			bytes += int64(len(p.RecordBatches))
			m := s.members[sourceKey{topic, p.Partition}]
			if m == nil || m.answered == s.requests {
				continue
			}
			m.answered, m.start, m.end = s.requests, p.LogStartOffset, p.HighWatermark
			a := answer{stream: m.stream, position: m.position, code: p.ErrorCode, start: m.start, end: m.end}
			if a.code == 0 {
				a.batches, a.invalid = splitBatches(p.RecordBatches)
			} else {
				m.end = -1
			}
			answers = append(answers, a)
		}
	}
	// A partition that is not listed is unchanged, unless the source has left it out because of a quota.
	for _, m := range s.members {
		if incremental && resp.ThrottleMillis == 0 && m.answered != s.requests && m.end >= 0 {
			answers = append(answers, answer{stream: m.stream, position: m.position, start: m.start, end: m.end})
		}
	}
	for i := range answers {
		answers[i].hadRoom = bytes == 0 && resp.ThrottleMillis == 0
	}
	s.advance(resp, incremental)
	return answers, bytes, nil
}

// responseKeys maps the topics as the response names them to the keys of the members.
func (s *session) responseKeys(resp *kmsg.FetchResponse) map[topicKey]topicKey {
	keys := map[topicKey]topicKey{}
	if len(resp.Topics) == 0 {
		return keys
	}
	for key := range s.members {
		if resp.Version > lastFetchByName {
			keys[topicKey{id: key.id}] = key.topicKey
		} else {
			keys[topicKey{name: key.name}] = key.topicKey
		}
	}
	return keys
}

func (s *session) advance(resp *kmsg.FetchResponse, incremental bool) {
	switch {
	case resp.SessionID == 0 && (!incremental || resp.ThrottleMillis == 0):
		s.id = 0
		s.reset()
	case !incremental:
		s.id, s.epoch = resp.SessionID, 1
	default:
		s.epoch = s.epoch%math.MaxInt32 + 1
	}
}

// HasOldFormat reports whether fetched data begins with a record in a format from before Kafka 0.11.
func HasOldFormat(data []byte) bool {
	const magicAt = 16 // the same in all formats
	return len(data) > magicAt && data[magicAt] != 2
}

// splitBatches returns the valid batches at the start of data. A source may cut off the last batch, which is no error.
func splitBatches(data []byte) (batches []record.Batch, invalid error) {
	for len(data) > 0 {
		b, err := record.Check(data)
		switch {
		case HasOldFormat(data):
			return batches, record.ErrMagic
		case errors.Is(err, record.ErrShort):
			return batches, nil
		case err != nil:
			return batches, err
		case b.BaseOffset() < 0 || b.NextOffset() <= b.BaseOffset():
			return batches, record.ErrInvalid
		}
		batches, data = append(batches, b), data[len(b):]
	}
	return batches, nil
}
