package clitest

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var updatePage = flag.Bool("update", false, "write docs/metrics.md anew")

// metricFamily is one metric as /metrics shows it.
type metricFamily struct{ name, kind, help, labels string }

// Help texts must stand alone, so they repeat which broker and which partitions they cover. The page says that once.
var (
	ofLeader     = regexp.MustCompile(`,? (in|of) the (queues|partitions) that this broker leads`)
	ofController = regexp.MustCompile(` Only the controller reports it\.`)
)

// row omits the types that the name already shows; see checkName.
func (f metricFamily) row() string {
	name, marks := f.name, ""
	if f.labels != "" {
		name += "{" + f.labels + "}"
	}
	if f.kind != "counter" && f.kind != "gauge" {
		marks = " (" + f.kind + ")"
	}

	// Replace the repeated clauses with the marks that the page explains.
	help := strings.ReplaceAll(f.help, " on this broker", "")
	switch {
	case ofLeader.MatchString(help):
		marks += " (leader)"
		help = ofLeader.ReplaceAllString(help, "")
	case ofController.MatchString(help):
		marks += " (controller)"
		help = ofController.ReplaceAllString(help, "")
	}
	return fmt.Sprintf("| `%s`%s | %s |\n", name, marks, help)
}

var (
	sampleLine = regexp.MustCompile(`^([a-z_0-9]+)(?:\{(.*)\})? `)
	labelName  = regexp.MustCompile(`([a-z_]+)="`)
)

// scrape reads the families of a path of the broker's HTTP server, sorted by name.
func scrape(t *testing.T, url string) []metricFamily {
	t.Helper()
	resp, err := http.Get(url)
	testkit.Must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s: %s %v", url, resp.Status, body, err)
	}
	var all []metricFamily
	var f *metricFamily
	for line := range strings.Lines(string(body)) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "# HELP "):
			name, help, _ := strings.Cut(strings.TrimPrefix(line, "# HELP "), " ")
			all = append(all, metricFamily{name: name, help: help})
			f = &all[len(all)-1]
		case strings.HasPrefix(line, "# TYPE "):
			f.kind = line[strings.LastIndexByte(line, ' ')+1:]
		default:
			m := sampleLine.FindStringSubmatch(line)
			if m == nil {
				t.Fatalf("%s: not a sample: %q", url, line)
			}
			var names []string
			for _, l := range labelName.FindAllStringSubmatch(m[2], -1) {
				if l[1] != "le" {
					names = append(names, l[1])
				}
			}
			f.labels = strings.Join(names, ",")
		}
	}
	slices.SortFunc(all, func(a, b metricFamily) int { return cmp.Compare(a.name, b.name) })
	return all
}

// exercised starts a broker, triggers every metric once, and returns the broker's HTTP address.
func exercised(t *testing.T) string {
	t.Helper()
	store := filepath.Join("..", "..", "service", "auth", "testdata", "pem", "bags.pem")
	address, r := runBroker(t, map[string]string{
		"balsa.http.listen": "127.0.0.1:0", "balsa.amqp.listen": "SSL://127.0.0.1:0", "ssl.keystore.location": store, "ssl.truststore.location": store,
		"balsa.remote.url": "file://" + filepath.ToSlash(t.TempDir()),
		"balsa.mirror.dir": "",
	})
	c := commands{t, address}
	c.awaitStore()
	c.must("backup create --wait")
	c.must("topic create orders -p 2")
	c.produce("orders", 0, 5)
	c.must("consume orders --group billing")
	c.must("consume orders --group next --group-protocol consumer")
	c.must("queue declare %DLQ%billing")
	c.must("mirror create old --wait --from " + testBroker(t, nil))
	c.must("link set s src-uri=amqp:// src-queue=a dest-uri=amqp:// dest-queue=b")
	c.must("vhost create shop")
	c.must("quota set storage=1GB --vhost shop")
	c.must("usage")
	c.fails("topic describe nothing", base.ExitNotFound, "nothing")
	return "http://" + r.HTTPAddress()
}

// awaitStore waits until the cluster has created its marker.
func (c commands) awaitStore() {
	c.t.Helper()
	testkit.Until(c.t, "the check passes", func() bool { code, _, _ := c.run("remote check"); return code == 0 })
}

