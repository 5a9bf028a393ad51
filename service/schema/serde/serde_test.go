package serde

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

// fakeRegistry answers requests without a network, and counts them. The tests in cli/clitest use real brokers.
type fakeRegistry struct {
	answer   func(*http.Request) (status int, body string)
	requests atomic.Int64

	// The list of contexts is answered and counted separately.
	contextsStatus int
	listings       atomic.Int64
}

func (f *fakeRegistry) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body := cmp.Or(f.contextsStatus, 200), `["."]`
	if strings.HasSuffix(r.URL.Path, "/contexts") {
		f.listings.Add(1)
	} else {
		f.requests.Add(1)
		status, body = f.answer(r)
	}
	if status == 0 {
		return nil, errors.Join(errors.New(body), r.Context().Err())
	}
	w := httptest.NewRecorder()
	w.WriteHeader(status)
	w.WriteString(body)
	return w.Result(), nil
}

func (f *fakeRegistry) client() *sr.Client { return NewClient(f, "http://any/registry", time.Minute) }

func always(status int, body string) func(*http.Request) (int, string) {
	return func(*http.Request) (int, string) { return status, body }
}

const intSchema = `{"schema":"\"int\""}`

// seven decodes the Avro number 7 with a schema ID.
func seven(ctx context.Context, d *Decoder, id int32) Decoded {
	return d.Decode(ctx, frame.Use{Topic: "t"}, nil, append(frame.Ref{ID: id}.Append(nil), 14))
}

func TestFraming(t *testing.T) {
	body, err := json.Marshal(sr.Schema{
		Type:   sr.TypeProtobuf,
		Schema: `syntax = "proto3"; message A { int32 a = 1; } message B { message C { int32 c = 1; } }`,
	})
	testkit.Must(t, err)
	client := (&fakeRegistry{answer: always(200, string(body))}).client()
	d := NewDecoder(client, Options{})
	const id, guid, nested, payload = "\x00\x00\x00\x00\x05", "\x010123456789abcdef", "\x04\x02\x00", "\x08\x07"
	for _, c := range []struct{ header, data, json, reason string }{
		{data: id + "\x00" + payload, json: `{"a":7}`},
		{data: id + nested + payload, json: `{"c":7}`},
		{data: guid + nested + payload, json: `{"c":7}`},
		{header: guid + nested, data: payload, json: `{"c":7}`},
		{header: id + "\x00", data: payload, json: `{"a":7}`},
		{data: id + payload, json: `{"a":7}`},
		{data: "text"},
		{data: "\x00\x00\x00\x00\x00\x00\x00\x09"},
		{header: "x", data: payload, reason: "header"},
		{data: id, reason: "message indexes"},
		{data: id + "\xfe\xff\xff\xff\x0f", reason: "message indexes"},
		{data: id + "\x02\x01" + payload, reason: "schema 5"},
		{data: id + "\x00\x08", reason: "schema 5"},
	} {
		got := d.Decode(t.Context(), frame.Use{}, append([]byte(nil), c.header...), []byte(c.data))
		if string(got.JSON) != c.json || (got.Err == nil) != (c.reason == "") ||
			(got.Err != nil && !strings.Contains(got.Err.Error(), c.reason)) {
			t.Errorf("%+q: got %s, %v", c, got.JSON, got.Err)
		}
	}
	e, err := NewEncoder(t.Context(), client, frame.Use{}, "5", "C")
	testkit.Must(t, err)
	if got, err := e.Encode([]byte(`{"c":7}`)); string(got) != id+nested+payload {
		t.Errorf("encoded as %q, %v", got, err)
	}
}

