package queue

import (
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// A ledger knows nothing of Kafka's transactions. So a queue is screened before it stores its first record of one. The leader admits such a record
// when its transaction is committed, and discards it when that is aborted (rule Q21). The messages behind it wait, as they do for Kafka's consumers.

// errUndecided says that the next message is at or behind the last stable offset.
var errUndecided = errors.New("queue: a transaction is open")

// ExpectTransaction makes a partition of a queue ready for records of transactions. It returns false if this broker does not lead the queue.
func (s *Service) ExpectTransaction(key meta.PartitionKey) bool {
	l := s.leadOf(key)
	if l == nil {
		return false
	}
	// Older brokers cannot screen. Until the feature level is raised the queue delivers every record, as they do.
	return s.node.Image().Feature(meta.FeatureBalsa) < meta.PrioritiesLevel || l.beginScreening()
}

// withdrawn says whether a batch belongs to an aborted transaction. It returns errUndecided while that is not known.
func (l *lead) withdrawn(b record.Batch) (bool, error) {
	if b.Transactional() && !b.Control() && b.NextOffset() > l.log.LastStableOffset() {
		return false, errUndecided
	}
	return aborted(l.log, b)
}

// aborted says whether a batch below the last stable offset belongs to an aborted transaction.
func aborted(p *partition.Partition, b record.Batch) (bool, error) {
	if !b.Transactional() || b.Control() {
		return false, nil
	}
	list, err := p.AbortedTxns(max(b.BaseOffset(), p.LogStart()), b.NextOffset())
	for _, t := range list {
		if t.ProducerID == b.ProducerID() && t.FirstOffset <= b.BaseOffset() {
			return true, err
		}
	}
	return false, err
}

// awaitStable returns when the last stable offset has reached a value, or the leadership has ended.
func (l *lead) awaitStable(offset int64) {
	for {
		changed := l.log.Changed()
		if l.log.LastStableOffset() >= offset || !l.leads() {
			return
		}
		select {
		case <-changed:
		case <-l.ctx.Done():
		}
	}
}
