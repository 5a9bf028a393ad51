package management

import (
	"context"
	"errors"
	"net/url"
	"testing"
)

func TestNameExpressionIsBounded(t *testing.T) {
	list := []object{{"name": "orders"}}
	if _, err := paginate(t.Context(), list, url.Values{"name": {"(?:a?a?a?a?){1000}"}, "use_regex": {"true"}}); err == nil {
		t.Error("an expression that is too large is accepted")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := paginate(ended, list, url.Values{"name": {"^o"}, "use_regex": {"true"}}); !errors.Is(err, context.Canceled) {
		t.Errorf("after the request has ended: %v", err)
	}
}
