package traffic

import "time"

// tally adds up the traffic of all topics of the broker or of a team. It needs about 9 KiB.
type tally struct {
	broker                   Broker // without the fields that come from windows
	sends, pulls, emptyPulls windows
	latencies                [len(LatencyClasses)]window
	series                   [Pulls + 1]*windows // by Kind
}

func newTally() *tally {
	recent := windows{{length: 10 * time.Second}, {length: time.Minute}, {length: 10 * time.Minute}}
	t := &tally{sends: recent, pulls: recent, emptyPulls: recent, series: [...]*windows{newSeries(), newSeries()}}
	for i := range t.latencies {
		t.latencies[i].length = time.Minute
	}
	return t
}

func (t *tally) beginDay() {
	for _, totals := range []*Totals{&t.broker.Sends, &t.broker.Pulls} {
		totals.BeforeYesterday = totals.BeforeToday
		totals.BeforeToday = totals.Total.Messages
	}
}

func (t *tally) stored(now time.Duration, c counts, took time.Duration) {
	t.series[Sends].add(now, c)
	t.sends.add(now, c)
	t.broker.Sends.Total.add(c)

	class := 0
	for took.Milliseconds() >= LatencyClasses[class].belowMillis {
		class++
	}
	t.latencies[class].add(now, c)
	t.broker.SlowestSend = max(t.broker.SlowestSend, took)
}

func (t *tally) pulled(now time.Duration, c counts, readTime time.Duration) {
	t.broker.SlowestRead = max(t.broker.SlowestRead, readTime)
	if c.messages == 0 {
		t.emptyPulls.add(now, counts{1, 1, 0})
		return
	}
	t.series[Pulls].add(now, c)
	t.pulls.add(now, c)
	t.broker.Pulls.Total.add(c)
}

func (t *tally) read(now time.Duration) Broker {
	b := t.broker
	b.Sends.Recent = t.sends.sums(now)
	b.Pulls.Recent = t.pulls.sums(now)
	b.EmptyPulls = t.emptyPulls.sums(now)
	for i := range t.latencies {
		b.Latencies[i] = t.latencies[i].sum(now).Requests
	}
	return b
}
