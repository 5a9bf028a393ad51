package rocketmq

import (
	"cmp"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

func offsetReply(offset int64) reply { return reply{fields: []wire.Field{wire.Int("offset", offset)}} }

// committedOffset serves QueryConsumerOffset. Java's client 4.x takes any error for a missing offset and skips to the
// end of the queue, so errors are not sent (rule R3).
func (s *Server) committedOffset(r *request) (reply, error) {
	group, name, number := r.Text("consumerGroup"), r.Text("topic"), r.Int("queueId")
	err := cmp.Or(r.Err(), checkGroup(group),
		r.authorize(r.onGroup(opDescribe, group), r.onTopic(opDescribe, name)))
	if err != nil {
		return reply{}, err
	}
	if r.awaitsFirstRetry(name, number) {
		return offsetReply(0), nil
	}
	notFound := reply{code: wire.QueryNotFound, remark: "the group has no offset for this queue"}
	t := r.topic(name)
	if t == nil || number < 0 || number >= int64(len(t.Partitions)) {
		return notFound, nil
	}
	offset, found, err := s.offsets.Fetch(r.ctx, r.stored(group), t, int32(number))
	if found || err != nil {
		return offsetReply(offset), err
	}
	if r.Text("setZeroIfNotFound") == "false" {
		return notFound, nil
	}
	log, err := s.logs.Range(r.ctx, meta.PartitionKey{Topic: t.ID, Partition: int32(number)})
	if log.Young() {
		return offsetReply(0), err
	}
	return notFound, err
}

// startCommit serves UpdateConsumerOffset.
func (s *Server) startCommit(r *request) error {
	group, name, number, offset := r.Text("consumerGroup"), r.Text("topic"), r.Int("queueId"), r.Int("commitOffset")
	err := cmp.Or(r.Err(), checkGroup(group),
		r.authorize(r.onGroup(opRead, group), r.onTopic(opRead, name)))
	if err != nil {
		return err
	}
	if offset < 0 || r.awaitsFirstRetry(name, number) { // clients commit -1 for a queue that they have not read yet
		r.answer(reply{}, nil)
		return nil
	}
	t, key, err := r.partition(name, number)
	if err != nil {
		return err
	}
	group = r.stored(group)
	commit := s.offsets.Commit // for an administrator, who may be undoing what another gateway has committed
	if r.IsOneWay() || s.members.Consumes(r.conn, group) {
		commit = s.offsets.Update
		offset = s.owed.limit(owedIn(group, t, key.Partition), offset)
	}
	round := commit(group, t, key.Partition, offset)
	if round == nil || r.IsOneWay() {
		r.answer(reply{}, nil)
		return nil
	}
	r.later(func() (reply, error) { return reply{}, round.Wait(r.ctx) })
	return nil
}

// describedQueue returns the partition of a request about offsets. empty is set for a retry topic that does not exist.
func (s *Server) describedQueue(r *request) (key meta.PartitionKey, empty bool, err error) {
	name, number := r.Text("topic"), r.Int("queueId")
	if err := cmp.Or(r.Err(), r.authorize(r.onTopic(opDescribe, name))); err != nil {
		return key, false, err
	}
	if r.awaitsFirstRetry(name, number) {
		return key, true, nil
	}
	_, key, err = r.partition(name, number)
	return key, false, err
}

func (s *Server) rangeOf(r *request) (reader.Range, error) {
	key, empty, err := s.describedQueue(r)
	if empty || err != nil {
		return reader.Range{}, err
	}
	return s.logs.Range(r.ctx, key)
}

// startOffset serves GetMinOffset.
func (s *Server) startOffset(r *request) (reply, error) {
	log, err := s.rangeOf(r)
	return offsetReply(log.Start), err
}

// endOffset serves GetMaxOffset.
func (s *Server) endOffset(r *request) (reply, error) {
	log, err := s.rangeOf(r)
	return offsetReply(log.End), err
}

// offsetByTime serves SearchOffsetByTimestamp. It returns the first offset at or after the time. With the boundary type
// UPPER it returns the last offset at or before the time.
func (s *Server) offsetByTime(r *request) (reply, error) {
	millis, upper := r.Int("timestamp"), r.Text("boundaryType") == "UPPER"
	key, empty, err := s.describedQueue(r)
	if empty || err != nil {
		return offsetReply(0), err
	}
	if !upper {
		offset, err := s.logs.OffsetAt(r.ctx, key, millis)
		return offsetReply(offset), err
	}
	log, err := s.logs.Range(r.ctx, key)
	if err != nil {
		return reply{}, err
	}
	after, err := s.logs.OffsetAt(r.ctx, key, max(millis, millis+1))
	return offsetReply(max(after-1, log.Start)), err
}

// earliestTime serves GetEarliestStoreTime.
func (s *Server) earliestTime(r *request) (reply, error) {
	bounds := reader.Bounds{FirstTime: -1}
	key, empty, err := s.describedQueue(r)
	if !empty && err == nil {
		bounds, err = s.logs.Bounds(r.ctx, key)
	}
	return reply{fields: []wire.Field{wire.Int("timestamp", bounds.FirstTime)}}, err
}
