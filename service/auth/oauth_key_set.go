package auth

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

const (
	fetchSize      = 1 << 20
	maxKeyProblems = 16 // that are logged for one key set
)

// publishedKeys is the result of one fetch of a JSON Web Key Set (RFC 7517). It is immutable.
type publishedKeys struct {
	fetched     bool // false only before the first fetch
	keys        []jose.JSONWebKey
	thumbprints []string // of each key
	problems    []string // why other keys were left out
}

// verify returns a token's payload, and the thumbprint of the key that has signed it.
func (p *publishedKeys) verify(signed *jose.JSONWebSignature) (payload []byte, signer string, err error) {
	id := signed.Signatures[0].Header.KeyID
	for i := range p.keys {
		if key := &p.keys[i]; id == "" || key.KeyID == id {
			if payload, err := signed.Verify(key); err == nil {
				return payload, p.thumbprints[i], nil
			}
		}
	}
	return nil, "", errUnknownKey
}

// httpsOrFile gets https and file URLs.
type httpsOrFile struct{}

func (httpsOrFile) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme == "file" {
		return http.NewFileTransport(http.Dir("/")).RoundTrip(r)
	}
	return http.DefaultTransport.RoundTrip(r)
}

// newKeyClient returns a client that follows no redirect, because only the configured URL is trusted.
func newKeyClient(way http.RoundTripper) *http.Client {
	return &http.Client{
		Transport: way, Timeout: fetchTime,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// fetchKeys gets a key set.
func fetchKeys(ctx context.Context, client *http.Client, url string) (*publishedKeys, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the answer is %s", response.Status)
	}

	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, fetchSize)).Decode(&set); err != nil {
		return nil, fmt.Errorf("this is not a JSON Web Key Set: %w", err)
	}
	if set.Keys == nil {
		return nil, errors.New(`this is not a JSON Web Key Set: it has no member "keys"`)
	}

	// A key of an unknown type does not spoil the others, as RFC 7517 asks.
	published := &publishedKeys{fetched: true}
	for _, encoded := range set.Keys {
		if err := published.add(encoded); err != nil && len(published.problems) < maxKeyProblems {
			published.problems = append(published.problems, err.Error())
		}
	}
	return published, nil
}

// standardToURL converts Base64 to the form without padding that RFC 7517 asks for. Some issuers do not use it.
var standardToURL = strings.NewReplacer("=", "", "+", "-", "/", "_")

// add adds a key if it is meant for signatures. It reads only the public key itself, because go-jose would refuse the
// key for a flaw in the certificates that may accompany it.
func (p *publishedKeys) add(encoded []byte) error {
	var plain struct {
		ID         string   `json:"kid,omitempty"`
		Type       string   `json:"kty"`
		Use        string   `json:"use,omitempty"`
		Operations []string `json:"key_ops,omitempty"`
		Curve      string   `json:"crv,omitempty"`
		N          string   `json:"n,omitempty"`
		E          string   `json:"e,omitempty"`
		X          string   `json:"x,omitempty"`
		Y          string   `json:"y,omitempty"`
	}
	failed := func(err error) error { return fmt.Errorf("key %.100q: %w", plain.ID, err) }
	if err := json.Unmarshal(encoded, &plain); err != nil {
		return failed(err)
	}
	otherUse := plain.Use != "" && plain.Use != "sig"
	if otherUse || (len(plain.Operations) > 0 && !slices.Contains(plain.Operations, "verify")) {
		return nil
	}

	for _, number := range []*string{&plain.N, &plain.E, &plain.X, &plain.Y} {
		*number = standardToURL.Replace(*number)
	}
	encoded, err := json.Marshal(plain)
	if err != nil {
		return failed(err)
	}
	var key jose.JSONWebKey
	if err := key.UnmarshalJSON(encoded); err != nil {
		return failed(err)
	}
	thumbprint, err := key.Thumbprint(crypto.SHA256)
	if err != nil {
		return failed(err)
	}

	p.keys = append(p.keys, key)
	p.thumbprints = append(p.thumbprints, string(thumbprint))
	return nil
}
