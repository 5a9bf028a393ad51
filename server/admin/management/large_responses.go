package management

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/api"
)

// This file bounds the memory of responses with messages, and of lists.

const (
	// smallResponse is the size of the messages up to which a response needs no reservation.
	smallResponse = 128 << 10
	// responseWait limits the wait for a reservation, during which the request keeps one of the API's slots.
	responseWait = 10 * time.Second
	// stringPiece is how much of a long string is escaped at a time.
	stringPiece = 16 << 10
	// writePiece is how much of a response is written at a time. Each write is an HTTP chunk, and costs system calls.
	writePiece = 64 << 10
)

var errResponsesFull = unavailable("the broker's memory is full of other responses; no message was removed")

// reserveResponse waits for the memory of the largest response with messages, and keeps it until the request ends. A
// request calls it at most once.
func (a *handlers) reserveResponse(r *http.Request) error {
	const size = 4 * maxGetBytes // the bodies, their base64 and the JSON
	pool := &a.Gateway.Memory().Responses
	ctx, cancel := context.WithTimeout(r.Context(), responseWait)
	defer cancel()
	if pool.Acquire(ctx, size) != nil {
		return errResponsesFull
	}
	context.AfterFunc(r.Context(), func() { pool.Release(size) })
	return nil
}

// encodedProperties are valid AMQP properties, which are decoded only while their message is written. Decoded headers
// can take thirty times as much memory.
type encodedProperties []byte

func checkProperties(b []byte) (encodedProperties, error) {
	_, err := describeProperties(b)
	return b, err
}

// MarshalJSON implements json.Marshaler.
func (b encodedProperties) MarshalJSON() ([]byte, error) {
	p, err := describeProperties(b)
	if err != nil {
		return nil, err
	}
	return json.Marshal(p)
}

// lazy is a field that is decoded from the metadata only while it is needed, so that a list does not copy all of them.
type lazy func() any

// MarshalJSON implements json.Marshaler.
func (l lazy) MarshalJSON() ([]byte, error) { return json.Marshal(l()) }

// storedJSON is like json.RawMessage, but shares the memory of a stored string.
type storedJSON string

// MarshalJSON implements json.Marshaler.
func (s storedJSON) MarshalJSON() ([]byte, error) { return []byte(s), nil }

var responseWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, writePiece) }}

// streamed is a result with messages, which the permissions of a list do not filter.
type streamed struct{ result any }

// piecewise is a value that computes its JSON while it is written.
type piecewise func(w *bufio.Writer) error

// streamJSON writes what json.Marshal returns for v. It writes in pieces, because a list can be as large as the
// broker's state, and escaping can make a message six times as large.
func streamJSON(to io.Writer, v any) error {
	w := responseWriters.Get().(*bufio.Writer)
	w.Reset(to)
	defer func() {
		w.Reset(nil)
		responseWriters.Put(w)
	}()

	if err := streamValue(w, v); err != nil {
		return err
	}
	return w.Flush()
}

// streamValue may ignore the errors of single bytes, because w repeats the first error in each later call.
func streamValue(w *bufio.Writer, v any) error {
	if write, ok := v.(piecewise); ok {
		return write(w)
	}
	if o, ok := v.(object); ok && len(o) > 0 {
		return streamObject(w, o)
	}
	if s, ok := v.(string); ok && len(s) > stringPiece {
		return streamString(w, s)
	}
	if b, ok := v.([]byte); ok && len(b) > stringPiece {
		return streamBytes(w, b)
	}
	if list, ok := v.([]api.Peeked); ok {
		v = describePeeked(list)
	}
	if list, ok := v.([]object); ok && len(list) > 0 {
		separator := byte('[')
		for _, o := range list {
			_ = w.WriteByte(separator)
			if err := streamValue(w, o); err != nil {
				return err
			}
			separator = ','
		}
		return w.WriteByte(']')
	}

	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = w.Write(b)
	return err
}

func streamObject(w *bufio.Writer, o object) error {
	separator := byte('{')
	for _, name := range slices.Sorted(maps.Keys(o)) {
		_ = w.WriteByte(separator)
		_ = streamValue(w, name)
		_ = w.WriteByte(':')
		if err := streamValue(w, o[name]); err != nil {
			return err
		}
		separator = ','
	}
	return w.WriteByte('}')
}

func streamBytes(w *bufio.Writer, b []byte) error {
	_ = w.WriteByte('"')
	encoder := base64.NewEncoder(base64.StdEncoding, w)
	_, _ = encoder.Write(b)
	_ = encoder.Close()
	return w.WriteByte('"')
}

func streamString(w *bufio.Writer, s string) error {
	_ = w.WriteByte('"')
	for s != "" {
		// Extend the piece to the end of its last character.
		n := min(len(s), stringPiece)
		for n < min(len(s), stringPiece+utf8.UTFMax) && !utf8.RuneStart(s[n]) {
			n++
		}

		quoted, _ := json.Marshal(s[:n]) // cannot fail for a string
		if _, err := w.Write(quoted[1 : len(quoted)-1]); err != nil {
			return err
		}
		s = s[n:]
	}
	return w.WriteByte('"')
}
