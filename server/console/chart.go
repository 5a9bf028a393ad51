package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// A chart is drawn in a box of this size, which the style sheet stretches.
const (
	chartWidth  = 360
	chartHeight = 60
	// minSteps is the minimum width of a chart in samples, which is five minutes.
	minSteps = 30
)

// chart is a time series as SVG paths. The current time is at the right edge.
type chart struct {
	Line, Area string
	Max        float64
	Span       string // the period that the chart covers
}

// newChart draws a time series. Unknown values leave a gap.
func newChart(c api.Series) chart {
	steps := max(len(c)-1, minSteps)
	out := chart{Span: durationText((time.Duration(steps) * api.HistoryStep).Round(time.Minute))}
	for _, value := range c {
		out.Max = max(out.Max, value)
	}
	out.Line, out.Area = svgPaths(c, steps, func(value float64) float64 { return chartHeight - 2 - (chartHeight-6)*value/cmp.Or(out.Max, 1) })
	return out
}

// svgPaths returns the SVG paths for the line of a series and for the area below the line. The argument `steps` is the
// width of the chart in samples.
func svgPaths(c api.Series, steps int, scale func(value float64) float64) (linePath, areaPath string) {
	x := func(i int) float64 { return chartWidth * float64(steps-len(c)+1+i) / float64(steps) }
	y := func(i int) float64 { return scale(c[i]) }
	var line, area strings.Builder
	for from := 0; from < len(c); from++ {
		if c[from] < 0 {
			continue
		}
		to := from
		for to+1 < len(c) && c[to+1] >= 0 {
			to++
		}
		left := max(0, x(from)-1) // makes a single point visible
		var points strings.Builder
		fmt.Fprintf(&points, "M%.1f %.1f", left, y(from))
		for i := from; i <= to; i++ {
			if level := i > from && i < to && c[i-1] == c[i] && c[i] == c[i+1]; !level {
				fmt.Fprintf(&points, "L%.1f %.1f", x(i), y(i))
			}
		}
		line.WriteString(points.String())
		fmt.Fprintf(&area, "%sV%dH%.1fZ", points.String(), chartHeight, left)
		from = to
	}
	return line.String(), area.String()
}

// addSeries returns the sum of two series that end at the same time.
func addSeries(a, b api.Series) api.Series {
	if len(a) < len(b) {
		a, b = b, a
	}
	sum := slices.Clone(a)
	for i, value := range b {
		sum[len(a)-len(b)+i] += value
	}
	return sum
}