func TestFailuresDoNotCostARequestPerRecord(t *testing.T) {
	frozen := func(r *http.Request) (int, string) {
		<-r.Context().Done()
		return 0, "frozen"
	}
	for reason, c := range map[string]struct {
		answer func(*http.Request) (int, string)
		most   int64
	}{
		"older version":  {always(404, "404 page not found"), 1},
		"not Balsa":      {always(0, "not Balsa"), 1},
		"in time":        {frozen, 1},
		"no leader":      {always(503, `{"error_code":50301,"message":"no leader"}`), 20},
		"denied":         {always(403, `{"error_code":40301,"message":"denied"}`), missBurst},
		"not registered": {always(404, `{"error_code":40403,"message":"none"}`), 2 * missBurst},
		"nonsense":       {always(200, `{"schema":"\"nonsense\""}`), missBurst},
	} {
		synctest.Test(t, func(t *testing.T) {
			const first = 1 << 20
			f := &fakeRegistry{answer: c.answer}
			d := NewDecoder(f.client(), Options{})
			for i := range int32(5000) {
				seven(t.Context(), d, first+i)
			}
			if err := seven(t.Context(), d, first).Err; err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want %q", err, reason)
			}
			if n := f.requests.Load(); n > c.most {
				t.Errorf("%s: %d requests", reason, n)
			}
			f.answer = always(200, intSchema)
			time.Sleep(failureLifetime) // simulated time
			if got := seven(t.Context(), d, first); string(got.JSON) != "7" {
				t.Errorf("%s: the failure outlasts its cause: %v", reason, got.Err)
			}
		})
	}
}

func TestArbitraryBytesDoNotHideRealSchemas(t *testing.T) {
	f := &fakeRegistry{answer: always(404, `{"error_code":40403}`)}
	d, random := NewDecoder(f.client(), Options{}), rand.New(rand.NewPCG(1, 2))
	for range 50_000 {
		seven(t.Context(), d, random.Int32())
	}
	f.answer = always(200, intSchema)
	if got := seven(t.Context(), d, 300); string(got.JSON) != "7" {
		t.Error(got.Err)
	}
}

func TestSchemasAreFetchedOnceWithinTheLimitOfTheCache(t *testing.T) {
	f := &fakeRegistry{answer: always(200, intSchema)}
	d := NewDecoder(f.client(), Options{CacheBytes: 10 * entryBytes})
	for id := range int32(100) {
		var group sync.WaitGroup
		for range 4 {
			group.Go(func() { seven(t.Context(), d, id+1) })
			group.Go(func() { seven(t.Context(), d, 1) })
		}
		group.Wait()
	}
	if requests, kept := f.requests.Load(), len(d.schemas.byKey); requests != 100 || kept > 10 {
		t.Errorf("%d requests, %d schemas in the cache", requests, kept)
	}
}

func TestKnownIDsAreDecodedWhileContextsCannotBeListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeRegistry{answer: always(200, intSchema), contextsStatus: 503}
		d := NewDecoder(f.client(), Options{})
		seven(t.Context(), d, 1)
		listings := f.listings.Load()
		if got := seven(t.Context(), d, 2); string(got.JSON) != "7" || !got.Ambiguous {
			t.Errorf("got %s, %q, %v", got.JSON, got.Warnings, got.Err)
		}
		if f.listings.Load() != listings {
			t.Error("each schema waits for the contexts again")
		}
	})
}

func TestCancellationIsNotRemembered(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	f := &fakeRegistry{answer: func(*http.Request) (int, string) {
		cancel()
		return 0, "cancelled"
	}}
	d := NewDecoder(f.client(), Options{})
	seven(ctx, d, 1)
	f.answer = always(200, intSchema)
	testkit.Must(t, seven(t.Context(), d, 1).Err)
}

func TestRequestIsRepeatedWithItsBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeRegistry{}
		f.answer = func(r *http.Request) (int, string) {
			body, _ := io.ReadAll(r.Body)
			if f.requests.Load() < 4 {
				return 503, ""
			}
			return 200, string(body)
		}
		var echo string
		if err := f.client().Do(t.Context(), http.MethodPost, "/", "body", &echo); echo != "body" {
			t.Errorf("got %q, %v", echo, err)
		}
	})
}

func TestSplitVersion(t *testing.T) {
	for text, want := range map[string]sr.SubjectVersion{
		"a":          {Subject: "a", Version: Latest},
		"a:2":        {Subject: "a", Version: 2},
		"a:2:latest": {Subject: "a:2", Version: Latest},
		"urn:a":      {Subject: "urn:a", Version: Latest},
		":.eu:7":     {Subject: ":.eu:7", Version: Latest},
		":.eu:a:7":   {Subject: ":.eu:a", Version: 7},
	} {
		if subject, version, _ := SplitVersion(text); subject != want.Subject || version != want.Version {
			t.Errorf("%s: got %q and %d", text, subject, version)
		}
	}
}
