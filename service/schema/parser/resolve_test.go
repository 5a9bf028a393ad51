package parser

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
)

func TestImportsFollowWhatTheyNeedAndTheClosestVersionApplies(t *testing.T) {
	needs := map[string][]Reference{"a": {{Name: "b"}}, "b": {{Name: "c", Version: 1}, {Name: "a"}}}
	got, err := Resolve([]Reference{{Name: "a"}, {Name: "c", Version: 2}}, func(r Reference) (string, []Reference, error) {
		return fmt.Sprint(r.Version), needs[r.Name], nil
	})
	want := []format.Import{{Name: "c", Text: "2"}, {Name: "b", Text: "0"}, {Name: "a", Text: "0"}}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestRepeatedReferencesCountTowardsTheSize(t *testing.T) {
	var refs []Reference
	for i := range 100 {
		refs = append(refs, Reference{Name: fmt.Sprint(i), Subject: strings.Repeat("s", 1000)})
	}
	_, err := Resolve(refs, func(Reference) (string, []Reference, error) { return "", refs, nil })
	if !errors.Is(err, errTooLarge) {
		t.Error(err)
	}
}
