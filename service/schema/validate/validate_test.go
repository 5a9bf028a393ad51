package validate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

var guid = frame.Ref{GUID: uuid.UUID{15: 7}}

// registry has guid and the even IDs for values, and the odd IDs for keys.
type registry struct {
	behind            bool
	down              error
	lookups, catchUps int
}

func registered(ref frame.Ref, use frame.Use) bool {
	return (ref == guid && !use.Key) || (ref.ID > 0 && (ref.ID%2 == 1) == use.Key)
}

func (r *registry) Known(ref frame.Ref, use frame.Use) bool {
	r.lookups++
	return !r.behind && registered(ref, use)
}

func (r *registry) CheckUse(_ context.Context, ref frame.Ref, use frame.Use) error {
	r.catchUps++
	if r.down != nil {
		return r.down
	}
	r.behind = false
	if !registered(ref, use) {
		return frame.ErrNotRegistered
	}
	return nil
}

var orders = &meta.Topic{
	Name: "orders", Schema: config.SchemaRules{Key: config.TopicNameStrategy, Value: config.TopicNameStrategy},
}

func id(n int) []byte { return frame.Ref{ID: int32(n)}.Append(nil) }

func (r *registry) check(t *testing.T, b record.Batch) error {
	t.Helper()
	c := New(r, prometheus.NewRegistry()).Begin(meta.NewImage(), orders)
	_, err := record.Validate(b, &record.ValidateOptions{Visit: c.Visit, VisitHeaders: Headers})
	testkit.Must(t, err)
	return c.Wait(t.Context())
}

// Large compressed records are never buffered, and must get the same verdicts as all others.
func TestVerdictsDoNotDependOnSizeOrCompression(t *testing.T) {
	header := func(name string, values ...[]byte) (list []record.Header) {
		for _, v := range values {
			list = append(list, record.Header{Key: []byte(name), Value: v})
		}
		return list
	}
	text := []byte("plain text")
	random := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		name       string
		valid      bool
		key, value []byte
		headers    []record.Header
	}{
		{"null", true, nil, nil, header(frame.ValueHeader, text)},
		{"IDs", true, id(1), id(2), nil},
		{"GUID", true, nil, guid.Append(nil), nil},
		{"header", true, nil, text, header(frame.ValueHeader, guid.Append(nil))},
		{"header of an empty value", true, nil, []byte{}, header(frame.ValueHeader, id(2))},
		{"header of the key", true, text, nil, header(frame.KeyHeader, id(1))},
		{"null header", true, nil, id(2), header(frame.ValueHeader, text, nil)},
		{"last header", false, nil, id(2), header(frame.ValueHeader, id(2), id(3))},
		{"empty header", false, nil, id(2), header(frame.ValueHeader, []byte{})},
		{"other header", false, nil, text, header(frame.ValueHeader+"s", id(2))},
		{"text", false, nil, text, nil},
		{"empty", false, nil, []byte{}, nil},
		{"short", false, nil, id(2)[:4], nil},
		{"zero", false, nil, id(0), nil},
		{"negative", false, id(-1), nil, nil},
		{"the value's schema in the key", false, id(2), id(2), nil},
	} {
		for codec := range record.CodecZstd + 1 {
			for _, padding := range []int{0, 64<<10 - random.IntN(60), 200 << 10} {
				pad := func(b []byte) []byte {
					if len(b) < 5 {
						return b
					}
					return append(bytes.Clone(b), make([]byte, padding)...)
				}
				b := record.Builder{Codec: codec}
				b.Add(1, nil, id(2))
				b.Add(1, pad(c.key), pad(c.value), append(header("padding", pad(text)), c.headers...)...)
				b.Add(1, nil, id(2))
				err := new(registry).check(t, b.Build())
				r, rejected := errors.AsType[*Rejection](err)
				if (c.valid && err != nil) || (!c.valid && (!rejected || r.Index != 1)) {
					t.Errorf("%s, codec %d, %d more bytes: %#v", c.name, codec, padding, err)
				}
			}
		}
	}
}

// batchOf returns a batch whose values cycle through a number of registered schemas.
func batchOf(records, schemas int) record.Batch {
	var b record.Builder
	for i := range records {
		b.Add(1, nil, id(2+2*(i%schemas)))
	}
	return b.Build()
}

func TestRepeatedSchemasAreLookedUpOnce(t *testing.T) {
	r := &registry{}
	testkit.Must(t, r.check(t, batchOf(1000, 3)))
	if r.lookups != 3 || r.catchUps != 0 {
		t.Errorf("%+v", r)
	}
}

func TestUnknownSchemasShareOneCatchUp(t *testing.T) {
	r := &registry{behind: true}
	testkit.Must(t, r.check(t, batchOf(5000, 100)))
	if r.catchUps != 1 {
		t.Errorf("%+v", r)
	}
}

func TestTooManyUnknownSchemasPassOnTheRetry(t *testing.T) {
	r, b := &registry{behind: true}, batchOf(maxUnknown+1, maxUnknown+1)
	if err := r.check(t, b); !errors.Is(err, ErrUnavailable) {
		t.Fatalf("schemas were not checked: %v", err)
	}
	testkit.Must(t, r.check(t, b))
}

func TestUnavailableRegistryAffectsOnlyUnknownSchemas(t *testing.T) {
	r := &registry{down: errors.New("no leader")}
	testkit.Must(t, r.check(t, batchOf(2, 2)))
	r.behind = true
	if err := r.check(t, batchOf(2, 2)); !errors.Is(err, ErrUnavailable) || r.catchUps != 1 {
		t.Errorf("%v after %d catch-ups", err, r.catchUps)
	}
}

func TestValidMessagesAllocateNothing(t *testing.T) {
	v, img, r := New(&registry{}, prometheus.NewRegistry()), meta.NewImage(), Record{Value: id(2)}
	if n := testing.AllocsPerRun(100, func() {
		c := v.Begin(img, orders)
		c.Add(&r)
		if c.Wait(t.Context()) != nil || Applies(img, &meta.Topic{}) {
			t.Error("wrong verdict")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkBatch measures the leader's pass over 1,000 records.
func BenchmarkBatch(b *testing.B) {
	v, img, batch := New(&registry{}, prometheus.NewRegistry()), meta.NewImage(), batchOf(1000, 1)
	topic := &meta.Topic{Schema: config.SchemaRules{Value: config.TopicNameStrategy}}
	for _, validated := range []bool{false, true} {
		b.Run(fmt.Sprint("validated=", validated), func(b *testing.B) {
			for b.Loop() {
				var o record.ValidateOptions
				if validated {
					o.Visit = new(v.Begin(img, topic)).Visit
				}
				_, err := record.Validate(batch, &o)
				testkit.Must(b, err)
			}
		})
	}
}
