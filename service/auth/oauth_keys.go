package auth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// fetchPause is the least time between the fetches that tokens with unknown keys cause, and the longest pause after
	// a failed fetch.
	fetchPause = 10 * time.Second
	firstRetry = 100 * time.Millisecond
	fetchTime  = 10 * time.Second
)

// ErrUnavailable reports that a token can be neither accepted nor refused. A front end must not tell the client that
// its credentials are wrong, because clients do not retry that.
var ErrUnavailable = errors.New("the keys of the token's issuer cannot be fetched")

var errUnknownKey = errors.New("none of the issuer's keys has signed the token")

// issuerKeys are the public keys that sign tokens. They are fetched periodically, and when a token has an unknown key.
// A successful fetch replaces all of them, so a key that the issuer has withdrawn stops working. After a failed fetch
// the old ones stay.
type issuerKeys struct {
	o        config.OAuth
	client   *http.Client
	log      *slog.Logger
	changed  func() // called after the keys have changed
	fetching singleflight.Group
	current  atomic.Pointer[publishedKeys] // never nil

	mu      sync.Mutex // guards the fields below
	asked   time.Time  // when a token last caused a fetch
	failure error      // of the last fetch
}

func newIssuerKeys(o config.OAuth, way http.RoundTripper, log *slog.Logger, changed func()) *issuerKeys {
	k := &issuerKeys{o: o, client: newKeyClient(way), log: log, changed: changed}
	k.current.Store(&publishedKeys{})
	return k
}

// follow fetches the keys now, and again after each refresh interval, until ctx ends. It retries a failure sooner.
func (k *issuerKeys) follow(ctx context.Context) {
	for backoff := firstRetry; ; {
		pause := k.o.Refresh
		if k.refresh(ctx) == nil {
			backoff = firstRetry
		} else {
			pause = min(pause, backoff)
			backoff = min(2*backoff, fetchPause)
		}
		if retry.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// verify returns a token's payload, and the thumbprint of the key that has signed it.
func (k *issuerKeys) verify(ctx context.Context, token string) (payload []byte, signer string, err error) {
	var allowed []jose.SignatureAlgorithm
	for _, name := range algorithms {
		allowed = append(allowed, jose.SignatureAlgorithm(name))
	}
	signed, err := jose.ParseSignedCompact(token, allowed)
	if err != nil {
		return nil, "", err
	}
	if payload, signer, err = k.current.Load().verify(signed); err == nil {
		return payload, signer, nil
	}

	// The issuer may have a new key. Any client can send such a token, so the rate of these fetches is limited.
	k.mu.Lock()
	due, failure := time.Since(k.asked) >= fetchPause, k.failure
	if due {
		k.asked = time.Now()
	}
	k.mu.Unlock()
	if due || (failure == nil && !k.current.Load().fetched) { // the first fetch may still be running
		failure = k.refresh(ctx)
	}
	if failure != nil {
		return nil, "", fmt.Errorf("%w: %w", ErrUnavailable, failure)
	}
	return k.current.Load().verify(signed)
}

// publishes reports whether the issuer still has the key with this thumbprint.
func (k *issuerKeys) publishes(thumbprint string) bool {
	return slices.Contains(k.current.Load().thumbprints, thumbprint)
}

// refresh fetches the keys, or joins a fetch in progress. The fetch continues if ctx ends.
func (k *issuerKeys) refresh(ctx context.Context) error {
	result := k.fetching.DoChan("", func() (any, error) {
		keys, err := fetchKeys(context.WithoutCancel(ctx), k.client, k.o.Keys)
		if err == nil {
			k.replace(keys)
		}

		k.mu.Lock()
		defer k.mu.Unlock()
		if err != nil && k.failure == nil {
			k.log.Warn("cannot fetch the keys that sign tokens; retrying", "url", k.o.Keys, "err", err)
		}
		k.failure = err
		return nil, err
	})
	select {
	case r := <-result:
		return r.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (k *issuerKeys) replace(keys *publishedKeys) {
	old := k.current.Swap(keys)
	for _, problem := range keys.problems {
		if !slices.Contains(old.problems, problem) {
			k.log.Warn("a key that signs tokens cannot be used", "url", k.o.Keys, "err", problem)
		}
	}
	if !slices.Equal(old.thumbprints, keys.thumbprints) {
		k.changed()
	}
}
