package kafka

import (
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/pattern"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
	"github.com/balsa-broker/balsa/service/gateway"
)

// ListTransactions (key 66, versions 0 to 2) and DescribeTransactions (key 65, version 0)
//
// Each broker reports the transactional ids that it coordinates. The pattern of version 2 has RE2 syntax, like Kafka's
// RE2J.

// maxPattern limits the length of the pattern.
const maxPattern = 4 << 10

func handleListTransactions(s *Server, r *requestContext, req *kmsg.ListTransactionsRequest, resp *kmsg.ListTransactionsResponse) {
	states := map[txn.Status]bool{}
	for _, name := range req.StateFilters {
		if i := slices.Index(kmsg.TransactionStateStrings(), name); i >= 0 {
			states[txn.Status(i)] = true
		} else {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
	}
	var ids *regexp.Regexp
	if p := req.TransactionalIDPattern; req.Version >= 2 && p != nil && *p != "" {
		if len(*p) <= maxPattern {
			ids, _ = pattern.Compile(*p) // nil if the pattern is invalid
		}
		if ids == nil {
			resp.ErrorCode = protocol.InvalidRegularExpression
			s.m.failed(resp.ErrorCode)
			return
		}
	}
	longer := int64(-1)
	if req.Version >= 1 {
		longer = req.DurationFilterMillis
	}
	resp.TransactionStates = []kmsg.ListTransactionsResponseTransactionState{}
	if s.txn == nil {
		resp.ErrorCode = protocol.CoordinatorNotAvailable
		return
	}
	now := s.now().UnixMilli()
	list, code := s.txn.List(r.ctx, func(t *txn.Txn) bool {
		switch {
		case len(req.StateFilters) > 0 && !states[t.Status],
			len(req.ProducerIDFilters) > 0 && !slices.Contains(req.ProducerIDFilters, t.Producer.ID),
			longer >= 0 && (t.Started < 0 || now-t.Started <= longer),
			ids != nil && !matchesLocally(ids, r.space, t.ID):
			return false
		}
		return true
	})
	for _, t := range list {
		resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
			TransactionalID: t.ID, ProducerID: t.Producer.ID, TransactionState: t.Status.String(),
		})
	}
	resp.ErrorCode = code
	s.m.failed(code)
}

// matchesLocally reports whether a pattern matches the name that the client has for a transactional ID.
func matchesLocally(ids *regexp.Regexp, space gateway.Space, stored string) bool {
	name, shown := space.LocalName(stored)
	return shown && ids.MatchString(name)
}

func handleDescribeTransactions(s *Server, r *requestContext, req *kmsg.DescribeTransactionsRequest, resp *kmsg.DescribeTransactionsResponse) {
	for _, id := range dedupe(req.TransactionalIDs, itself) {
		out := kmsg.NewDescribeTransactionsResponseTransactionState()
		out.TransactionalID = id
		var t *txn.Txn
		if out.ErrorCode = protocol.CoordinatorNotAvailable; s.txn != nil {
			t, out.ErrorCode = s.txn.Describe(r.ctx, id)
		}
		if t != nil {
			out.State, out.TimeoutMillis, out.StartTimestamp = t.Status.String(), t.TimeoutMillis, t.Started
			out.ProducerID, out.ProducerEpoch = t.Producer.ID, t.Producer.Epoch
			for i, p := range t.Partitions {
				if i == 0 || p.Topic != t.Partitions[i-1].Topic {
					out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: p.Topic})
				}
				last := &out.Topics[len(out.Topics)-1]
				last.Partitions = append(last.Partitions, p.Partition)
			}
		}
		s.m.failed(out.ErrorCode)
		resp.TransactionStates = append(resp.TransactionStates, out)
	}
}
