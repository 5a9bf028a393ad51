package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/quota"
)

// Helpers of the administrative APIs. A request's strings may alias its frame, so handlers clone whatever they pass to
// the node.

const (
	// defaultAdminTimeout replaces a timeout_ms of zero or less. Clients that send 0 have no preference. Responding
	// immediately would be useless, because a new topic is usable only once its partitions have leaders.
	defaultAdminTimeout = 30 * time.Second
	// maxAdminTimeout bounds how long a request may hold its connection.
	maxAdminTimeout = 5 * time.Minute
)

func (r *requestContext) adminTimeout(timeoutMillis int32) (context.Context, context.CancelFunc) {
	d := time.Duration(timeoutMillis) * time.Millisecond
	if d <= 0 {
		d = defaultAdminTimeout
	}
	return context.WithTimeout(r.ctx, min(d, maxAdminTimeout))
}

// admin returns the administration for a request. The quota may be nil if the request changes no partitions.
func (r *requestContext) admin(key int16, dryRun bool, mutations *quota.Mutations) *gateway.Admin {
	request := gateway.Request{Name: kmsg.NameForKey(key), DryRun: dryRun, Quota: mutations, Forwarded: r.forwarded}
	request.VHost = r.space.VHost()
	return r.client.Admin(request)
}

// changeError is adminError for a result of gateway.Admin. It also counts a denial.
func (s *Server) changeError(err error) (int16, *string) {
	code, message := adminError(err)
	if isDenied(err) {
		s.m.failed(code)
	}
	return code, message
}

func isDenied(err error) bool { return refusal.KindOf(err) == refusal.Denied }

// codeError returns an error with a Kafka error code and its standard message.
func codeError(code int16) error { return apiError(code, kerr.TypedErrorForCode(code).Description) }

// apiError returns an error with a Kafka error code and message.
func apiError(code int16, msg string) error { return &meta.Error{Code: code, Message: msg} }

// adminError returns the Kafka code and message for err, or 0 and nil if err is nil.
func adminError(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	msg := err.Error()
	var refused *meta.Error
	var invalid *config.Error
	var denial *gateway.Denial
	switch {
	case errors.As(err, &denial):
		return adminError(codeError(authorizationFailed(denial.Missing.Type)))
	case errors.Is(err, gateway.ErrOverChangeQuota):
		return protocol.ThrottlingQuotaExceeded, &msg
	case errors.Is(err, refusal.ErrIsolated): // The client gets the same code if no controller answers.
		return protocol.RequestTimedOut, &msg
	case errors.As(err, &refused):
		return refused.Code, &refused.Message
	case errors.As(err, &invalid):
		return invalid.Code(), &msg
	case errors.Is(err, context.DeadlineExceeded):
		msg = "The request timed out; it may still take effect."
	}
	return codeOf(err), &msg
}

// detach clones a string that may alias the request's frame.
func detach(s string) string { return strings.Clone(s) }

// dedupe keeps the first item for each key. Without it, a small request that repeats one name could produce a response
// that exhausts memory.
func dedupe[T any, K comparable](items []T, key func(T) K) []T {
	asked := seen[K]{}
	return slices.DeleteFunc(items, func(it T) bool { return asked.again(key(it)) })
}

// topicPartition identifies a partition by its topic's name.
type topicPartition struct {
	topic string
	id    int32
}

// seen is a set of keys.
type seen[K comparable] map[K]bool

// again adds a key and reports whether it was already present.
func (s seen[K]) again(k K) bool {
	was := s[k]
	s[k] = true
	return was
}

func itself[T any](v T) T { return v }

// duplicates returns the keys that occur more than once.
func duplicates[T any, K comparable](items []T, key func(T) K) map[K]bool {
	named, twice := seen[K]{}, map[K]bool{}
	for _, it := range items {
		if k := key(it); named.again(k) {
			twice[k] = true
		}
	}
	return twice
}
