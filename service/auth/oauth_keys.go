package auth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"

	"github.com/balsa-broker/balsa/config"
)

const (
	fetchPause = 10 * time.Second // minimum time between fetches, because any token with an unknown key triggers a fetch
	fetchTime  = 10 * time.Second
	fetchSize  = 1 << 20
	// refreshWait is how long an authentication waits for a refresh if older keys are available.
	refreshWait = time.Second
)

// issuerKeys are the public keys that sign tokens. They are fetched when they are older than the refresh interval, and when a token has an unknown
// key. A successful fetch replaces all of them, so a key that the issuer has withdrawn stops working. After a failed fetch the old ones stay.
type issuerKeys struct {
	o        config.OAuth
	client   *http.Client
	fetching singleflight.Group
	current  atomic.Pointer[keySnapshot] // nil until a fetch has succeeded
}

// keySnapshot is the result of one fetch.
type keySnapshot struct {
	keys    []jose.JSONWebKey
	fetched time.Time
}

func newIssuerKeys(o config.OAuth, f http.RoundTripper) *issuerKeys {
	return &issuerKeys{o: o, client: &http.Client{
		Transport: f, Timeout: fetchTime,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // trust only the configured URL
	}}
}

var errUnknownKey = errors.New("none of the issuer's keys has signed the token")

// VerifySignature returns a token's payload if its signature is valid.
func (k *issuerKeys) VerifySignature(ctx context.Context, token string) ([]byte, error) {
	var allowed []jose.SignatureAlgorithm
	for _, name := range algorithms {
		allowed = append(allowed, jose.SignatureAlgorithm(name))
	}
	signed, err := jose.ParseSignedCompact(token, allowed)
	if err != nil {
		return nil, err
	}
	if known := k.current.Load(); known != nil && time.Since(known.fetched) > k.o.Refresh {
		waitCtx, cancel := context.WithTimeout(ctx, refreshWait)
		_ = k.refresh(waitCtx) // while the issuer cannot be reached, the old keys apply
		cancel()
	}
	if content, err := k.verify(signed); err == nil {
		return content, nil
	}
	if err := k.refresh(ctx); err != nil {
		return nil, fmt.Errorf("%w, and fetching the keys failed: %w", errUnknownKey, err)
	}
	return k.verify(signed)
}

func (k *issuerKeys) verify(signed *jose.JSONWebSignature) ([]byte, error) {
	known := k.current.Load()
	if known == nil {
		return nil, errUnknownKey
	}
	id := signed.Signatures[0].Header.KeyID
	for i := range known.keys {
		if key := &known.keys[i]; id == "" || key.KeyID == id {
			if content, err := signed.Verify(key); err == nil {
				return content, nil
			}
		}
	}
	return nil, errUnknownKey
}

// refresh fetches the keys, or joins a fetch in progress. The fetch continues if ctx ends.
func (k *issuerKeys) refresh(ctx context.Context) error {
	result := k.fetching.DoChan("", func() (any, error) {
		keys, err := k.fetch(context.WithoutCancel(ctx))
		if err == nil {
			k.current.Store(&keySnapshot{keys, time.Now()})
		}
		return nil, err
	})
	select {
	case r := <-result:
		return r.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// fetch gets the key set. It leaves out keys of types that it does not know, as RFC 7517 asks.
func (k *issuerKeys) fetch(ctx context.Context) ([]jose.JSONWebKey, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, k.o.Keys, nil)
	if err != nil {
		return nil, err
	}
	response, err := k.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.NewDecoder(response.Body).Decode(&set); err != nil {
		return nil, fmt.Errorf("this is not a JSON Web Key Set: %w", err)
	}
	if set.Keys == nil {
		return nil, errors.New(`this is not a JSON Web Key Set: it has no member "keys"`)
	}
	var keys []jose.JSONWebKey
	for _, encoded := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(encoded) == nil {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// fetcher gets keys from https and file URLs.
type fetcher struct {
	https, file http.RoundTripper

	mu   sync.Mutex // guards last
	last time.Time
}

func newFetcher() *fetcher {
	return &fetcher{https: http.DefaultTransport, file: http.NewFileTransport(http.Dir("/"))}
}

func (f *fetcher) RoundTrip(r *http.Request) (*http.Response, error) {
	f.mu.Lock()
	early := time.Since(f.last) < fetchPause
	if !early {
		f.last = time.Now()
	}
	f.mu.Unlock()
	if early {
		return nil, errors.New("the keys were fetched a moment ago")
	}
	way := f.https
	if r.URL.Scheme == "file" {
		way = f.file
	}
	resp, err := way.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		_ = resp.Body.Close()
		return nil, fmt.Errorf("the answer is %s", resp.Status)
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.LimitReader(resp.Body, fetchSize), resp.Body}
	return resp, nil
}
