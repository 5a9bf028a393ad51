package link

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

func TestStuckLinkIsNotRunning(t *testing.T) {
	longAgo, soon, failure := time.Now().Add(-time.Hour), time.Now().Add(time.Hour), errors.New("the failure")
	type link struct {
		observed
		progress
		held         int
		disconnected bool
	}
	for _, c := range []struct {
		change      func(*link)
		state, says string
	}{
		{func(*link) {}, api.LinkRunning, ""},
		{func(l *link) { l.held, l.waitingSince, l.asked = 9, soon, longAgo }, api.LinkRunning, ""},
		{func(l *link) { l.unclaimed = failure }, api.LinkStarting, "the failure"},
		{func(l *link) { l.connected = false }, api.LinkStarting, "connecting"},
		{func(l *link) { l.disconnected = true }, api.LinkStarting, "connecting"},
		{func(l *link) { l.trouble, l.disconnected = failure, true }, api.LinkError, "the failure"},
		{func(l *link) { l.sourceFailure = failure }, api.LinkError, "the failure"},
		{func(l *link) { l.trouble, l.held, l.waitingSince = failure, 1, soon }, api.LinkBlocked, "the failure"},
		{func(l *link) { l.held, l.waitingSince = 1, longAgo }, api.LinkBlocked, "confirmed nothing for 1h"},
		{func(l *link) { l.held, l.alarm = 1, "low on disk" }, api.LinkBlocked, "low on disk"},
		{func(l *link) { l.starvedSince = longAgo }, api.LinkBlocked, "no memory"},
		{func(l *link) { l.demandFailure = failure }, api.LinkBlocked, "the failure"},
		{func(l *link) { l.asked = longAgo }, api.LinkBlocked, "the source does not answer"},
		{func(l *link) { l.withheldSince = longAgo }, api.LinkBlocked, "delivers none"},
	} {
		var l link
		l.connected, l.consuming = true, true
		c.change(&l)
		state, reason := judge(l.observed, l.progress, l.held, !l.disconnected)
		if state != c.state || !strings.Contains(reason, c.says) {
			t.Errorf("%+v is %s (%s), want %s (%s)", l, state, reason, c.state, c.says)
		}
	}
}

func TestBacklogIsWithheldOnlyWithoutDeliveries(t *testing.T) {
	c := connection{consuming: true}
	for _, step := range []struct {
		backlog, received int64
		withheld          bool
	}{{5, 0, true}, {5, 1, false}, {5, 1, true}, {0, 1, false}, {-1, 1, false}} {
		if c.measure(step.backlog, step.received); c.withheldSince.IsZero() == step.withheld {
			t.Errorf("after %+v, the backlog is withheld since %v", step, c.withheldSince)
		}
	}
}
