package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/docs"
)

// The manual's table of permissions matches accessOf.
func TestPageOfRights(t *testing.T) {
	var rows []string
	for key, rules := range accessOf {
		var needs []string
		for _, r := range rules {
			needs = append(needs, r.needs)
		}
		if needs == nil {
			needs = []string{"none"}
		}
		rows = append(rows, fmt.Sprintf("| %s (%d) | %s |\n", kmsg.NameForKey(key), key, strings.Join(needs, "; ")))
	}
	slices.Sort(rows)
	want := "| Request | Permissions |\n|---|---|\n" + strings.Join(rows, "")
	page, err := docs.Pages.ReadFile("access.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), want) {
		t.Errorf("docs/access.md has another table than:\n%s", want)
	}
}
