package alerts

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Each alert is fired by a fault here and by promtool's unit tests, and the operator's guide says what to do about it; neither
// the tests nor the guide have alerts that there are not.
func TestEveryAlertIsProvedAndExplained(t *testing.T) {
	root := filepath.Join("..", "..")
	read := func(elem ...string) string {
		b, err := os.ReadFile(filepath.Join(elem...))
		testkit.Must(t, err)
		return string(b)
	}
	tests, err := filepath.Glob("*_test.go")
	testkit.Must(t, err)
	var faults string
	for _, test := range tests {
		faults += read(test)
	}
	units, guide := read(root, "deploy", "prometheus", "alerts_test.yml"), read(root, "docs", "alerts.md")
	known := map[string]bool{}
	for _, r := range mustRules() {
		known[r.Alert] = true
		if !strings.Contains(faults, `"`+r.Alert+`"`) {
			t.Errorf("%s: no test causes its fault", r.Alert)
		}
		if !strings.Contains(units, "name: "+r.Alert+" fires\n") {
			t.Errorf("%s: no unit test in alerts_test.yml", r.Alert)
		}
		if !strings.Contains(guide, "\n## "+r.Alert+"\n") {
			t.Errorf("%s: docs/alerts.md does not say what to do", r.Alert)
		}
		if url := r.Annotations["runbook_url"]; !strings.HasSuffix(strings.TrimSuffix(url, "{{ end }}"), "/docs/alerts#"+strings.ToLower(r.Alert)) {
			t.Errorf("%s: its runbook is %q", r.Alert, url)
		}
		if s := r.Labels["severity"]; s != "critical" && s != "warning" {
			t.Errorf("%s: severity %q", r.Alert, s)
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^## (Balsa\w+)$|name: (Balsa\w+) fires$`).FindAllStringSubmatch(guide+units, -1) {
		if name := m[1] + m[2]; !known[name] {
			t.Errorf("there is no alert %s", name)
		}
	}
}
