package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

func TestDiagnosisOfMirrors(t *testing.T) {
	now := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		change  func(*api.Mirror)
		says    string
		warning bool
	}{
		"up to date": {change: func(*api.Mirror) {}},
		"first copy": {
			func(m *api.Mirror) { m.FirstCopy, m.Lag, m.Rate, m.LeftMillis = 1, 600, 20, 29_500 },
			"40 % of 1000 offsets, 20 per second, 30s left", false,
		},
		"source down": {func(m *api.Mirror) { m.Error = "no broker answers" }, "copy: no broker answers.", true},
		"behind":      {func(m *api.Mirror) { m.CompleteUpTo = now.Add(-time.Hour) }, "1h0m0s old", true},
		"stopped":     {func(m *api.Mirror) { m.Stopped = 1 }, "stopped copying 1 partition", true},
		"closed":      {func(m *api.Mirror) { m.State = api.MirrorClosed }, "has closed its topics", true},
		"reversing":   {func(m *api.Mirror) { m.State, m.Reversing = api.MirrorPromoting, true }, "neither cluster", true},
		"behind for lack of a topic": {
			func(m *api.Mirror) {
				m.CompleteUpTo, m.LeftOut = now.Add(-time.Hour), []api.MirrorNotice{{Kind: api.NoticeTopic, Name: "orders"}}
			}, "does not copy topic orders", true,
		},
		"just paused": {func(m *api.Mirror) { m.State = api.MirrorPaused }, "is paused", false},
		"paused and forgotten": {
			func(m *api.Mirror) { m.State, m.CompleteUpTo = api.MirrorPaused, now.Add(-75*time.Second) },
			"is paused, and its lag is unknown", true,
		},
		"promoted long ago, source gone": {change: func(m *api.Mirror) {
			m.State, m.Promoted = api.MirrorPromoted, 2
			m.CompleteUpTo, m.Error = now.Add(-time.Hour), "no broker answers"
		}},
		"forgotten producer": {
			func(m *api.Mirror) { m.State, m.Promoted, m.Stray = api.MirrorPromoted, 2, 1 }, "not copied", true,
		},
	} {
		m := api.Mirror{
			Name: "old", State: api.MirrorCopying, CompleteUpTo: now, Observed: now,
			Partitions: 2, Total: 1000,
		}
		c.change(&m)
		status := Status{Controller: 1, Brokers: []Broker{{ID: 1, Up: true}}, Mirrors: []api.Mirror{m}}
		status.Diagnose(now, "balsa", func(command string) string { return command })
		var found []Finding
		for _, f := range status.Diagnosis {
			if !f.Well {
				found = append(found, f)
			}
		}
		asExpected := len(found) == 1 && strings.Contains(found[0].Says, c.says) && found[0].Warning == c.warning
		if !status.Healthy || (c.says == "" && len(found) > 0) || (c.says != "" && !asExpected) {
			t.Errorf("%s: healthy %v, %+v", name, status.Healthy, found)
		}
	}
}

func TestLagThatIsNotMeasuredIsUnknown(t *testing.T) {
	now := time.Now()
	for want, mirrors := range map[string][]api.Mirror{
		"0": {{Observed: now, CompleteUpTo: now}, {Observed: now, Total: 3}},
		"-": {
			{},
			{Observed: now}, // No topic has been read.
			{Observed: now, Unmeasured: 1, Total: 3},
			{Observed: now, Stopped: 1, Total: 3},
			{Observed: now, State: api.MirrorPaused},
			{Observed: now, Error: "no broker answers"},
			{Observed: now, Stopped: 1},
		},
	} {
		for _, m := range mirrors {
			if got := MirrorLag(&m); got != want {
				t.Errorf("the lag of %+v is shown as %q, want %q", m, got, want)
			}
			if got := MirrorProgress(&m); strings.HasPrefix(got, "100 %") != (want == "0") {
				t.Errorf("the progress of %+v is shown as %q, but its lag as %q", m, got, want)
			}
		}
	}
}