const pageMark = "<!-- From here on made by `go test ./cli/clitest -run TestMetricsPage -update`. -->\n"

// Every metric of a running broker is in docs/metrics.md, with its type, labels and help, and no other.
func TestMetricsPage(t *testing.T) {
	t.Parallel()
	http := exercised(t)
	var page strings.Builder
	table := func(title, prefixes string, from []metricFamily) (rest []metricFamily) {
		belongs := regexp.MustCompile("^" + prefixes)
		fmt.Fprintf(&page, "\n### %s\n\n| Metric | Meaning |\n|---|---|\n", title)
		for _, f := range from {
			if !belongs.MatchString(f.name) {
				rest = append(rest, f)
				continue
			}
			page.WriteString(f.row())
			checkName(t, f)
		}
		return rest
	}
	all := slices.DeleteFunc(scrape(t, http+"/metrics"), func(f metricFamily) bool {
		return strings.HasPrefix(f.name, "go_") || strings.HasPrefix(f.name, "process_")
	})
	fmt.Fprint(&page, "\n## /metrics\n")
	for _, s := range []struct{ title, prefixes string }{
		{"The cluster and the controller", "balsa_(cluster|controller)_"},
		{"This broker and its replicas", "balsa_(broker|raft)_"},
		{"Storage", "balsa_(disk|journal|scrub|compaction)_"},
		{"Backups and tiered topics", "balsa_(remote|backup|tiered)_"},
		{"Traffic between brokers", "balsa_transport_"},
		{"Mirrors", "balsa_mirror_"},
		{"Schemas", "balsa_schema_"},
		{"Kafka clients", "balsa_kafka_"},
		{"Groups and transactions", "balsa_(group|share|txn)_"},
		{"Queues", "balsa_(queue|dropped|link)_"},
		{"Virtual hosts", "balsa_vhost_"},
		{"AMQP, RocketMQ and ZeroMQ clients", "balsa_(amqp|rocketmq|zeromq)_"},
		{"Other metrics", "balsa_"},
	} {
		all = table(s.title, s.prefixes, all)
	}
	fmt.Fprint(&page, "\n## /metrics/kafka\n")
	all = append(all, table("Under kafka_exporter's names", "kafka_", scrape(t, http+"/metrics/kafka"))...)
	for _, f := range all {
		t.Errorf("%s: every metric begins with balsa_, or kafka_ on /metrics/kafka", f.name)
	}

	path := filepath.Join("..", "..", "docs", "metrics.md")
	have, err := os.ReadFile(path)
	testkit.Must(t, err)
	head, made, ok := strings.Cut(string(have), pageMark)
	if !ok {
		t.Fatalf("%s has lost its mark %q", path, pageMark)
	}
	if *updatePage {
		testkit.Must(t, os.WriteFile(path, []byte(head+pageMark+page.String()), 0o644))
		return
	}
	rows := func(text string) (out []string) {
		for line := range strings.Lines(text) {
			if strings.HasPrefix(line, "| `") {
				out = append(out, strings.TrimSpace(line))
			}
		}
		return out
	}
	want, got := rows(page.String()), rows(made)
	for _, r := range want {
		if !slices.Contains(got, r) {
			t.Errorf("docs/metrics.md lacks, or has otherwise:\n%s", r)
		}
	}
	for _, r := range got {
		if !slices.Contains(want, r) {
			t.Errorf("docs/metrics.md has what no broker shows:\n%s", r)
		}
	}
	if t.Failed() {
		t.Log("go test ./cli/clitest -run TestMetricsPage -update writes it anew")
	}
}

var (
	quoted     = regexp.MustCompile(`"[^"]*"`)
	metricName = regexp.MustCompile(`\b(balsa|kafka|process|go)_[a-z_0-9]+`)
)

