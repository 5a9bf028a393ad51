package meta

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"
)

func TestParametersNeedTheirLevel(t *testing.T) {
	w := &world{t, atLevel(t, TrustLevel-1)}
	if _, err := w.do(SetParameters{[]Parameter{{ParameterKey{Component: "c"}, "1"}}}); !errors.Is(err, ErrUnsupported) {
		t.Fatal(err)
	}
}

func TestParametersAreDeletedWithTheirVHostOrUser(t *testing.T) {
	w := &world{t, atLevel(t, TrustLevel)}
	w.must(SetVHost{Name: "shop", Exists: true})
	w.must(SetUsers{Secret: "x", Changes: []UserChange{{"alice", ScramSHA256, sha256Credential("1")}}})
	all := []Parameter{
		{ParameterKey{Component: "c", Name: "global"}, "1"},
		{ParameterKey{Component: "c", User: "alice"}, "2"},
		{ParameterKey{Component: "c", VHost: "shop"}, "3"},
	}
	w.must(SetParameters{all})
	if c, err := DecodeCommand(EncodeCommand(SetParameters{all})); err != nil || !reflect.DeepEqual(c, SetParameters{all}) {
		t.Error(c, err)
	}
	again, err := DecodeImage(EncodeImage(w.img))
	if err != nil || !bytes.Equal(EncodeImage(again), EncodeImage(w.img)) || !reflect.DeepEqual(again.Parameters.Of("c"), all) {
		t.Error(again, err)
	}
	before := w.img.Parameters
	for _, bad := range []Parameter{
		{ParameterKey{Component: "c", VHost: "none"}, "1"},
		{ParameterKey{Component: "c", User: "nobody"}, "1"},
		{ParameterKey{Component: "c"}, strings.Repeat("1", MaxArguments+1)},
	} {
		if _, err := w.do(SetParameters{[]Parameter{{all[0].ParameterKey, "9"}, bad}}); err == nil || w.img.Parameters != before {
			t.Errorf("%v: %v", bad.ParameterKey, err)
		}
	}
	w.must(SetVHost{Name: "shop"})
	w.must(SetUsers{Changes: []UserChange{{"alice", ScramSHA256, nil}}})
	if left := w.img.Parameters.Of("c"); !reflect.DeepEqual(left, all[:1]) || len(before.Of("c")) != 3 {
		t.Errorf("left: %v", left)
	}
	w.must(SetParameters{[]Parameter{{all[0].ParameterKey, ""}}})
	if w.img.Parameters != nil {
		t.Errorf("left: %v", w.img.Parameters)
	}
}
