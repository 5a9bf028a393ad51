package gateway

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// BatchLog reads whole batches from this broker's replica of a partition, until the client's permission is revoked. It
// needs no closing. The front end charges its whole response to the quota, with Session.ChargeFetchFor.
type BatchLog struct {
	grant   topicGrant
	replica *partition.Partition
}

// OpenLog checks the permission to read a partition of t. If no topic has the name that the client has asked for, t is
// nil. A request that has waited for records must open the log again, because the metadata lease may have ended.
func (s *Session) OpenLog(
	ctx context.Context, request string, t *meta.Topic, name string, index int32,
) (BatchLog, error) {
	grant, err := s.grantRead(ctx, request, t, name, index)
	if err != nil {
		return BatchLog{}, err
	}

	log := BatchLog{grant: grant}
	if replica, ok := s.g.o.Batches.Replica(t.ID, index); ok {
		log.replica = replica
	}
	return log, nil
}

// CheckRead is OpenLog for a caller that knows the log to be empty. It does not load the replica.
func (s *Session) CheckRead(ctx context.Context, request string, t *meta.Topic, name string, index int32) error {
	_, err := s.grantRead(ctx, request, t, name, index)
	return err
}

// grantRead is Session.permit for a handle that reads one partition.
func (s *Session) grantRead(
	ctx context.Context, request string, t *meta.Topic, name string, index int32,
) (topicGrant, error) {
	if s.awaitPermissions(ctx) != nil {
		return topicGrant{}, errNotLedHere
	}

	grant, err := s.grantTopic(request, kmsg.ACLOperationRead, t, name)
	if err == nil && !grant.hasPartition(index) {
		return topicGrant{}, errNoSuchPartition
	}
	return grant, err
}

// Replica returns the replica, for questions about its offsets and leadership. If this broker has none, the result is
// nil, and the log must not be read.
func (l *BatchLog) Replica() *partition.Partition { return l.replica }

// Read is partition.Partition.Read.
func (l *BatchLog) Read(r partition.ReadRequest) (partition.ReadResult, error) {
	if err := l.grant.check(); err != nil {
		return partition.ReadResult{}, err
	}
	return l.replica.Read(r)
}

// ReadFollower is partition.Partition.ReadFollower.
func (l *BatchLog) ReadFollower(r partition.ReadRequest) (partition.ReadResult, error) {
	if err := l.grant.check(); err != nil {
		return partition.ReadResult{}, err
	}
	return l.replica.ReadFollower(r)
}
