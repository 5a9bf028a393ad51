package console

import (
	"fmt"
	"math"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// plot is a chart with labeled axes. Its lines share both scales, and the current time is at the right edge.
type plot struct {
	Lines []plotLine
	Y     [3]string // labels of the top, the middle and the bottom
	X     [3]string // labels of the left edge, the middle and the right edge
	Span  string
	Peak  string

	peak float64
	text func(float64) string
}

// Including returns the plot with a peak that is at least the current value.
func (p plot) Including(now any) plot {
	p.Peak = p.text(peakOf(p.peak, now))
	return p
}

// peakOf adds the current value, which is newer than the last sample, to the peak of the samples.
func peakOf(sampled float64, now any) float64 {
	n, _ := valueOf(now)
	return max(sampled, n)
}

type plotLine struct{ Line, Area string }

// newPlot draws series whose unit is "count", "rate" (per second) or "bytes" (per second).
func newPlot(unit string, curves ...api.Series) plot {
	const tenMinutes = int(10 * time.Minute / api.HistoryStep)
	steps, peak := minSteps, 0.0
	for _, c := range curves {
		if len(c)-1 > steps {
			steps = (len(c) - 2 + tenMinutes) / tenMinutes * tenMinutes
		}
		for _, value := range c {
			peak = max(peak, value)
		}
	}
	top, text := axisTop(peak), countText
	switch unit {
	case "rate":
		text = func(n float64) string {
			if n == math.Trunc(n) {
				return countText(n) + "/s"
			}
			return rateText(n) + "/s"
		}
	case "bytes":
		binary := 1.0
		for peak/binary > 1000 {
			binary *= 1024
		}
		top = axisTop(peak/binary) * binary
		text = func(n float64) string { return humanize.Bytes(int64(n)) + "/s" }
	}
	span := time.Duration(steps) * api.HistoryStep
	p := plot{
		Y: [3]string{text(top), text(top / 2), "0"}, X: [3]string{"−" + durationText(span), fmt.Sprintf("−%g min", span.Minutes()/2), "now"},
		Span: durationText(span), Peak: text(peak), peak: peak, text: text,
	}
	for _, c := range curves {
		line, area := svgPaths(c, steps, func(value float64) float64 { return chartHeight * (1 - value/top) })
		p.Lines = append(p.Lines, plotLine{line, area})
	}
	return p
}

// axisTop returns the smallest round number that is at least peak and whose half is a whole number.
func axisTop(peak float64) float64 {
	for power := 1.0; ; power *= 10 {
		for _, factor := range []float64{2, 4, 6, 8, 10} {
			if factor*power >= peak {
				return factor * power
			}
		}
	}
}
