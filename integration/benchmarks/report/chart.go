package report

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// chart describes a line chart of the figures of a section that have an X.
type chart struct {
	file, title    string
	xTitle, yTitle string
}

// charts has the charts by the names of their sections.
var charts = map[string]chart{
	"partitions": {
		file: "benchmarks/partitions.svg", title: "Highest rate of keyed records (higher is better)",
		xTitle: "Partitions (logarithmic)", yTitle: "Records of 1 KiB per second",
	},
}

// The edges of the plot, in pixels.
const plotLeft, plotRight, plotTop, plotBottom = 90, 696, 80, 340

// A chart has its own background, so that it stays readable on a page whose theme differs from the system's.
const chartHead = `<svg xmlns="http://www.w3.org/2000/svg" width="720" height="420" viewBox="0 0 720 420" role="img"
 font-family="system-ui, sans-serif" font-size="13">
<title>%[1]s</title>
<style>
.paper { fill: #fff } text { fill: #1f2328 } .grid { stroke: #d8dee4 } .p0 { color: #0969da } .p1 { color: #bc4c00 }
@media (prefers-color-scheme: dark) {
.paper { fill: #161b22 } text { fill: #e6edf3 } .grid { stroke: #3d444d } .p0 { color: #58a6ff } .p1 { color: #f0883e }
}
</style>
<rect class="paper" width="720" height="420" rx="6"/>
<text x="20" y="28" font-size="16" font-weight="600">%[1]s</text>
<text x="393" y="382" text-anchor="middle">%[2]s</text>
<text transform="translate(22 210) rotate(-90)" text-anchor="middle">%[3]s</text>
`

// axis maps the range of its ticks to a range of pixels.
type axis struct {
	ticks    []float64
	log      bool
	from, to float64
}

func (a axis) pixel(v float64) float64 {
	low, high := a.ticks[0], a.ticks[len(a.ticks)-1]
	if low == high {
		return (a.from + a.to) / 2
	}
	if a.log {
		v, low, high = math.Log(v), math.Log(low), math.Log(high)
	}
	return a.from + (a.to-a.from)*(v-low)/(high-low)
}

// roundTicks returns round numbers that enclose the range from zero to a positive value.
func roundTicks(high float64) (ticks []float64) {
	step := math.Pow(10, math.Floor(math.Log10(high)))
	switch {
	case high <= 1.4*step:
		step /= 5
	case high <= 3.5*step:
		step /= 2
	}
	for i := range int(math.Ceil(high/step)) + 1 {
		ticks = append(ticks, float64(i)*step)
	}
	return ticks
}

func chartPoints(figures []Figure) []Figure {
	return slices.DeleteFunc(slices.Clone(figures), func(f Figure) bool { return f.X <= 0 || f.Value <= 0 })
}

func (f Figure) hollow() bool { return f.cold() || f.Note != "" }

// canvas collects the elements of an SVG image.
type canvas struct{ strings.Builder }

func (c *canvas) add(format string, args ...any) { fmt.Fprintf(c, format+"\n", args...) }

func (c *canvas) text(x, y float64, anchor, text string) {
	c.add(`<text x="%.1f" y="%.1f" text-anchor="%s" stroke="none">%s</text>`, x, y, anchor, html.EscapeString(text))
}

// marker draws a circle for the first product and a square for the second, so that they differ without colour too.
func (c *canvas) marker(x, y float64, product int, hollow bool) {
	fill := `fill="currentColor"`
	if hollow {
		fill = `class="paper"`
	}
	c.add(`<rect x="%.1f" y="%.1f" width="8" height="8" rx="%d" %s/>`, x-4, y-4, 4*(1-product%2), fill)
}

// whisker draws the range of a point's runs.
func (c *canvas) whisker(x, from, to float64) {
	c.add(`<path fill="none" stroke-width="1" d="M%.1f %.1fh14m-7 0V%.1fm-7 0h14"/>`, x-7, from, to)
}

// svg draws a line for each product. Without points the chart is empty, because the package docs must embed a file.
func (ch chart) svg(points []Figure) string {
	if len(points) == 0 {
		return fmt.Sprintf(chartHead, ch.title, ch.xTitle, ch.yTitle) + "</svg>\n"
	}
	var xs, ys []float64
	for _, f := range points {
		xs, ys = append(xs, f.X), append(ys, f.Value, f.Max)
	}
	slices.Sort(xs)
	x := axis{slices.Compact(xs), true, plotLeft + 24, plotRight - 24}
	y := axis{roundTicks(slices.Max(ys)), false, plotBottom, plotTop}
	var c canvas
	c.add(chartHead, ch.title, ch.xTitle, ch.yTitle)
	for _, tick := range y.ticks {
		c.add(`<path class="grid" d="M%d %.1fH%d"/>`, plotLeft, y.pixel(tick), plotRight)
		c.text(plotLeft-8, y.pixel(tick)+4, "end", Quantity(tick, ""))
	}
	for _, tick := range x.ticks {
		c.add(`<path class="grid" d="M%.1f %dV%d"/>`, x.pixel(tick), plotTop, plotBottom)
		c.text(x.pixel(tick), plotBottom+20, "middle", Quantity(tick, ""))
	}
	legend := 20.0
	for _, line := range groupBy(points, Figure.product) {
		slices.SortFunc(line, func(a, b Figure) int { return int(a.X - b.X) })
		product := slices.Index(products(points), line[0].Product)
		var path []string
		for _, f := range line {
			path = append(path, fmt.Sprintf("%.1f %.1f", x.pixel(f.X), y.pixel(f.Value)))
		}
		c.add(`<g class="p%d" stroke="currentColor" stroke-width="2">`, product)
		c.add(`<path fill="none" d="M%.1f 54h32M%s"/>`, legend, strings.Join(path, "L"))
		for _, f := range line {
			if f.Samples > 1 {
				c.whisker(x.pixel(f.X), y.pixel(f.Min), y.pixel(f.Max))
			}
			c.marker(x.pixel(f.X), y.pixel(f.Value), product, f.hollow())
		}
		c.marker(legend+16, 54, product, false)
		c.text(legend+38, 58, "start", line[0].Product)
		c.add(`</g>`)
		legend += 54 + 6.8*float64(len(line[0].Product))
	}
	c.text(plotRight, 58, "end", "Vertical bars: the range from the worst to the best run")
	if slices.ContainsFunc(points, Figure.hollow) {
		c.text(20, 408, "start", "Hollow points: the JVM was not warm, or the product did not keep up with the load.")
	}
	c.add(`</svg>`)
	return c.String()
}
