package rocketmq

import (
	"cmp"
	"errors"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/coordinator/lock"
)

// readLockRequest decodes and authorizes LockBatch and UnlockBatch.
func readLockRequest(r *request) (body wire.LockRequest, err error) {
	if err := wire.ReadJSON(r.Body, &body); err != nil {
		return body, err
	}
	if err := cmp.Or(checkGroup(body.Group), r.authorize(r.onGroup(opRead, body.Group))); err != nil {
		return body, err
	}
	r.charge(r.Size() + cap(body.Queues)*queueBytes)
	return body, r.conn.s.checkClientID(r, body.ClientID)
}

// queueBytes estimates the memory that a lock request holds for each queue, in addition to the names.
const queueBytes = 64

// lockOf ignores the broker name, because the topic and the number identify a partition.
func lockOf(q wire.MessageQueue) lock.Queue { return lock.Queue{Topic: q.Topic, ID: q.QueueID} }

func lockError(err error) error {
	if errors.Is(err, lock.ErrLimit) {
		return refuse(wire.SystemError, "%v", err)
	}
	return err
}

// startLock serves LockBatch. Queues that do not exist, or that the client may not read, are not granted.
func (s *Server) startLock(r *request) error {
	body, err := readLockRequest(r)
	if err != nil {
		return err
	}
	wanted := lock.Request{Group: r.stored(body.Group), Client: body.ClientID}
	var denied error
	for _, q := range body.Queues {
		if err := r.authorize(r.onTopic(opRead, q.Topic)); err != nil {
			denied = err
			continue
		}
		_, _, missing := r.partition(q.Topic, int64(q.QueueID))
		if missing == nil || (q.Topic == wire.RetryPrefix+body.Group && q.QueueID == 0) {
			wanted.Queues = append(wanted.Queues, lockOf(q))
		}
	}
	if len(wanted.Queues) == 0 && denied != nil {
		return denied
	}
	call := s.o.Locks.Lock(wanted)
	r.later(func() (reply, error) {
		list, err := call.Run(r.ctx)
		granted := make(map[lock.Queue]bool, len(list))
		for _, q := range list {
			granted[q] = true
		}
		response := wire.LockResponse{Granted: []wire.MessageQueue{}}
		for _, q := range body.Queues {
			if granted[lockOf(q)] {
				response.Granted = append(response.Granted, q)
			}
		}
		return reply{body: wire.JSON(response)}, lockError(err)
	})
	return nil
}

// startUnlock serves UnlockBatch.
func (s *Server) startUnlock(r *request) error {
	body, err := readLockRequest(r)
	if err != nil {
		return err
	}
	held := lock.Request{Group: r.stored(body.Group), Client: body.ClientID}
	for _, q := range body.Queues {
		held.Queues = append(held.Queues, lockOf(q))
	}
	call := s.o.Locks.Unlock(held)
	r.later(func() (reply, error) {
		if err := s.offsets.Flush(r.ctx, held.Group); err != nil { // the next holder starts at these offsets (rule R8)
			return reply{}, err
		}
		_, err := call.Run(r.ctx)
		return reply{}, lockError(err)
	})
	return nil
}
