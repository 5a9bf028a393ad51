package calls

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
)

type person struct {
	Name string `json:"name"`
}

type greeting struct {
	Text string `json:"text"`
}

var (
	standard = Method[person, greeting]{Kind: 1, Name: "greet"}
	plain    = Method[person, greeting]{Kind: 2, Envelope: Plain}
	prefixed = Method[person, greeting]{Kind: 3, Name: "greet", Envelope: Prefixed}
	wrapped  = Method[person, greeting]{Kind: 4, Envelope: Wrapped}

	errFailed = errors.New("failed")
)

func greet(_ context.Context, p person) (greeting, error) {
	switch p.Name {
	case "fail":
		return greeting{"partial"}, errFailed
	case "code":
		return greeting{}, fmt.Errorf("wrapped: %w", &meta.Error{Code: 3, Message: "unknown"})
	}
	return greeting{"hello " + p.Name}, nil
}

// loopback passes calls to its own handlers, as if broker 7 had sent them, and records the last exchange.
type loopback struct {
	handlers          map[wire.Kind]ServeFunc
	request, response string
}

func serving(handlers ...Handler) *loopback {
	l := &loopback{handlers: map[wire.Kind]ServeFunc{}}
	Serve(l, handlers...)
	return l
}

func greeter() *loopback {
	return serving(standard.Handler(greet), plain.Handler(greet), prefixed.Handler(greet), wrapped.Handler(greet))
}

func (l *loopback) OnCall(k wire.Kind, f ServeFunc) { l.handlers[k] = f }

func (l *loopback) Call(ctx context.Context, _ int32, k wire.Kind, payload []byte) ([]byte, error) {
	response, err := l.handlers[k](ctx, 7, payload)
	l.request, l.response = string(payload), string(response)
	return response, err
}

// These bytes were recorded from the code of commit df48c05c. A rolling upgrade depends on them.
func TestEnvelopesKeepTheirBytes(t *testing.T) {
	for _, c := range []struct {
		method                  Method[person, greeting]
		name, request, response string
		err                     error
	}{
		{
			standard, "<a>", `{"method":"greet","args":{"name":"\u003ca\u003e"}}`,
			`{"result":{"text":"hello \u003ca\u003e"}}`, nil,
		},
		{
			standard, "fail", `{"method":"greet","args":{"name":"fail"}}`,
			`{"error":{"Code":-1,"Message":"failed"}}`, &meta.Error{Code: -1, Message: "failed"},
		},
		{
			standard, "code", `{"method":"greet","args":{"name":"code"}}`,
			`{"error":{"Code":3,"Message":"wrapped: unknown"}}`, &meta.Error{Code: 3, Message: "wrapped: unknown"},
		},
		{plain, "<a>", `{"name":"\u003ca\u003e"}`, `{"text":"hello \u003ca\u003e"}`, nil},
		{plain, "fail", `{"name":"fail"}`, "", errFailed},
		{prefixed, "<a>", "greet\x00" + `{"name":"\u003ca\u003e"}`, `{"text":"hello \u003ca\u003e"}`, nil},
		{prefixed, "fail", "greet\x00" + `{"name":"fail"}`, "", errFailed},
		{wrapped, "<a>", `{"name":"\u003ca\u003e"}`, `{"value":{"text":"hello \u003ca\u003e"}}`, nil},
		{wrapped, "fail", `{"name":"fail"}`, `{"value":{"text":""},"error":"failed"}`, Refusal("failed")},
	} {
		l := greeter()
		got, err := c.method.Call(t.Context(), l, 1, person{c.name})
		if l.request != c.request || l.response != c.response {
			t.Errorf("%#q is answered with %#q, want %#q and %#q", l.request, l.response, c.request, c.response)
		}
		var want greeting
		if c.err == nil {
			want.Text = "hello " + c.name
		}
		if got != want || !reflect.DeepEqual(err, c.err) {
			t.Errorf("%#q returns %v and %#v, want %v and %#v", c.request, got, err, want, c.err)
		}
	}
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	for _, c := range []struct {
		kind          wire.Kind
		request, want string // want is the beginning of the response or of the error
	}{
		{standard.Kind, `{`, "unexpected end of JSON"},
		{standard.Kind, `{"method":"other","args":{}}`, `unknown method "other"`},
		{standard.Kind, `{"method":"greet","args":1}`, `{"error":{"Code":-1,"Message":"json: cannot unmarshal`},
		{plain.Kind, "1", "cluster: malformed message"},
		{prefixed.Kind, "other\x00{}", `unknown method "other"`},
		{prefixed.Kind, "greet", "unexpected end of JSON"},
		{prefixed.Kind, "greet\x001", "json: cannot unmarshal"},
		{wrapped.Kind, "1", "cluster: malformed message: json: cannot unmarshal"},
	} {
		response, err := greeter().Call(t.Context(), 1, c.kind, []byte(c.request))
		got := string(response)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("kind %d, %#q: got %#q, want %#q", c.kind, c.request, got, c.want)
		}
	}
}

func TestInvalidResponsesAreErrors(t *testing.T) {
	for _, m := range []Method[person, greeting]{standard, plain, prefixed, wrapped} {
		for _, response := range []string{"", "{", `{"result":1,"value":1,"text":1}`} {
			l := serving()
			l.OnCall(m.Kind, func(context.Context, int32, []byte) ([]byte, error) { return []byte(response), nil })
			if _, err := m.Call(t.Context(), l, 1, person{}); !errors.As(err, new(InvalidResponse)) {
				t.Errorf("kind %d, %#q: %v", m.Kind, response, err)
			}
		}
	}
}

func TestNilIsAValidResult(t *testing.T) {
	for _, like := range []Method[person, greeting]{standard, plain, prefixed, wrapped} {
		m := Method[[]int, []int](like)
		l := serving(m.Handler(func(_ context.Context, list []int) ([]int, error) { return list, nil }))
		if got, err := m.Call(t.Context(), l, 1, nil); got != nil || err != nil {
			t.Errorf("kind %d: %v, %v", m.Kind, got, err)
		}
	}
}
