package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"html"
	"html/template"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
)

func TestKindsOfContent(t *testing.T) {
	for _, c := range []struct {
		in    []byte
		limit int
		want  string
	}{
		{nil, 9, "null  "},
		{[]byte{}, 9, "text  "},
		{[]byte(` {"a":1}`), 9, `json  {"a":1} `},
		{[]byte(`{"a":`), 9, `text {"a": `},
		{[]byte("[" + strings.Repeat("1,", 300) + "1]"), 401, "json [" + strings.Repeat("1,", 200) + " "},
		{[]byte("[INFO]" + strings.Repeat("x", 600)), 406, "text [INFO]" + strings.Repeat("x", 400) + " "},
		{[]byte("aäö"), 4, "text aä "}, // not in the middle of a letter
		{[]byte("a\x00b"), 9, "bytes  61 00 62"},
		{[]byte("\xff\xfe\xfd"), 2, "bytes  ff fe"},
	} {
		got := contentOf(c.in, c.limit)
		if text := got.Kind + " " + got.Text + " " + got.Hex(); text != c.want || got.Size != len(c.in) || got.Cut != (len(c.in) > c.limit) {
			t.Errorf("%q: %+v", c.in, got)
		}
	}
}

// Without its span tags, highlighted JSON equals the output of encoding/json. No input produces any other markup.
func FuzzHighlight(f *testing.F) {
	for _, seed := range []string{`{"a":[1,2.50,{"b":null}],"<b>":"</span>\"\\","e":{ },"l":[]}`, `["cut`, `[<i>]`, `]]"\`} {
		f.Add(seed)
	}
	marks := regexp.MustCompile(`<span class="(key|string|literal)">|</span>`)
	f.Fuzz(func(t *testing.T, text string) {
		got := marks.ReplaceAllString(string(highlight(text)), "")
		if strings.ContainsAny(got, `<>"'`) {
			t.Fatalf("markup in %q", got)
		}
		line := marks.ReplaceAllString(string(highlightLine(text)), "")
		if line != template.HTMLEscapeString(text) {
			t.Fatalf("on one line: %q", line)
		}
		var want bytes.Buffer
		if json.Indent(&want, []byte(strings.TrimSpace(text)), "", "  ") == nil && json.Valid([]byte(text)) && len(text) < maxIndent*2 && html.UnescapeString(got) != want.String() {
			t.Fatalf("%s\nwant\n%s", html.UnescapeString(got), &want)
		}
	})
}

func TestChartLeavesGaps(t *testing.T) {
	c := newChart(api.Series{0, 0, 0, 10, -1, 5})
	if want := "M299.0 58.0L300.0 58.0L324.0 58.0L336.0 4.0M359.0 31.0L360.0 31.0"; c.Line != want || c.Max != 10 || c.Span != "5 min" {
		t.Errorf("%+v, want %s", c, want)
	}
	if sum := addSeries(api.Series{1}, api.Series{2, 3}); !slices.Equal(sum, api.Series{2, 4}) {
		t.Error(sum)
	}
}

func TestPlotHasRoundAxes(t *testing.T) {
	for _, c := range []struct {
		unit   string
		curves []api.Series
		want   string
	}{
		{"count", nil, "[2 1 0] [−5 min −2.5 min now] 0"},
		{"count", []api.Series{{3}, {-1, 1234}}, "[2,000 1,000 0] [−5 min −2.5 min now] 1,234"},
		{"rate", []api.Series{append(make(api.Series, 60), 4.5)}, "[6/s 3/s 0] [−10 min −5 min now] 4.5/s"},
		{"bytes", []api.Series{append(make(api.Series, 359), 3<<20)}, "[4.0 MiB/s 2.0 MiB/s 0] [−1 h −30 min now] 3.0 MiB/s"},
	} {
		p := newPlot(c.unit, c.curves...)
		if p.Including(1e12).Peak == p.Peak || p.Including(new(int64(0))).Peak != p.Peak {
			t.Errorf("the peak %s does not rise with a higher current value alone", p.Peak)
		}
		if got := fmt.Sprint(p.Y, " ", p.X, " ", p.Peak); got != c.want {
			t.Errorf("%s, want %s", got, c.want)
		}
	}
	// Both lines have the scale of the axis: 2 is its middle.
	if p := newPlot("count", api.Series{4}, api.Series{2}); p.Lines[0].Line != "M359.0 0.0L360.0 0.0" || p.Lines[1].Line != "M359.0 30.0L360.0 30.0" {
		t.Errorf("%+v", p.Lines)
	}
}

