package serde

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"net/http"
	"net/url"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/service/schema/frame"
)

const (
	failureLifetime   = 30 * time.Second
	failureCacheBytes = 1 << 20
	// Arbitrary bytes can name a new schema in every record, which no cache absorbs. Failed lookups are therefore
	// limited to a burst, and then to a rate.
	missBurst       = 100
	missesPerSecond = 1
)

// ErrUnavailable means that the registry did not answer, or that the broker has none.
var ErrUnavailable = errors.New("the schema registry is not available")

var errTooManyMisses = errors.New("the schema was not looked up, because too many records name unknown schemas")

// lookup identifies a schema. The topic is part of it, because its subject selects the context of an ID.
type lookup struct {
	topic string
	key   bool
	ref   frame.Ref
}

// missClass groups the lookups that share a limit of failures. Real IDs are small and most accidental ones are large,
// so arbitrary bytes do not keep the real schemas of a topic from being looked up.
type missClass struct {
	key, inHeader bool
	idBytes       int // 0 for a GUID
}

type failure struct {
	err   error
	until time.Time
}

func (f failure) holds() bool { return time.Now().Before(f.until) }

// schema returns a schema from the cache or from the registry.
func (d *Decoder) schema(ctx context.Context, l lookup, inHeader bool) (*loaded, error) {
	class := missClass{l.key, inHeader, (bits.Len32(uint32(l.ref.ID)) + 7) / 8}
	if s, err := d.recall(l, class); s != nil || err != nil {
		return s, err
	}
	select {
	case d.turn <- struct{}{}:
		defer func() { <-d.turn }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if s, err := d.recall(l, class); s != nil || err != nil {
		return s, err
	}
	s, err := d.request(ctx, l)
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx) // This says nothing about the registry.
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		d.schemas.put(l, s, s.bytes)
		return s, nil
	}
	f := failure{explain(l.ref, err), time.Now().Add(failureLifetime)}
	if errors.Is(f.err, ErrUnavailable) {
		d.outage = f
		return nil, f.err
	}
	d.failures.put(l, f, len(f.err.Error()))
	if d.misses[class] == nil {
		d.misses[class] = rate.NewLimiter(missesPerSecond, missBurst)
	}
	d.misses[class].Allow()
	return nil, f.err
}

// recall returns the result of a lookup that needs no request. Otherwise both results are nil.
func (d *Decoder) recall(l lookup, class missClass) (*loaded, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s, ok := d.schemas.get(l); ok {
		return s, nil
	}
	if f, _ := d.failures.get(l); f.holds() {
		return nil, f.err
	}
	if d.outage.holds() {
		return nil, d.outage.err
	}
	if limit := d.misses[class]; limit != nil && limit.Tokens() < 1 {
		return nil, errTooManyMisses
	}
	return nil, nil
}

func (d *Decoder) request(ctx context.Context, l lookup) (*loaded, error) {
	ctx, cancel := context.WithTimeout(ctx, d.options.Timeout)
	defer cancel()
	ctx, vhost, topic := forTopic(ctx, l.topic)
	subject := frame.Use{Topic: topic, Key: l.key}.Subject("")
	find := fetch
	if name := d.options.Context; name != "" {
		find, subject = fetchInContext, inContext(name, subject)
	}
	s, err := find(ctx, d.client, l.ref, subject)
	if NotFound(err) {
		return nil, errors.New("it is not registered, or you may not read it")
	}
	if err != nil {
		return nil, err
	}
	result, err := load(ctx, d.client, l.ref, s)
	if err == nil && d.options.Context == "" && l.ref.ID != 0 {
		if d.contexts[vhost] == nil {
			d.contexts[vhost] = new(contexts)
		}
		result.ambiguity = d.contexts[vhost].ambiguity(ctx, d.client, result.Info, subject)
	}
	return result, err
}

// explain words the failure of a lookup. The result keeps only the text of err, so that its size is known.
func explain(ref frame.Ref, err error) error {
	reason := err.Error()
	response, answered := errors.AsType[*sr.ResponseError](err)
	transport, unanswered := errors.AsType[*url.Error](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		reason = "it did not answer in time"
	case unanswered:
		reason = transport.Err.Error()
	case answered && response.StatusCode == http.StatusNotFound && response.ErrorCode == 0:
		reason = "the broker has none; it may run an older version"
	case !answered || (response.StatusCode <= http.StatusInternalServerError && response.ErrorCode != 0):
		return fmt.Errorf("schema %s: %.500s", ref, reason)
	}
	return fmt.Errorf("%w: %.500s", ErrUnavailable, reason)
}
