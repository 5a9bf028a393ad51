package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

const (
	// Balsa is the product that the others are compared with.
	Balsa = "Balsa"
	// Runs is the number of runs behind each figure of a comparison.
	Runs = 3
	// RunSeconds is the length of a run that measures a rate.
	RunSeconds = 20
	// WarmPercent is the share of the JIT compiler below which a JVM is warm.
	WarmPercent = 5
)

// IsRate reports whether the figure is a rate. For all other figures of a comparison, less is better.
func (f Figure) IsRate() bool { return strings.HasSuffix(f.Unit, "/s") || f.Unit == "per second" }

func (f Figure) cold() bool { return f.JIT != nil && *f.JIT >= WarmPercent }

// Label returns the name, with the product if there is one.
func (f Figure) Label() string { return strings.TrimSuffix(f.Name+": "+f.Product, ": ") }

// Text returns the value, followed by everything that limits its meaning.
func (f Figure) Text() string {
	var remarks []string
	if f.cold() {
		remarks = append(remarks, fmt.Sprintf("JIT %.1f %%", math.Floor(*f.JIT*10)/10), "**not warm**")
	}
	if f.Minimum != nil {
		remarks = append(remarks, f.timesMinimum()+" times its minimum")
	}
	if f.Note != "" {
		remarks = append(remarks, f.Note)
	}
	if f.Seconds > 0 && math.Round(f.Seconds) < RunSeconds {
		remarks = append(remarks, fmt.Sprintf("shortest run %.0f s", f.Seconds))
	}
	if f.Product != "" && f.Samples < Runs {
		remarks = append(remarks, fmt.Sprintf("%d of %d runs", f.Samples, Runs))
	}
	if len(remarks) == 0 {
		return Quantity(f.Value, f.Unit)
	}
	return Quantity(f.Value, f.Unit) + " (" + strings.Join(remarks, ", ") + ")"
}

func (f Figure) product() string { return cmp.Or(f.Product, Balsa) }

// Find returns a product's figure.
func Find(figures []Figure, name, product string) (Figure, bool) {
	i := slices.IndexFunc(figures, func(f Figure) bool { return f.Name == name && f.product() == product })
	if i < 0 {
		return Figure{}, false
	}
	return figures[i], true
}

// Medians returns the median sample for each name and product. Its JIT share is the median of the shares: if two of
// three runs were warm, the median value lies between their values.
func Medians(samples []Figure) (medians []Figure) {
	for _, runs := range groupBy(samples, func(f Figure) string { return f.Name + "\n" + f.Product }) {
		slices.SortFunc(runs, func(a, b Figure) int { return cmp.Compare(a.Value, b.Value) })
		f := runs[len(runs)/2]
		f.Samples, f.Min, f.Max = len(runs), runs[0].Value, runs[len(runs)-1].Value
		f.Value = (f.Value + runs[(len(runs)-1)/2].Value) / 2
		for _, run := range runs {
			f.Seconds = min(f.Seconds, run.Seconds)
		}
		if i := slices.IndexFunc(runs, func(run Figure) bool { return run.Note != "" }); i >= 0 && f.Note == "" {
			f.Note = runs[i].Note + " in another run"
		}
		if f.JIT != nil {
			slices.SortFunc(runs, func(a, b Figure) int { return cmp.Compare(*a.JIT, *b.JIT) })
			f.JIT = runs[len(runs)/2].JIT
		}
		medians = append(medians, f)
	}
	return medians
}

// groupBy returns the figures with equal keys, in the order in which the keys first appear.
func groupBy(figures []Figure, key func(Figure) string) (groups [][]Figure) {
	for _, f := range figures {
		i := slices.IndexFunc(groups, func(g []Figure) bool { return key(g[0]) == key(f) })
		if i < 0 {
			i = len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], f)
	}
	return groups
}

func byName(f Figure) string { return f.Name }

// products returns the products that have figures, with Balsa first.
func products(figures []Figure) []string {
	names := []string{Balsa}
	for _, f := range figures {
		if !slices.Contains(names, f.product()) {
			names = append(names, f.product())
		}
	}
	return names
}

// table has a column for each product and a row for each name. The argument missing fills the gaps. If there are
// several products, the last column has the outcome for Balsa.
func table(figures []Figure, missing string) string {
	if len(figures) == 0 {
		return "No figures: " + missing + ".\n"
	}
	columns := products(figures)
	titles := append([]string{"Measurement"}, columns...)
	compared := len(columns) > 1
	if compared {
		titles = append(titles, "Result for Balsa")
	}

	var b strings.Builder
	b.WriteString(header(titles...))
	for _, group := range groupBy(figures, byName) {
		cells := []string{group[0].Name}
		for _, product := range columns {
			cell := missing
			if f, found := Find(group, group[0].Name, product); found {
				cell = f.Text()
			}
			cells = append(cells, cell)
		}
		if compared {
			cells = append(cells, outcomes(group))
		}
		b.WriteString(row(cells...))
	}
	return b.String()
}
