package admin

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/balsa-broker/balsa/docs"
	"github.com/balsa-broker/balsa/protocol"
)

var (
	hrefs  = regexp.MustCompile(`href="([^"]*)"`)
	images = regexp.MustCompile(`<img src="([^"]*)"`)
	ids    = regexp.MustCompile(` id="([^"]*)"`)
)

// get asks for a path as a browser does, or as curl does.
func get(s *Server, path, accept string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, path, nil)
	r.Header.Set("Accept", accept)
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w
}

// Every page is served, and every link and anchor in it resolves to a page of the manual or points to another site.
func TestManual(t *testing.T) {
	s := open(Options{Version: "v1"})
	pages := map[string]string{manualRoot: ""} // path -> HTML
	err := fs.WalkDir(docs.Pages, ".", func(file string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			pages[pageLink("", file)] = ""
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for page := range pages {
		w := get(s, page, "text/html,*/*;q=0.8")
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "<h1") {
			t.Fatalf("%s: %d %.100s", page, w.Code, w.Body)
		}
		if strings.Contains(w.Body.String(), "raw HTML omitted") && page != manualRoot+"/configuration" && page != manualRoot+"/metrics" {
			t.Errorf("%s has raw HTML, which is not served", page)
		}
		pages[page] = w.Body.String()
		if w := get(s, page, "*/*"); !strings.Contains("\n"+w.Body.String(), "\n# ") {
			t.Errorf("%s is no Markdown for curl: %.100s", page, w.Body)
		}
	}
	for page, html := range pages {
		for _, m := range hrefs.FindAllStringSubmatch(html, -1) {
			target, anchor, _ := strings.Cut(m[1], "#")
			if strings.HasPrefix(target, "https://") {
				continue
			}
			if target == "" {
				target = page
			}
			to, ok := pages[target]
			if !ok {
				t.Errorf("%s links to %s: there is no such page", page, m[1])
			} else if anchor != "" && !strings.Contains(to, ` id="`+anchor+`"`) {
				t.Errorf("%s links to %s: there is no such heading", page, m[1])
			}
		}
	}
	for page, html := range pages {
		if page != manualRoot && strings.Count(page, "/") == 2 && !strings.Contains(pages[manualRoot], `href="`+page+`"`) {
			t.Errorf("%s is not in the index: add it to docs/README.md", page)
		}
		for _, m := range images.FindAllStringSubmatch(html, -1) {
			if w := get(s, m[1], "image/*"); w.Code != http.StatusOK {
				t.Errorf("%s shows %s: %d", page, m[1], w.Code)
			}
		}
		seen := map[string]bool{}
		for _, m := range ids.FindAllStringSubmatch(html, -1) {
			if seen[m[1]] {
				t.Errorf("%s has two headings #%s", page, m[1])
			}
			seen[m[1]] = true
		}
	}
	for _, path := range []string{"/docs/nothing", "/docs/docs.go", "/docs/..%2f..%2fetc%2fpasswd"} {
		if w := get(s, path, "*/*"); w.Code != http.StatusNotFound {
			t.Errorf("%s: %d", path, w.Code)
		}
	}
}

func TestChartsAreServedAsImages(t *testing.T) {
	html, err := renderPage("design/page.md", []byte("![rates](../benchmarks/a.svg)"))
	if err != nil || !strings.Contains(string(html), `src="/docs/benchmarks/a.svg"`) {
		t.Errorf("%s, %v", html, err)
	}
	files := fstest.MapFS{"a.svg": {Data: []byte("<svg/>")}, "a.json": {}}
	for file, want := range map[string]bool{"a.svg": true, "b.svg": false, "a.json": false} {
		w := httptest.NewRecorder()
		if serveChart(w, files, file) != want || (w.Header().Get("Content-Type") == "image/svg+xml") != want {
			t.Errorf("%s: headers %v, want an image: %v", file, w.Header(), want)
		}
	}
}

// The README and its neighbours link to files and headings that exist.
func TestLinksOfTheReadme(t *testing.T) {
	for _, name := range []string{"README.md", "CONTRIBUTING.md", "SECURITY.md", "CHANGELOG.md"} {
		source, err := os.ReadFile(filepath.Join("..", "..", name))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\]\(([^)]*)\)`).FindAllStringSubmatch(string(source), -1) {
			target, anchor, _ := strings.Cut(m[1], "#")
			if strings.HasPrefix(target, "https://") {
				continue
			}
			if target == "" {
				target = name
			}
			to, err := os.ReadFile(filepath.Join("..", "..", target))
			if info, statErr := os.Stat(filepath.Join("..", "..", target)); statErr == nil && info.IsDir() {
				continue
			}
			if err != nil {
				t.Errorf("%s links to %s: %v", name, m[1], err)
				continue
			}
			html, err := renderPage("", to)
			if err != nil {
				t.Fatal(err)
			}
			if anchor != "" && !strings.Contains(string(html), ` id="`+anchor+`"`) {
				t.Errorf("%s links to %s: there is no such heading", name, m[1])
			}
		}
	}
}

// Every alert links to its heading in the manual.
func TestRunbooksOfAlerts(t *testing.T) {
	rules, err := os.ReadFile(filepath.Join("..", "..", "deploy", "prometheus", "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	page := get(open(Options{}), manualRoot+"/alerts", "text/html").Body.String()
	links := regexp.MustCompile(`runbook_url: .*/docs/alerts#(\w+)`).FindAllStringSubmatch(string(rules), -1)
	if n := strings.Count(string(rules), "- alert: "); len(links) != n {
		t.Errorf("%d alerts, %d links to the manual", n, len(links))
	}
	for _, m := range links {
		if !strings.Contains(page, ` id="`+m[1]+`"`) {
			t.Errorf("the manual has no heading for #%s", m[1])
		}
	}
}

// The page about Kafka's APIs lists every supported API with its versions.
func TestCompatibilityPageHasEveryAPI(t *testing.T) {
	page, err := fs.ReadFile(docs.Pages, "kafka-compatibility.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile(`(?m)^\| \w+ \((\d+)\) \| ([\d-]+) \|`).FindAllStringSubmatch(string(page), -1)
	listed := map[string]string{}
	for _, m := range rows {
		listed[m[1]] = m[2]
	}
	for key, v := range protocol.Versions {
		versions := fmt.Sprintf("%d-%d", v.Min, v.Max)
		if v.Min == v.Max {
			versions = fmt.Sprint(v.Min)
		}
		if got := listed[fmt.Sprint(key)]; got != versions {
			t.Errorf("API %d: the page says versions %q, the broker has %s", key, got, versions)
		}
	}
	if len(rows) != len(protocol.Versions) {
		t.Errorf("the page has %d APIs, the broker %d", len(rows), len(protocol.Versions))
	}
}
