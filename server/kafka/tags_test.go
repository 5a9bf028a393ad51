package kafka

import (
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

// fillRandomly gives every field of a request a value, and every structure tagged fields.
func fillRandomly(rng *rand.Rand, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[kmsg.Tags]() {
			for range rng.IntN(3) {
				v.Addr().Interface().(*kmsg.Tags).Set(1000+rng.Uint32N(50), make([]byte, rng.IntN(200)))
			}
			return
		}
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "Version" && v.Field(i).CanSet() {
				fillRandomly(rng, v.Field(i))
			}
		}
	case reflect.Slice:
		n := rng.IntN(4)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fillRandomly(rng, v.Index(i))
		}
	case reflect.Pointer:
		if rng.IntN(2) == 0 {
			v.SetZero()
			return
		}
		v.Set(reflect.New(v.Type().Elem()))
		fillRandomly(rng, v.Elem())
	case reflect.String:
		b := make([]byte, rng.IntN(200))
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		v.SetString(string(b))
	case reflect.Bool:
		v.SetBool(rng.IntN(2) == 0)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(rng.Uint64()))
	case reflect.Uint8:
		v.SetUint(uint64(rng.Uint32N(256)))
	case reflect.Array:
		for i := range v.Len() {
			fillRandomly(rng, v.Index(i))
		}
	}
}

// tagged is a request or an answer.
type tagged interface {
	SetVersion(version int16)
	AppendTo(b []byte) []byte
}

// checkLayout checks that a message with tagged fields is consumed exactly, and that one claiming more tags than it has
// bytes is rejected.
func checkLayout(t *testing.T, rng *rand.Rand, name string, version int16, fresh func() tagged, check func(body []byte) error) {
	t.Helper()
	for range 200 {
		m := fresh()
		fillRandomly(rng, reflect.ValueOf(m).Elem())
		m.SetVersion(version)
		body := m.AppendTo(nil)
		if err := check(body); err != nil {
			t.Fatalf("%s v%d: %v: %+v", name, version, err, m)
		}
		if err := check(body[:len(body)-1]); !errors.Is(err, protocol.ErrMalformed) {
			t.Fatalf("%s v%d: the last of %d bytes is not looked at: %v: %+v", name, version, len(body), err, m)
		}
	}
	m := fresh()
	m.SetVersion(version)
	body := m.AppendTo(nil)
	body = append(body[:len(body)-1], 0xff, 0xff, 0xff, 0xff, 0x0f)
	if err := check(body); !errors.Is(err, protocol.ErrMalformed) {
		t.Errorf("%s v%d with 2^32-1 tagged fields: %v", name, version, err)
	}
}

// TestTagsOfEveryRequest: the layouts are those of kmsg.
func TestTagsOfEveryRequest(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	for key, h := range handlers {
		if key == protocol.Produce || key == protocol.Fetch {
			continue // decoded here
		}
		for version := h.min; version <= h.max; version++ {
			if !flexibleRequest(key, version) {
				continue
			}
			checkLayout(t, rng, kmsg.NameForKey(key), version, func() tagged { return kmsg.RequestForKey(key) }, func(body []byte) error {
				req := kmsg.RequestForKey(key)
				req.SetVersion(version)
				return protocol.CheckRequest(req, body)
			})
		}
	}
}

// The same for the responses to forwarded requests.
func TestTagsOfAnswersBetweenBrokers(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, key := range []int16{
		protocol.AddPartitionsToTxn, protocol.WriteTxnMarkers, protocol.ElectLeaders, protocol.DescribeCluster,
		protocol.OffsetCommit, protocol.OffsetFetch, protocol.DeleteGroups, protocol.ListGroups,
	} {
		for version := handlers[key].min; version <= handlers[key].max; version++ {
			if !flexibleRequest(key, version) {
				continue
			}
			checkLayout(t, rng, kmsg.NameForKey(key), version, func() tagged { return kmsg.ResponseForKey(key) }, func(body []byte) error {
				resp := kmsg.ResponseForKey(key)
				resp.SetVersion(version)
				return protocol.CheckAnswer(resp, body)
			})
		}
	}
}

// stretch sets every string and bytes field to the given length, with one element per list. It reports whether there is
// a string.
func stretch(v reflect.Value, text, data int) (found bool) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "UnknownTags" && v.Field(i).CanSet() {
				found = stretch(v.Field(i), text, data) || found
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(make([]byte, data))
			return false
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return stretch(v.Index(0), text, data)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return stretch(v.Elem(), text, data)
	case reflect.String:
		v.SetString(strings.Repeat("x", text))
		return true
	}
	return found
}

// Strings are limited to the length that Kafka's records can hold. A longer one in the key of a group record could not
// be read back, which would stop the broker.
func TestStringsAreBounded(t *testing.T) {
	for key, h := range handlers {
		if key == protocol.Produce || key == protocol.Fetch || !flexibleRequest(key, h.max) {
			continue
		}
		check := func(text int) (bool, error) {
			req := kmsg.RequestForKey(key)
			found := stretch(reflect.ValueOf(req).Elem(), text, 1<<16)
			req.SetVersion(h.max)
			return found, protocol.CheckRequest(req, req.AppendTo(nil))
		}
		if _, err := check(math.MaxInt16); err != nil {
			t.Errorf("%s with the longest strings: %v", kmsg.NameForKey(key), err)
		}
		if found, err := check(math.MaxInt16 + 1); found && !errors.Is(err, protocol.ErrMalformed) {
			t.Errorf("%s with longer ones: %v", kmsg.NameForKey(key), err)
		}
	}
}

// Any input that passes the check decodes quickly.
func FuzzCheckTags(f *testing.F) {
	for key, h := range handlers {
		if key != protocol.Produce && key != protocol.Fetch {
			req := kmsg.RequestForKey(key)
			req.SetVersion(h.max)
			f.Add(key, h.max, req.AppendTo(nil))
		}
	}
	f.Fuzz(func(t *testing.T, key, version int16, body []byte) {
		h, ok := handlers[key]
		if !ok || key == protocol.Produce || key == protocol.Fetch || version < h.min || version > h.max {
			return
		}
		req := kmsg.RequestForKey(key)
		req.SetVersion(version)
		if protocol.CheckRequest(req, body) != nil {
			return
		}
		_ = req.ReadFrom(body) // hangs if a huge tag count was accepted
	})
}