func TestSessionsExpireAndHaveALimit(t *testing.T) {
	var s sessions
	now, watched := time.Now(), 0
	watch := func(auth.Identity, func(error)) func() { watched++; return func() { watched-- } }
	user := func(name string) auth.Identity { return auth.Identity{Principal: "User:" + name} }
	other := s.begin(user("other"), now, watch)
	var secrets []string
	for i := range maxUserSessions + 1 {
		secrets = append(secrets, s.begin(user("shop"), now.Add(time.Duration(i+1)*time.Hour), watch))
	}
	if s.find(secrets[0], now) != nil || s.find(secrets[1], now) == nil || s.find(other, now.Add(-1)) == nil || watched != maxUserSessions+1 {
		t.Errorf("the oldest session of the user has not made room; %d are watched", watched)
	}
	if s.find(secrets[1], now.Add(2*time.Hour)) != nil {
		t.Error("a session lasts longer than its time")
	}
	revoked := func(_ auth.Identity, end func(error)) func() { end(nil); return func() {} }
	if gone := s.begin(user("gone"), now.Add(time.Hour), revoked); s.find(gone, now) != nil {
		t.Error("a user who was deleted during the login has a session")
	}
}

// One slow update does not slow a page down, but consistently slow updates do.
func TestPauseFollowsTheCostOfUpdates(t *testing.T) {
	var p pace
	var got []time.Duration
	for _, millis := range []int{2000, 2, 40, 40, 900, 900, 900, 900, 900, 900} {
		got = append(got, p.after(time.Duration(millis)*time.Millisecond, 30*time.Second))
	}
	if text := fmt.Sprint(got); text != "[2s 1.8s 1.8s 1.8s 1.8s 1.8s 1.8s 17s 17s 30s]" {
		t.Error(text)
	}
}

func TestDrawingHasALimit(t *testing.T) {
	q := &Queues{Queues: []QueueRow{{Name: "0", Arguments: map[string]any{"x-dead-letter-exchange": "failed"}}}}
	for i := range maxBoxes + 2 {
		q.Bindings = append(q.Bindings,
			api.Binding{Source: "sales", Target: fmt.Sprint(i), TargetType: "queue", Key: "a"})
	}
	q.Bindings = append(q.Bindings, api.Binding{Source: "sales", Target: "0", TargetType: "queue", Key: "b"})
	d := q.Drawing()
	if len(d.Boxes) != maxBoxes+2 || d.LeftOut != 2 || d.Arrows[0].Title != "sales → 0: a, b" || d.Arrows[maxBoxes].Title != "0 → failed" {
		t.Errorf("%d boxes, %d left out, %+v", len(d.Boxes), d.LeftOut, d.Arrows)
	}
}

func TestAllIsNotWellWhileABrokerIsSilent(t *testing.T) {
	s := &operations.Status{Controller: 1, Brokers: []operations.Broker{{ID: 1, Up: true}, {ID: 2, Up: true}}, Pulses: []*api.Pulse{{Broker: 1}}}
	s.Diagnose(time.Now(), "balsa", func(command string) string { return command })
	o := Overview{Diagnosis: s.Diagnosis}
	if o.addSilent(s); len(o.Diagnosis) != 1 || !strings.HasPrefix(o.Diagnosis[0].Says, "Broker 2 has not answered") {
		t.Errorf("%+v", o.Diagnosis)
	}
}
