package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// What the administrative APIs share. A request's strings may alias its frame: whatever goes to the node, which keeps
// it, is cloned first.

const (
	// defaultAdminTimeout stands for a timeout_ms of zero or less: "at once" is no answer when a topic is usable only
	// once its partitions have leaders (and clients that send 0 mean "whatever").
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

// refusal is an answer that this broker gives by itself.
func refusal(code int16, msg string) error { return &meta.Error{Code: code, Message: msg} }

// adminError is the code and message for an administrative error; nil gives 0 and nil.
func adminError(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	msg := err.Error()
	var refused *meta.Error
	var invalid *config.Error
	switch {
	case errors.As(err, &refused):
		return refused.Code, &refused.Message
	case errors.As(err, &invalid):
		return invalid.Code(), &msg
	case errors.Is(err, context.DeadlineExceeded):
		msg = "The request timed out; it may still be carried out."
	}
	return codeOf(err), &msg
}

// keep clones a string that may alias the request's frame.
func keep(s string) string { return strings.Clone(s) }

// once keeps the first of the items with the same key: what is asked twice is answered once, or a small request with one name again and again
// would have an answer that fills the memory.
func once[T any, K comparable](items []T, key func(T) K) []T {
	asked := seen[K]{}
	return slices.DeleteFunc(items, func(it T) bool { return asked.again(key(it)) })
}

// seen are the keys that have come up.
type seen[K comparable] map[K]bool

// again notes a key, and says whether it had come up before.
func (s seen[K]) again(k K) bool {
	was := s[k]
	s[k] = true
	return was
}

func itself[T any](v T) T { return v }

// duplicates gives the keys that occur more than once.
func duplicates[T any, K comparable](items []T, key func(T) K) map[K]bool {
	named, twice := seen[K]{}, map[K]bool{}
	for _, it := range items {
		if k := key(it); named.again(k) {
			twice[k] = true
		}
	}
	return twice
}
