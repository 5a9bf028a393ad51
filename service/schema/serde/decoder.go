// Package serde converts the keys and values of records between JSON and the wire format of Confluent's serializers.
// The commands and the console share it. It reads schemas through the registry's REST API, and therefore with the
// permissions of its client.
package serde

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

// Options configure a Decoder. The zero value works.
type Options struct {
	// CacheBytes limits the estimated memory of parsed schemas. The default is 32 MiB.
	CacheBytes int
	// Timeout limits the lookup of one schema with its references. The default is 10 s.
	Timeout time.Duration
	// Context is the context of schema IDs, such as ".eu". By default, the registry chooses by the topic's subject.
	Context string
}

// Decoder converts keys and values to JSON. It is safe for concurrent use, and needs no closing. It caches schemas and
// refusals, so users with different permissions must not share one.
type Decoder struct {
	client   *sr.Client
	options  Options
	turn     chan struct{}        // held during a lookup, so that concurrent callers share its result
	contexts map[string]*contexts // by virtual host; guarded by turn

	mu       sync.Mutex // guards schemas, failures, outage and misses
	schemas  *cache[*loaded]
	failures *cache[failure]
	outage   failure // applies to all schemas that are not cached
	misses   map[missClass]*rate.Limiter
}

// NewDecoder returns a decoder. It sends no request until a record names a schema.
func NewDecoder(client *sr.Client, o Options) *Decoder {
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	return &Decoder{
		client: client, options: o, turn: make(chan struct{}, 1),
		schemas: newCache[*loaded](cmp.Or(o.CacheBytes, 32<<20)), failures: newCache[failure](failureCacheBytes),
		misses: map[missClass]*rate.Limiter{}, contexts: map[string]*contexts{},
	}
}

// Decoded is the result for one key or value. If JSON and Err are both nil, the bytes are null or name no schema.
type Decoded struct {
	Info
	format.Value
	// Ambiguous is set if the last of the warnings concerns the context of the ID, which Options.Context can select.
	Ambiguous bool
	Err       error // why bytes that seem to name a schema were not decoded

	schema  format.Schema
	payload []byte // shares the memory of the record
}

// Or returns the JSON, or the given bytes if there is none.
func (d Decoded) Or(raw []byte) []byte {
	if d.JSON != nil {
		return d.JSON
	}
	return raw
}

// Key decodes the key of a record.
func (d *Decoder) Key(ctx context.Context, r *kgo.Record) Decoded {
	return d.Decode(ctx, frame.Use{Topic: r.Topic, Key: true}, lastHeader(r, frame.KeyHeader), r.Key)
}

// Value decodes the value of a record.
func (d *Decoder) Value(ctx context.Context, r *kgo.Record) Decoded {
	return d.Decode(ctx, frame.Use{Topic: r.Topic}, lastHeader(r, frame.ValueHeader), r.Value)
}

func lastHeader(r *kgo.Record, name string) []byte {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}

// Decode decodes a key or value. The argument header is the value of frame.KeyHeader or frame.ValueHeader, or nil.
func (d *Decoder) Decode(ctx context.Context, use frame.Use, header, data []byte) Decoded {
	if data == nil {
		return Decoded{}
	}
	ref, rest, inHeader := frame.Cut(header)
	if !inHeader {
		var ok bool
		ref, rest, ok = frame.Cut(data)
		if !ok || (ref.GUID == uuid.Nil && ref.ID <= 0) { // Small 64-bit numbers begin like the ID 0.
			if header != nil {
				return Decoded{Err: errors.New("the schema header holds neither an ID nor a GUID")}
			}
			return Decoded{}
		}
	}
	s, err := d.schema(ctx, lookup{use.Topic, use.Key, ref}, inHeader)
	if err != nil {
		return Decoded{Ref: ref, Err: err}
	}
	decoded := s.decode(ref, rest, data, inHeader)
	if decoded.Err != nil && s.Type == format.Protobuf && !inHeader && len(rest) > 0 {
		// @kafkajs/confluent-schema-registry writes no message indexes. Up to three indexes never begin like a field.
		if bare := s.decodePayload(rest, nil); bare.Err == nil {
			return bare
		}
	}
	return decoded
}

// decode decodes data, given the bytes that follow the reference in its header or prefix.
func (s *loaded) decode(ref frame.Ref, rest, data []byte, inHeader bool) Decoded {
	var indexes []int
	var err error
	if s.Type == format.Protobuf {
		if indexes, rest, err = new(sr.ConfluentHeader).DecodeIndex(rest, format.MaxDepth); err != nil {
			return Decoded{Info: s.Info, Err: fmt.Errorf("schema %s: the message indexes are invalid", ref)}
		}
	}
	if !inHeader {
		data = rest
	}
	return s.decodePayload(data, indexes)
}

func (s *loaded) decodePayload(payload []byte, indexes []int) Decoded {
	d := Decoded{Info: s.Info, Ambiguous: s.ambiguity != "", schema: s.schema, payload: payload}
	value, err := s.schema.Decode(payload, indexes)
	if err != nil {
		d.Err = fmt.Errorf("the bytes do not match schema %s: %w", s.Ref, err)
	} else {
		d.Value = value
	}
	if d.Ambiguous {
		d.Warnings = append(d.Warnings, s.ambiguity)
	}
	return d
}
