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
	requests := map[string][]string{} // by the permissions that they need
	for key, rules := range accessOf {
		var needs []string
		for _, r := range rules {
			needs = append(needs, r.needs)
		}
		if needs == nil {
			needs = []string{"none"}
		}
		permissions := strings.Join(needs, "; ")
		requests[permissions] = append(requests[permissions], kmsg.NameForKey(key))
	}
	var rows []string
	for permissions, names := range requests {
		slices.Sort(names)
		rows = append(rows, fmt.Sprintf("| %s | %s |\n", strings.Join(names, ", "), permissions))
	}
	slices.Sort(rows)
	want := "| Request | Permissions |\n|---|---|\n" + strings.Join(rows, "")
	page, err := docs.Pages.ReadFile("permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), want) {
		t.Errorf("docs/permissions.md has another table than:\n%s", want)
	}
}