// A broker exports every metric that the alerts and the dashboard query.
func TestDeployedQueriesAskForWhatIsThere(t *testing.T) {
	t.Parallel()
	http := exercised(t)
	shown := map[string]bool{}
	for _, f := range append(scrape(t, http+"/metrics"), scrape(t, http+"/metrics/kafka")...) {
		shown[f.name] = true
		if f.kind == "histogram" {
			shown[f.name+"_bucket"], shown[f.name+"_sum"], shown[f.name+"_count"] = true, true, true
		}
	}
	check := func(where, expr string) {
		for _, name := range metricName.FindAllString(quoted.ReplaceAllString(expr, ""), -1) {
			if !shown[name] {
				t.Errorf("%s asks for %s, which no broker shows: %s", where, name, expr)
			}
		}
	}
	rules, err := os.ReadFile(filepath.Join("..", "..", "deploy", "prometheus", "alerts.yml"))
	testkit.Must(t, err)
	count := 0
	for line := range strings.Lines(string(rules)) {
		if _, expr, ok := strings.Cut(strings.TrimSpace(line), "expr: "); ok {
			check("alerts.yml", expr)
			count++
		}
	}
	if count < 20 {
		t.Errorf("%d rules in alerts.yml", count)
	}

	board, err := os.ReadFile(filepath.Join("..", "..", "deploy", "grafana", "balsa.json"))
	testkit.Must(t, err)
	var d struct {
		Title, UID string
		Panels     []struct {
			ID      int
			Title   string
			Type    string
			Targets []struct{ Expr string }
			GridPos struct{ H, W, X, Y int }
		}
	}
	testkit.Must(t, json.Unmarshal(board, &d))
	ids, asked := map[int]bool{}, 0
	for _, p := range d.Panels {
		if ids[p.ID] || p.Title == "" || p.GridPos.W <= 0 || p.GridPos.X+p.GridPos.W > 24 || p.GridPos.H <= 0 {
			t.Errorf("panel %d %q: %+v", p.ID, p.Title, p.GridPos)
		}
		ids[p.ID] = true
		if p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("panel %q asks for nothing", p.Title)
		}
		for _, q := range p.Targets {
			check("panel "+p.Title, q.Expr)
			asked++
		}
	}
	if d.Title == "" || d.UID == "" || asked < 20 {
		t.Errorf("dashboard %q (%s): %d queries", d.Title, d.UID, asked)
	}
}

// checkName enforces Prometheus conventions: exactly the counters end in _total, units are base units, and the help is
// a sentence.
func checkName(t *testing.T, f metricFamily) {
	t.Helper()
	if f.help == "" || !strings.HasSuffix(f.help, ".") {
		t.Errorf("%s: its help is no sentence: %q", f.name, f.help)
	}
	if strings.HasSuffix(f.name, "_total") != (f.kind == "counter") {
		t.Errorf("%s: a %s", f.name, f.kind)
	}
	for _, unit := range []string{"_ms", "_millis", "_milliseconds", "_minutes", "_kib", "_mib", "_percent"} {
		if strings.Contains(f.name+"_", unit+"_") {
			t.Errorf("%s: not in a base unit", f.name)
		}
	}
	if f.kind == "histogram" && !strings.HasSuffix(f.name, "_seconds") && !strings.HasSuffix(f.name, "_bytes") {
		t.Errorf("%s: a histogram without a unit", f.name)
	}
}

// ofAPIs matches the series that appear when an API or error first occurs, such as a heartbeat from a slow client.
var ofAPIs = regexp.MustCompile(`balsa_kafka_(requests|request_duration|errors)_`)

// No label of /metrics holds a client-chosen name, so its size does not grow with topics, partitions and groups.
func TestMetricsDoNotGrow(t *testing.T) {
	t.Parallel()
	address, r := runBroker(t, map[string]string{"balsa.http.listen": "127.0.0.1:0"})
	c := commands{t, address}
	count := func() (n int) {
		resp, err := http.Get("http://" + r.HTTPAddress() + "/metrics")
		testkit.Must(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		testkit.Must(t, err)
		for line := range strings.Lines(string(body)) {
			if !ofAPIs.MatchString(line) {
				n++
			}
		}
		return n
	}
	use := func(topic, group string) {
		c.must("topic create " + topic + " -p 20")
		c.produce(topic, 0, 1)
		c.must("consume " + topic + " --group " + group)
	}
	use("first", "one")
	before := count()
	use("second", "two")
	use("third", "three")
	if after := count(); after > before {
		t.Errorf("%d lines, then %d", before, after)
	}
}
