package admin

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/docs"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestContentsListEachPageOnceInItsSection(t *testing.T) {
	const index = "# Manual\n[a](console.md) [b](metrics.md) [c](https://example.com/x.md)\n" +
		"## The `first`\n[d](limits.md#console) [e](console.md) [f](none.md)\n## Empty\n## Second\n[g](limits.md)\n"
	var got strings.Builder
	for _, part := range contentsOf([]byte(index)) {
		fmt.Fprintf(&got, "%s:", part.Title)
		for _, page := range part.Pages {
			fmt.Fprintf(&got, " %s;", page.Link)
		}
	}
	if want := ": /docs/metrics;The first: /docs/console;Second: /docs/limits;"; got.String() != want {
		t.Errorf("the contents are %q, want %q", &got, want)
	}
}

func TestContentsHaveEveryPageAndHeading(t *testing.T) {
	listed := map[string]bool{"/docs/README": true}
	for _, part := range ManualContents() {
		for _, page := range part.Pages {
			listed[page.Link] = page.Title != ""
		}
	}
	files, err := fs.Glob(docs.Pages, "*.md")
	testkit.Must(t, err)
	for _, file := range files {
		name := strings.TrimSuffix(file, ".md")
		if !listed["/docs/"+name] {
			t.Errorf("the table of contents lacks %s: link to it in docs/README.md", file)
		}
		_, body, err := ManualPage(name)
		testkit.Must(t, err)
		headings := ManualHeadings(name)
		if want := strings.Count(string(body), "<h2") + strings.Count(string(body), "<h3"); len(headings) != want {
			t.Errorf("%s has %d entries for headings, want %d", file, len(headings), want)
		}
		for _, h := range headings {
			if h.Title == "" || !strings.Contains(string(body), ` id="`+h.Link[1:]+`"`) {
				t.Errorf("%s has no heading for the entry %+v", file, h)
			}
		}
	}
}
